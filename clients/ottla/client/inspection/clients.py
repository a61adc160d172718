"""Asks all brokers for their busiest clients (`ottla.protocol.calls.clients`)."""

from __future__ import annotations

from typing import Final

from ottla.client.admin import Admin
from ottla.client.errors import AuthenticationError
from ottla.client.inspection.broker_calls import ask_brokers, registered_broker_ids
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.clients import BusiestClients, merge_reports

_BROKER_TIMEOUT_MS: Final = 5_000


def busiest_clients(admin: Admin, limit: int = 20) -> BusiestClients:
    """Return the `limit` busiest clients of all brokers, and summary rows for the others.

    A broker that is down, slow or too old is listed in `not_reported`. Raises
    CLUSTER_AUTHORIZATION_FAILED without the right DESCRIBE on the cluster.
    """
    cluster = admin.cluster
    registered_ids = registered_broker_ids(admin)
    cluster.retry("finding the brokers", lambda: cluster.metadata([]))
    reports, errors = ask_brokers(
        cluster,
        cluster.brokers,
        table.CLIENTS_BUSIEST,
        NoArguments(),
        timeout_ms=_BROKER_TIMEOUT_MS,
        if_unknown="the broker runs an older release, which does not report its clients",
    )
    for error in errors.values():
        if _is_refusal(error):
            raise error
    reasons = {
        broker_id: str(errors.get(broker_id, "the broker is stopped or fenced"))
        for broker_id in sorted((registered_ids | errors.keys()) - reports.keys())
    }
    return merge_reports([*reports.values()], reasons, limit)


def _is_refusal(error: OttlaError) -> bool:
    if isinstance(error, AuthenticationError):
        return True
    return isinstance(error, ProtocolError) and error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
