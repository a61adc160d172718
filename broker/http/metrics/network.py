"""Metrics about clients: requests, connections, the audit log and client telemetry."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from broker.api.audit.audit_queue import AuditQueue
from broker.api.network.listener import Server
from broker.api.quotas.client_quotas import ClientQuotas
from broker.api.telemetry.receiver import TelemetryReceiver
from broker.api.telemetry.series import ClientSeriesStore
from broker.http.metrics.families import (
    Family,
    HighCardinalityFamily,
    add_duration_histograms,
    add_samples,
    label_text,
)
from ottla.core.clock import Clock
from ottla.core.errors import code_name
from ottla.protocol.api import ApiKey

_CLIENT_METRIC_HELP: Final = "Sent by clients (KIP-714)."


def network_families(server: Server, quotas: ClientQuotas) -> Iterator[Family]:
    dispatcher, account = server.dispatcher, server.account
    waiting_requests, waiting_bytes = server.waiting()
    yield add_samples(
        CounterMetricFamily(
            "ottla_requests", "Requests of clients, by API and version.", labels=["api", "version"]
        ),
        [
            ([api_label(api), version], count)
            for api, version, count in dispatcher.router.requests()
        ],
    )
    yield add_duration_histograms(
        HistogramMetricFamily(
            "ottla_request_duration_seconds",
            "Time from the dispatch of a request until its response was encoded, with all waits.",
            labels=["api"],
        ),
        [([api_label(api)], durations) for api, durations in dispatcher.router.durations()],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_request_errors",
            "Error codes in responses, by API. Each partition of a request counts.",
            labels=["api", "error"],
        ),
        [
            ([api_label(api), code_name(code)], count)
            for (api, code), count in dispatcher.errors.counts.items()
        ],
    )
    yield CounterMetricFamily(
        "ottla_request_unexpected_errors",
        "Requests that failed because of a fault in the broker.",
        dispatcher.unexpected_errors,
    )
    yield GaugeMetricFamily(
        "ottla_requests_waiting", "Requests whose response has to wait.", waiting_requests
    )
    yield GaugeMetricFamily(
        "ottla_requests_waiting_bytes", "Bytes of waiting requests and large frames.", waiting_bytes
    )
    yield CounterMetricFamily(
        "ottla_backpressure_waits",
        "How often a connection was not read because too many requests were waiting.",
        account.waits,
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_client_throttles",
            "How often a client had to pause, by the quota that the client exceeded.",
            labels=["quota"],
        ),
        [([kind.value], count) for kind, count in quotas.throttles.items()],
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_client_throttle_seconds", "How long clients had to pause.", labels=["quota"]
        ),
        [([kind.value], ms / 1000) for kind, ms in quotas.throttled_ms.items()],
    )
    yield GaugeMetricFamily(
        "ottla_connections", "Open connections of clients.", server.connection_count
    )
    yield CounterMetricFamily(
        "ottla_connections_accepted", "Connections of clients.", server.accepted
    )
    yield CounterMetricFamily(
        "ottla_connections_refused",
        "Connections that were refused because of a limit or a quota.",
        server.refused,
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_authentications",
            "How often clients authenticated by SASL, or failed to. The mechanism is empty if the "
            "client named none that the listener offers.",
            labels=["listener", "mechanism", "result"],
        ),
        [
            ([listener, mechanism, "success" if succeeded else "failure"], count)
            for listener, mechanism, succeeded, count in server.authentications()
        ],
    )


def api_label(api: ApiKey) -> str:
    """Return the name of an API as Kafka writes it, such as OffsetCommit."""
    return "".join(word.capitalize() for word in api.name.split("_"))


# The audit log: how many entries were written, and how many were lost.


def audit_families(queues: Sequence[AuditQueue]) -> Iterator[Family]:
    yield CounterMetricFamily(
        "ottla_audit_written_entries",
        "Lines written to the audit log.",
        sum(queue.written for queue in queues),
    )
    yield CounterMetricFamily(
        "ottla_audit_lost_entries",
        "Entries that the audit log lost: it could not be written, or a client caused too many.",
        sum(queue.lost for queue in queues),
    )


# The metrics that clients send (KIP-714), and metrics about these requests.


def telemetry_families(receiver: TelemetryReceiver, clock: Clock) -> Iterator[Family | None]:
    receiver.instances.maybe_remove_expired(clock.now_ms())
    series = receiver.series
    yield GaugeMetricFamily(
        "ottla_telemetry_instances",
        "Clients that recently requested which metrics to send.",
        len(receiver.instances),
    )
    yield add_samples(
        CounterMetricFamily(
            "ottla_telemetry_pushes", "Metrics sent by clients, by result.", labels=["error"]
        ),
        [([code.name], count) for code, count in receiver.pushes.items()],
    )
    yield CounterMetricFamily(
        "ottla_telemetry_left_out",
        "Series of clients that exceed a limit, were not requested, or have an unsupported kind.",
        receiver.points_left_out + series.left_out,
    )
    yield GaugeMetricFamily(
        "ottla_telemetry_series", "Series of clients that are shown.", len(series)
    )
    yield None
    yield from client_families(series)


def client_families(series: ClientSeriesStore) -> Iterator[Family]:
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_telemetry_client_info",
            "Always 1, for each client whose metrics are shown. The labels describe the client.",
        ),
        ((label_text(*labels), 1) for labels in series.client_infos()),
    )
    for name, family in series.families():
        kind = CounterMetricFamily if family.is_counter else GaugeMetricFamily
        samples = [*family.values.items()]  # a client may send more while the page is made
        yield HighCardinalityFamily(
            kind(name, _CLIENT_METRIC_HELP),
            ((label_text(*labels), value) for labels, value in samples),
        )
