"""Scenarios on the example. `scenarios.rs` expects those to fail whose names say so."""

import json
import subprocess
import time
from urllib.request import urlopen

import pytest

CHARGE = "api>payments POST /charges"


def order(stack, number):
    return urlopen(stack.url("api", 8080, "/orders"), json.dumps({"order": number}).encode()).status


def charges(stack):
    return json.load(urlopen(stack.url("payments", 8080, "/charges")))


def test_fails_at_a_rule(stack):
    with stack.fault(f"call:lose-reply@{CHARGE}"):
        order(stack, 1)


def test_nested_faults_hit_the_retry_on_a_fresh_stack(stack):
    with stack.fault(f"call:lose-request@{CHARGE}"), stack.fault(f"call:error@{CHARGE}"):
        assert order(stack, 2) == 201
    assert charges(stack) == [2]


def test_the_stack_is_shared_and_the_tests_own_calls_can_fail(stack):
    with stack.fault("call:lose-reply@test>api POST /orders"), pytest.raises(ConnectionError):
        order(stack, 3)
    assert charges(stack) == [2, 3]


@pytest.mark.parametrize("fault", ["kill:payments", f"call:kill-before@{CHARGE}"])
def test_a_service_is_back_after_the_block(stack, fault):
    with stack.fault(fault), pytest.raises(OSError):
        order(stack, 4)
    assert order(stack, len(fault)) == 201


def test_a_fault_that_is_not_required_may_stay_armed_around_another(stack):
    with stack.fault("call:lose-reply@api>payments DELETE", required=False):
        with stack.fault("kill:api"):
            pass
        assert order(stack, 6) == 201


def test_a_rule_does_not_take_the_fault_of_the_test(stack):
    with stack.fault("call:lose-reply@test>payments"), pytest.raises(ConnectionError):
        time.sleep(0.6)
        charges(stack)


@pytest.fixture
def outage(stack):
    with stack.fault("kill:payments"):
        yield
    assert order(stack, 7) == 201


def test_a_fixture_holds_a_fault(stack, outage):
    with pytest.raises(OSError):
        order(stack, 8)


def test_faults_that_cannot_be_healed_one_by_one_are_refused(stack):
    with pytest.raises(ValueError), stack.fault("kill:api,pause:payments", required=False):
        pass
    outer = stack.fault("partition:api", required=False)
    with outer, pytest.raises(Exception, match="would replace"), stack.fault("partition:payments", required=False):
        pass


def test_fails_without_the_call(stack):
    with stack.fault("call:lose-reply@api>payments POST /charge"):
        order(stack, 5)


def crash(stack):
    pid = "$(grep -slzx 'payment[s]' /proc/[0-9]*/cmdline | cut -d/ -f3)"
    script = f"pid={pid}; kill -ABRT $pid; while grep -qs . /proc/$pid/cmdline; do sleep 0.1; done"
    subprocess.run(["squall", "exec", "--cluster", stack.cluster, "payments", "--", "sh", "-c", script], check=True)


def test_fails_at_a_crash(stack):
    crash(stack)


def test_fails_in_the_last_clean_up(stack, request):
    request.addfinalizer(lambda: crash(stack))
