"""A demonstration: places ten orders and one for a unicorn, waits for the mails, and ends."""

import asyncio
import logging
import secrets

from ottla.core.errors import OttlaError
from shop import mailbox, warehouse
from shop.models import Order
from shop.services import app, place

CUSTOMERS = ["alice", "bob", "carol"]
ITEMS = list(warehouse.SHELVES)
SECONDS_MAX = 60


def is_mailed(order: Order) -> bool:
    return any(order.id in text for _, text in mailbox.delivered.copy())


async def main() -> None:
    orders = [Order(secrets.token_hex(4), "dave", "unicorn", 1)] + [
        Order(secrets.token_hex(4), CUSTOMERS[n % 3], ITEMS[n % 4], 1 + n % 5) for n in range(10)
    ]
    async with app, asyncio.timeout(SECONDS_MAX):
        for order in orders:
            await place(order)
        while orders:
            await asyncio.sleep(0.05)
            orders = [order for order in orders if not is_mailed(order)]
    logging.info("all customers are notified; the unicorn is in shop-orders-dlt")


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    try:
        asyncio.run(main())
    except OttlaError as error:
        raise SystemExit(f"error: {error}") from None
    except TimeoutError:
        raise SystemExit("error: some mails are missing; does another shop run?") from None
