"""Lets a broker serve reads although it is *isolated*, that is, cut off from its cluster.

An isolated broker does not list itself in its Metadata responses, so a `Cluster` could not route a
request to it. These functions connect to addresses directly, and send the admin request
`serve-reads`, which only Ottla has.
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

    Raises ConnectionLostError, or UnsupportedApiError if the broker lacks this feature (Apache
    Kafka, and Ottla before 0.6).
    """
    for is_last_attempt in (False, True):
        with closing(Connection.open(address, options)) as connection:
            try:
                status = _send_serve_reads_call(connection, validate_only=True)
            except ConnectionLostError:
                if is_last_attempt:
                    raise
                # Try once more, because a broker closes all connections when its isolation begins.
                continue
            yield connection, status
            return


def serve_reads(
    bootstrap: str, options: ClientOptions, broker_id: int, *, validate_only: bool
) -> str:
    """Let an isolated broker serve reads. Return the address in `bootstrap` at which it responds.

    Raises OttlaError if there is no such address, or if the broker refuses.
    """
    failures = []
    for address in parse_bootstrap(bootstrap):
        try:
            with connected(address, options) as (connection, status):
                if status.broker_id != broker_id:
                    failures.append(f"{address} is broker {status.broker_id}")
                    continue
                # `refusal` is the broker's reason for not serving reads.
                if status.refusal:
                    raise OttlaError(status.refusal)
                if not validate_only:
                    _send_serve_reads_call(connection, validate_only=False)
                return str(address)
        except ConnectionLostError as error:
            failures.append(f"{address}: {error}")
    raise OttlaError(
        f"broker {broker_id} responds at no bootstrap address ({'; '.join(failures)}); check "
        "that it runs, and that --bootstrap names its address"
    )


def _send_serve_reads_call(connection: Connection, *, validate_only: bool) -> IsolationStatus:
    return send_call(
        connection,
        table.CONFIRMATION_SERVE_READS,
        NoArguments(),
        validate_only=validate_only,
        timeout_ms=VERDICT_MS_MAX,
        if_unknown=f"the broker at {connection.address} is never isolated, because it does not "
        "run Ottla 0.6 or later",
    )
