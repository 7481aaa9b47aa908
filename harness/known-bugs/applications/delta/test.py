"""Jobs append rows, delete rows and compact the table."""

from collections import Counter

from squall import Test, action, always, run, setup

written: list[int] = []
maybe_deleted: set[int] = set()
deleted: set[int] = set()


@setup
def create(t: Test) -> None:
    t.http("PUT", "writer:8080/table")


@action(weight=4)
def append(t: Test) -> None:
    number = t.unique()
    t.http("POST", f"writer:8080/rows/{number}")
    written.append(number)


@action
def delete(t: Test) -> None:
    number = t.choice(written or [t.unique()])
    maybe_deleted.add(number)
    t.http("DELETE", f"writer:8080/rows/{number}")
    deleted.add(number)


@action
def compact(t: Test) -> None:
    t.http("POST", "writer:8080/compactions")


@always
def no_row_is_lost(t: Test) -> None:
    expected, gone = set(written), set(deleted)
    rows = Counter(t.http("GET", "writer:8080/rows").body)
    doubled = [number for number, times in rows.items() if times > 1]
    t.always(not doubled, "no row is there twice", doubled)
    t.always(gone.isdisjoint(rows), "a deleted row stays away", gone.intersection(rows))
    lost = expected - maybe_deleted - set(rows)
    assert not lost, f"these rows are lost: {sorted(lost)}"


run()
