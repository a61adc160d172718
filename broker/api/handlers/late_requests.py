"""Refuses a transaction's request if its producer has replaced the connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from broker.api.handlers.spec import CloseConnection, RequestContext
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey

if TYPE_CHECKING:
    from broker.coordinators.transactions.connections import ProducerConnections
    from broker.coordinators.transactions.requests import ProducerIdentity

_POOLING_PROXY_WARNING: Final = (
    "seems to be behind a proxy that pools connections. Its transactions are slow, because "
    "requests on older connections may be late and must be retried. Give each client its own "
    "connection, or set listener.name.{listener}.ottla.proxy.pools.connections=true "
    "to accept late requests"
)


def check_not_late(
    connections: ProducerConnections,
    context: RequestContext,
    transactional_id: str,
    identity: ProducerIdentity,
) -> None:
    """Refuse a request that may be late. Do not await between this check and the decision.

    Raises CloseConnection, because nobody waits for the response to a late request.

    A proxy that pools connections also sends current requests on older connections, and the broker
    cannot distinguish them from late requests. Clients pause for seconds after repeated closes. A
    producer behind a pool therefore gets a retriable ProtocolError, until a retry arrives on its
    newest connection. If no retry does, the broker closes connections again, so that the proxy
    opens a newer one.
    """
    session = context.session
    if session.is_pooled or connections.admit(transactional_id, identity, session.number):
        return
    if connections.is_pooled(transactional_id, identity):
        session.warn(_POOLING_PROXY_WARNING.format(listener=session.listener_name.lower()))
        if not connections.is_stuck(transactional_id, identity):
            raise ProtocolError(_retriable_code(context.api_key), "the request may be late; retry")
    raise CloseConnection(
        f"its {context.api_key.name} may be late, because producer {identity.producer_id} has "
        "used a newer connection; the request changed nothing"
    )


def _retriable_code(api_key: ApiKey) -> ErrorCode:
    """Return the code after which clients retry soonest, without a new connection."""
    if api_key is ApiKey.TXN_OFFSET_COMMIT:
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    return ErrorCode.CONCURRENT_TRANSACTIONS
