"""Lets a broker serve reads although it is *isolated*, that is, cut off from its cluster.

Such a broker leaves itself out of its metadata, so these functions use no `Cluster`. They connect
to addresses directly.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import parse_bootstrap
from ottla.client.connections.connection import Address, Connection
from ottla.client.errors import ConnectionLostError
from ottla.client.options import ClientOptions
from ottla.core.errors import OttlaError
from ottla.core.health.standing import IsolationStatus
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments

VERDICT_MS_MAX: Final = 12_000
"""The time-out of the call.

A broker responds once it knows whether it is isolated, by default within 10 s.
"""


@contextmanager
def connected(
    address: Address, options: ClientOptions
) -> Iterator[tuple[Connection, IsolationStatus]]:
    """Ask the broker at `address` for its isolation status, and keep the connection open.

    Raises ConnectionLostError, or UnsupportedApiError if this kind of broker is never isolated.
    """
    for is_last in (False, True):
        with closing(Connection.open(address, options)) as connection:
            try:
                status = _call(connection, validate_only=True)
            except ConnectionLostError:
                if is_last:
                    raise
                continue  # a broker closes all connections when its isolation begins
            yield connection, status
            return


def serve_reads(
    bootstrap: str, options: ClientOptions, broker_id: int, *, validate_only: bool
) -> str:
    """Let an isolated broker serve reads. Return the address in `bootstrap` at which it responds.

    Raises OttlaError if there is no such address, or if the broker refuses.
    """
    misses = []
    for address in parse_bootstrap(bootstrap):
        try:
            with connected(address, options) as (connection, status):
                if status.broker_id != broker_id:
                    misses.append(f"{address} is broker {status.broker_id}")
                    continue
                if status.refusal:
                    raise OttlaError(status.refusal)
                if not validate_only:
                    _call(connection, validate_only=False)
                return str(address)
        except ConnectionLostError as error:
            misses.append(f"{address}: {error}")
    raise OttlaError(
        f"broker {broker_id} responds at no bootstrap address ({'; '.join(misses)}); check "
        "that it runs, and that --bootstrap names its address"
    )


def _call(connection: Connection, *, validate_only: bool) -> IsolationStatus:
    return send_call(
        connection,
        table.CONFIRMATION_SERVE_READS,
        NoArguments(),
        validate_only=validate_only,
        timeout_ms=VERDICT_MS_MAX,
        if_unknown=f"the broker at {connection.address} is never isolated, because it does not "
        "run Ottla 0.6 or later",
    )
