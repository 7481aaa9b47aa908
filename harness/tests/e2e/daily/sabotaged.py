"""Scenarios on `shelf.py`. Only the first is intact."""

import unittest
from urllib.request import urlopen

import pytest

SHELF = "-t shelf.toml --test audit.py"
pytestmark = pytest.mark.squall(flags=SHELF)


def order(stack):
    return urlopen(stack.url("n1", 8080, "/order")).status


def restart_and_order(stack):
    with stack.fault("kill:n1"):
        pass
    assert order(stack) == 200


def test_intact(stack):
    restart_and_order(stack)


def test_without_the_fault(stack):
    stack.fault("kill:n1")
    assert order(stack) == 200


def test_without_the_load(stack):
    with pytest.raises(OSError), stack.fault("call:lose-reply@test>n1"):
        raise OSError("no request was sent")


@pytest.mark.squall("-t shelf.toml --test blind.py")
def test_without_the_rule(stack):
    restart_and_order(stack)


@pytest.mark.squall(f"{SHELF} -o flaw=spoils")
def test_without_the_recovery(stack):
    restart_and_order(stack)


class Case(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def use(self, stack):
        self.stack = stack

    def test_fails(self):
        self.assertEqual(order(self.stack), 201)

    def test_that_is_skipped_owes_no_fault(self):
        with self.stack.fault("call:lose-reply@test>n1"):
            self.skipTest("not today")


@pytest.mark.squall(f"{SHELF} -o flaw=spoils")
def test_in_subtests(stack, subtests):
    for step in (order, restart_and_order):
        with subtests.test():
            step(stack)
