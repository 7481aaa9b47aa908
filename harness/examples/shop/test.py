"""The actions of the shop's customers and suppliers, and the rules that the shop must keep."""

from squall import Test, action, always, eventually, run

ITEMS = ["tea", "jam"]
confirmed: list[int] = []


@action(weight=3)
def order(t: Test, clicks: int = 1) -> object:
    number, item = t.unique(), t.choice(ITEMS)
    for _ in range(clicks):
        reply = t.http("POST", "api:8080/orders", {"id": number, "item": item})
    t.sometimes(reply.status == 409, "an item is sold out")
    if reply.status == 409:
        return "sold out"
    assert reply.status == 201, reply.body
    confirmed.append(number)
    t.always(reply.body["left"] >= 0, "no item is oversold", f"order {number} left {reply.body['left']} of {item}")
    page = t.http("GET", f"api:8080/orders/{number}")
    t.always(page.status == 200, "a confirmed order has a page", f"order {number} has the status {page.status}")
    return page.body


@action
def double_click(t: Test) -> object:
    return order(t, clicks=2)


@action(weight=3)
def deliver(t: Test) -> object:
    return t.http("POST", "api:8080/deliveries", {"id": t.unique(), "item": t.choice(ITEMS), "count": 1}).body


@always
def nobody_is_charged_twice(t: Test) -> None:
    for number, times in t.http("GET", "payments:8080/charges").body.items():
        assert times == 1, f"order {number} was charged {in_words(times)}"


@always
def no_order_is_shipped_twice(t: Test) -> None:
    for number, times in t.http("GET", "api:8080/shipments").body.items():
        assert times == 1, f"order {number} was shipped {in_words(times)}"


@always
def no_delivery_is_booked_twice(t: Test) -> None:
    for number, times in t.http("GET", "api:8080/deliveries").body.items():
        assert times == 1, f"delivery {number} was booked {in_words(times)}"


@eventually(within="15s")
def every_confirmed_order_is_charged(t: Test) -> None:
    numbers = list(confirmed)
    charges = t.http("GET", "payments:8080/charges").body
    for number in numbers:
        assert str(number) in charges, f"order {number} was never charged"


@eventually(within="15s")
def a_charged_order_is_shown_as_shipped(t: Test) -> None:
    numbers = list(t.http("GET", "payments:8080/charges").body)
    for start in range(0, len(numbers), 500):
        ids = ",".join(numbers[start : start + 500])
        for number, state in t.http("GET", f"api:8080/orders?ids={ids}").body.items():
            assert state == "shipped", f"order {number} is charged, but its page says {state}"


def in_words(times: int) -> str:
    return "twice" if times == 2 else f"{times} times"


run()
