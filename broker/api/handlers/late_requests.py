"""Refuses a transactional request that arrives on a producer's older connection.

When a request times out, the producer opens a new connection and sends the request again. The
original may still arrive afterwards. Such a *late* request could then change the producer's next
transaction. The broker therefore tracks each producer's newest connection.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import CloseConnection, RequestContext
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
lazy from broker.coordinators.transactions.connections import NewestProducerConnections
lazy from broker.coordinators.transactions.requests import ProducerIdentity

_POOLING_PROXY_WARNING: Final = (
    "seems to be behind a proxy that pools connections. Its transactions are slow, because "
    "requests on older connections may be late and must be retried. Give each client its own "
    "connection, or set listener.name.{listener}.ottla.proxy.pools.connections=true "
    "to accept late requests"
)


def refuse_if_possibly_stale(
    connections: NewestProducerConnections,
    context: RequestContext,
    transactional_id: str,
    identity: ProducerIdentity,
) -> None:
    """Refuse a request that may be late. Do not await between this check and the coordinator's
    handling of the request.

    Raises CloseConnection, because nobody waits for the response to a late request.

    A proxy that pools connections also sends current requests on older connections, and the broker
    cannot distinguish them from late requests. Closing these connections would stall the producer,
    because clients back off for seconds after repeated closes. A producer that seems to be behind a
    pool therefore gets a retriable ProtocolError, until a retry arrives on its newest connection.
    If the retries never reach that connection, the broker closes connections again, so that the
    proxy opens a newer one.
    """
    session = context.session
    # `session.is_pooled` comes from the listener's settings. `connections.is_pooled` below is a
    # guess from the producer's behaviour. `admit` is False for an older connection.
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
