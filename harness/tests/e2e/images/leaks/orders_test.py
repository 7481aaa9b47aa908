"""Fails while the shop has its bug, with a message that quotes the shop's answer and a variable of the shell."""

import os

from squall import action, run


@action
def order(t):
    number, key = t.unique(), os.environ["OF_TEST"]
    answer = t.http("POST", f"shop:8080/orders/{number}").body
    print("control-test", key)
    assert answer.startswith("fixed"), f"control-assert: order {number} with {key} got {answer}"
    return key


run()
