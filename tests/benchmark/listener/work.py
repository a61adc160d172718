"""The records, and the work that every program does with each of them."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec
import pydantic

INPUT = "orders"
PARTITIONS = 6
KEYS = 1_000


class OrderModel(pydantic.BaseModel):
    id: int
    customer: str
    article: str
    quantity: int
    cents: int


class InvoiceModel(pydantic.BaseModel):
    order: int
    cents: int


class OrderStruct(msgspec.Struct):
    id: int
    customer: str
    article: str
    quantity: int
    cents: int


class InvoiceStruct(msgspec.Struct):
    order: int
    cents: int


@dataclass(frozen=True, slots=True)
class Models:
    """The types of one library, and its most direct calls for them."""

    order: Any
    invoice: Any
    decode: Callable[[Any], Any]
    encode: Callable[[Any], bytes]


MODELS = {
    "pydantic": Models(
        OrderModel,
        InvoiceModel,
        OrderModel.__pydantic_validator__.validate_json,
        InvoiceModel.__pydantic_serializer__.to_json,
    ),
    "msgspec": Models(
        OrderStruct,
        InvoiceStruct,
        msgspec.json.Decoder(OrderStruct).decode,
        msgspec.json.Encoder().encode,
    ),
}


@dataclass(slots=True)
class Job:
    """One run of one program, which counts its records in `handled`."""

    bootstrap: str
    group: str
    library: str
    to: str | None
    handled: int = 0


def order_record(number: int) -> tuple[bytes, bytes]:
    """A value of about 100 bytes, and its key."""
    customer = f"customer-{number % KEYS:04d}"
    order = OrderStruct(number, customer, "espresso cups, set of 6", 1 + number % 5, 2_490)
    return msgspec.json.encode(order), customer.encode()


def handler(job: Job, *, is_async: bool) -> Callable[[Any], Any]:
    """The same function as `def` or as `async def`."""
    models = MODELS[job.library]
    invoice, sends = models.invoice, job.to is not None

    def bill(order):
        job.handled += 1
        cents = order.quantity * order.cents
        return invoice(order=order.id, cents=cents) if sends else None

    async def bill_async(order):
        job.handled += 1
        cents = order.quantity * order.cents
        return invoice(order=order.id, cents=cents) if sends else None

    function = bill_async if is_async else bill
    function.__annotations__ = {"order": models.order, "return": invoice if sends else None}
    return function
