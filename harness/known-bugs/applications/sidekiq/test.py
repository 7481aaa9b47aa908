"""Users send mails, at once or later."""

from collections import Counter

from squall import Test, action, always, eventually, run

accepted: set[int] = set()


def submit(t: Test, delay_s: int) -> None:
    number = t.unique()
    t.http("POST", "web:8080/mail", {"id": number, "delay": delay_s})
    accepted.add(number)


def sent(t: Test) -> Counter[int]:
    return Counter(number for number, _ in t.http("GET", "web:8080/sent").body)


@action
def mail(t: Test) -> None:
    submit(t, 0)


@action
def mail_later(t: Test) -> None:
    submit(t, 1)


@always
def no_mail_is_sent_early(t: Test) -> None:
    for number, late_s in t.http("GET", "web:8080/sent").body:
        assert late_s > -0.1, f"mail {number} was sent {-late_s:.1f} s early"


@always
def no_mail_is_sent_twice(t: Test) -> None:
    for number, times in sent(t).items():
        assert times == 1, f"mail {number} was sent {times} times"


@eventually(within="15s")
def every_mail_is_sent(t: Test) -> None:
    missing = sorted(set(accepted) - set(sent(t)))
    assert not missing, f"these mails were not sent: {missing}"


run()
