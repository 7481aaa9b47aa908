"""A checkout as a durable workflow: reserve, wait for the payment, ship through a queue."""

# The linter does not install the application's packages.
# mypy: disable-error-code="import-not-found,untyped-decorator"

import sys

from aiohttp import web
from dbos import DBOS, SetWorkflowID

DBOS(config={"name": "shop", "system_database_url": sys.argv[1], "run_admin_server": False, "enable_otlp": False})
routes = web.RouteTableDef()


@DBOS.step()
async def work(result: str) -> str:
    return result


@DBOS.workflow()
async def ship(order: str) -> str:
    return str(await work("shipped"))


@DBOS.workflow()
async def checkout(order: str) -> str:
    await work("reserved")
    await DBOS.set_event_async("state", "reserved")
    if await DBOS.recv_async("payment", timeout_seconds=600) != "paid":
        return "cancelled"
    shipment = await DBOS.enqueue_workflow_async("shipping", ship, order)
    return str(await work(await shipment.get_result()))


@routes.post("/orders/{id}")
async def place(request: web.Request) -> web.Response:
    with SetWorkflowID(request.match_info["id"]):
        await DBOS.start_workflow_async(checkout, request.match_info["id"])
    return web.json_response("ok")


@routes.post("/orders/{id}/pay")
async def pay(request: web.Request) -> web.Response:
    await DBOS.send_async(request.match_info["id"], "paid", "payment")
    return web.json_response("ok")


@routes.get("/workflows")
async def workflows(_: web.Request) -> web.Response:
    flows = await DBOS.list_workflows_async(load_input=False)
    return web.json_response({flow.workflow_id: [flow.status, str(flow.error or flow.output)] for flow in flows})


DBOS.launch()
DBOS.register_queue("shipping")
app = web.Application()
app.add_routes(routes)
web.run_app(app, port=8080)
