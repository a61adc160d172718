"""Asks all brokers for their busiest clients (`ottla.protocol.calls.clients`)."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from ottla.client.admin import Admin
from ottla.client.administration.calls import ProbeLostError, send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import AuthenticationError
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.clients import BrokerClients, BusiestClients, merge_reports

_BROKER_TIMEOUT_MS: Final = 5_000
_PARALLEL_CALLS_MAX: Final = 32


def busiest_clients(admin: Admin, limit: int = 20) -> BusiestClients:
    """Return the `limit` busiest clients of all brokers, and summary rows for the others.

    A broker that is down, slow or too old is listed in `not_reported`. Raises
    CLUSTER_AUTHORIZATION_FAILED without the right DESCRIBE on the cluster.
    """
    cluster = admin.cluster
    registered = admin.describe_cluster(include_fenced=True).brokers
    cluster.retry("finding the brokers", lambda: cluster.metadata([]))
    broker_ids = sorted({*(broker.broker_id for broker in registered), *cluster.brokers})
    # The calls run in parallel, so that several slow brokers cost only one time-out.
    with ThreadPoolExecutor(_PARALLEL_CALLS_MAX) as pool:
        results = pool.map(partial(_report_or_reason, cluster), broker_ids)
        by_broker = dict(zip(broker_ids, results, strict=True))
    return merge_reports(
        [result for result in by_broker.values() if isinstance(result, BrokerClients)],
        {broker_id: result for broker_id, result in by_broker.items() if isinstance(result, str)},
        limit,
    )


def _report_or_reason(cluster: Cluster, broker_id: int) -> BrokerClients | str:
    """Return a broker's report, or the reason why there is none."""
    if broker_id not in cluster.brokers:
        return "the broker is stopped or fenced"

    def attempt() -> BrokerClients:
        return send_call(
            cluster.connection(broker_id, _BROKER_TIMEOUT_MS),
            table.CLIENTS_BUSIEST,
            NoArguments(),
            timeout_ms=_BROKER_TIMEOUT_MS,
            if_unknown="the broker runs an older release, which does not report its clients",
        )

    try:
        try:
            return attempt()
        except ProbeLostError:
            return attempt()
    except AuthenticationError:
        raise
    except OttlaError as error:
        if (
            isinstance(error, ProtocolError)
            and error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        ):
            raise
        return str(error)
