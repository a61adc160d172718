"""Reports this broker's busiest clients, for `ottla top` and the console."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.client_usage import RecentUsage, keep_busiest
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.clients import REPORTED_CLIENTS_MAX, BrokerClients, ClientRow
from storage.process.slicing import Work, paced

_SECONDS_MIN: Final = 1.0
"""A shorter time would turn the first requests after a start into huge rates."""


async def busiest_clients(context: CallContext, arguments: NoArguments) -> BrokerClients:
    """Return the rates of the busiest clients, and summary rows for all others."""
    if (recent_usage := context.services.recent_usage) is None:
        raise ProtocolError(ErrorCode.BROKER_NOT_AVAILABLE, "the broker is starting")
    return await Work(partial(_report, recent_usage))


def _report(recent_usage: Callable[[], RecentUsage]) -> BrokerClients:
    rows, seconds = recent_usage()
    seconds = max(seconds, _SECONDS_MIN)
    clients = tuple(
        ClientRow.from_usage(key, usage, seconds)
        for key, usage in paced(keep_busiest(rows, REPORTED_CLIENTS_MAX).items())
    )
    return BrokerClients(seconds=seconds, clients=clients)


HANDLERS = (CallHandler(table.CLIENTS_BUSIEST, busiest_clients),)
