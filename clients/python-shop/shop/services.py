"""The services. Their topics and groups have the same names as those of the Spring shop."""

from ottla.app import App, Record, Sent
from ottla.dead_letters.failure import read_failure
from shop import mailbox, warehouse
from shop.models import Order, Reservation

RETRY_SECONDS = [0.2, 0.2]

app = App("shop")


async def place(order: Order) -> Sent:
    """Send the order, and return when every in-sync replica has it."""
    return await app.send("shop-orders", order, key=order.customer)


@app.listener(
    "shop-orders",
    group="inventory",
    workers=3,
    exactly_once=True,
    retry=RETRY_SECONDS,
    dead_letters="shop-orders-dlt",
)
async def reserve(order: Order) -> None:
    """Reserve the goods. Both records and the order's offset are committed in one transaction."""
    reservation = warehouse.reserve(order)
    await app.send("reservations", reservation, key=order.customer)
    await app.send("stock-movements", warehouse.movement_of(reservation), key=order.item)


@app.listener(
    "reservations",
    group="notification",
    workers=3,
    retry=RETRY_SECONDS,
    dead_letters="reservations-dlt",
)
def notify(reservation: Reservation) -> None:
    """Mail the customer at least once. A plain function runs on a thread, so it may block."""
    goods = f"{reservation.quantity} x {reservation.item}"
    text = f"order {reservation.order_id}: {goods} reserved, shelf {reservation.shelf}"
    mailbox.deliver(reservation.customer, text)


@app.listener("shop-orders-dlt", "reservations-dlt", group="dead-letters")
def alert(letter: Record[bytes | None]) -> None:
    """Report what no service could process. The value stays bytes, because it may be damaged."""
    failure = read_failure(list(letter.headers.items()))
    value = (letter.value or b"").decode(errors="replace")
    mailbox.deliver("operator", f"from {failure.topic}: {value}: {failure.message}")
