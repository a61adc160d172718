"""The items of the shop, and their shelves."""

from shop.models import Order, Reservation, StockMovement

SHELVES = {"pen": "A1", "ink": "A2", "paper": "B1", "stamp": "C4"}


def reserve(order: Order) -> Reservation:
    """Reserve the goods. Raises ValueError for an unknown item or a quantity below one."""
    if order.item not in SHELVES:
        raise ValueError(f"there is no {order.item}")
    if order.quantity < 1:
        raise ValueError(f"cannot reserve {order.quantity}")
    return Reservation(order.id, order.customer, order.item, order.quantity, SHELVES[order.item])


def movement_of(reservation: Reservation) -> StockMovement:
    return StockMovement(reservation.order_id, reservation.item, -reservation.quantity)
