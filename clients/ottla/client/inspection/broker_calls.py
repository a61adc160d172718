"""Asks several brokers at once for their own figures, such as their clients or their disks."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final

from ottla.client.administration.calls import ProbeLostError, send_call
from ottla.client.connections.cluster import Cluster
from ottla.core.errors import OttlaError
from ottla.protocol.calls.call import Call
lazy from ottla.client.admin import Admin

BROKER_TIMEOUT_MS: Final = 3_000
"""How long a broker may take before its figures count as unknown."""


def ask_brokers[Result](
    cluster: Cluster,
    broker_ids: Iterable[int],
    call: Call[Any, Result],
    arguments: object,
    *,
    timeout_ms: int = BROKER_TIMEOUT_MS,
    if_unknown: str = "it runs Apache Kafka or an earlier release of Ottla",
) -> tuple[dict[int, Result], dict[int, OttlaError]]:
    """Send a call to each broker. Return the results, and the errors of the brokers that failed.

    The calls run without retries, and in parallel if the cluster's network allows that. Several
    hung brokers then cost only one time-out.
    """

    def send(broker_id: int) -> Result:
        connection = cluster.connection(broker_id, timeout_ms)
        return send_call(connection, call, arguments, timeout_ms=timeout_ms, if_unknown=if_unknown)

    def ask(broker_id: int) -> Result:
        try:
            return send(broker_id)
        except ProbeLostError:  # a new connection uses the call's old form
            return send(broker_id)

    ids = sorted(set(broker_ids))
    if any(broker_id not in cluster.brokers for broker_id in ids):
        with suppress(OttlaError):  # `ask` fails for the brokers whose addresses are still missing
            cluster.metadata([])
    with ThreadPoolExecutor(cluster.parallel_calls_max) as pool:
        futures = {broker_id: pool.submit(ask, broker_id) for broker_id in ids}
    results: dict[int, Result] = {}
    errors: dict[int, OttlaError] = {}
    for broker_id, future in futures.items():
        try:
            results[broker_id] = future.result()
        except OttlaError as error:
            errors[broker_id] = error
    return results, errors


def registered_broker_ids(admin: Admin) -> set[int]:
    """Return the ids of all brokers, including those that are stopped or fenced."""
    try:
        description = admin.describe_cluster(include_fenced=True)
    except ValueError:  # Apache Kafka before 4.0 cannot list fenced brokers
        description = admin.describe_cluster()
    return {broker.broker_id for broker in description.brokers}
