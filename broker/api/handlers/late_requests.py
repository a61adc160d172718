"""Refuses a transaction's request if its producer has replaced the connection."""

from __future__ import annotations

from typing import TYPE_CHECKING

from broker.api.handlers.spec import CloseConnection, RequestContext

if TYPE_CHECKING:
    from broker.coordinators.transactions.connections import ProducerConnections
    from broker.coordinators.transactions.requests import ProducerIdentity


def check_not_late(
    connections: ProducerConnections,
    context: RequestContext,
    transactional_id: str,
    identity: ProducerIdentity,
) -> None:
    """Raise CloseConnection for a late request. No wait may separate this from the decision.

    A proxy that pools connections can also send a current request on an older one. An error code
    could end that producer, or make it retry there for ever. After the close, the proxy has one old
    connection less, so a retry succeeds.
    """
    if not connections.admit(transactional_id, identity, context.session.number):
        raise CloseConnection(
            f"its {context.api_key.name} may be late, because producer {identity.producer_id} has "
            "used a newer connection; the request changed nothing"
        )
