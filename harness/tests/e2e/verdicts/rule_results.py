"""A test program that breaks the rules, and reaches the cases, that the file `words` names."""

from pathlib import Path

from squall import action, run

words = (Path(__file__).parent / "words").read_text().split()


@action
def order(t):
    number = t.unique()
    t.sometimes("sold" in words, "sold out <&>\x1b[2J")
    for name in ["second", "first"]:
        t.always(name not in words, name, f"order {number} is wrong")
    return {"order": number}


run()
