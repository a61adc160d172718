from typing import assert_type

from billing import Invoice, Order, app, bill
from starlette.applications import Starlette

from ottla.app import Sent
from ottla.testing import Cluster

Starlette(lifespan=app.lifespan)


async def types_are_kept(cluster: Cluster, order: Order) -> None:
    assert_type(await bill(order), Invoice)
    assert_type(await app.send("orders", order), Sent)
    with app.on(cluster) as run:
        assert_type(run.next("invoices", Invoice).value, Invoice)
    async with app.on(cluster) as awaited:
        assert_type((await awaited.next("invoices", Invoice)).value, Invoice)
