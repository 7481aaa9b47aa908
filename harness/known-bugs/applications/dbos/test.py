"""Customers order and pay."""

from squall import Test, action, always, eventually, run

paid: list[str] = []


@action
def buy(t: Test) -> None:
    order = str(t.unique())
    t.http("POST", f"app:8080/orders/{order}")
    t.http("POST", f"app:8080/orders/{order}/pay")
    paid.append(order)


@always
def no_workflow_fails(t: Test) -> None:
    for name, (status, result) in t.http("GET", "app:8080/workflows").body.items():
        assert status != "ERROR", f"workflow {name} failed: {result}"


@eventually(within="20s")
def every_paid_order_is_shipped(t: Test) -> None:
    orders, flows = list(paid), t.http("GET", "app:8080/workflows").body
    for order in orders:
        assert flows.get(order) == ["SUCCESS", "shipped"], f"order {order} is {flows.get(order)}"


run()
