"""The values of the records. They travel as JSON, with the field names of the Spring shop."""

from msgspec import Struct


class Order(Struct):
    """What a customer wants. The key is the customer."""

    id: str
    customer: str
    item: str
    quantity: int


class Reservation(Struct, rename="camel"):
    """Goods that are set aside for an order. The key is the customer."""

    order_id: str
    customer: str
    item: str
    quantity: int
    shelf: str


class StockMovement(Struct, rename="camel"):
    """What an order takes out of stock. The key is the item."""

    order_id: str
    item: str
    change: int
