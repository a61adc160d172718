from __future__ import annotations

import errno
import os
import socket
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from ottla.client import Admin
from ottla.client.network import reason_of
from ottla.core.errors import OttlaError
from ottla.tools.local import health
from ottla.tools.local.health import failure_of, observe
from ottla.tools.local.reachability import DialFailure
from tests.support.client.fake_kafka import FakeKafka


def os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


@pytest.mark.parametrize(
    ("error", "failure"),
    [
        (socket.gaierror(-2, "Name or service not known"), DialFailure.UNRESOLVED),
        (os_error(errno.ECONNREFUSED), DialFailure.REFUSED),
        (os_error(errno.ECONNRESET), DialFailure.CLOSED),
        (TimeoutError(), DialFailure.SILENT),
        (os_error(errno.EHOSTUNREACH), DialFailure.SILENT),
        (os_error(errno.ENETUNREACH), DialFailure.SILENT),
        (os_error(errno.EACCES), DialFailure.OTHER),
    ],
)
def test_the_clients_words_say_what_kind_of_failure_it_was(
    error: OSError, failure: DialFailure
) -> None:
    assert failure_of(reason_of(error, 3000)) is failure


class Asked:
    """A cluster that is asked from afar: each broker's listener, None for one that is silent."""

    cluster = None  # no log is long enough for a gap

    def __init__(self, listeners: list[str | None], host: str = "host-{}") -> None:
        self._listeners = listeners
        self._host = host

    def describe_cluster(self, *, include_fenced: bool) -> Any:
        brokers = [
            SimpleNamespace(
                broker_id=number, host=self._host.format(number), port=9092, fenced=False
            )
            for number in range(len(self._listeners))
        ]
        return SimpleNamespace(brokers=brokers, cluster_id="c", controller_id=0)

    def list_topics(self, *, internal: bool) -> list[Any]:
        return []

    def describe_configs(self, resource: Any) -> list[Any]:
        value = self._listeners[int(resource.name)]
        if value is None:
            raise OttlaError("it does not answer")
        return [
            SimpleNamespace(name="http.listener", value=value or None),
            SimpleNamespace(name="log.level", value="info"),
        ]


@pytest.fixture(autouse=True)
def controller(monkeypatch: pytest.MonkeyPatch) -> None:
    """The quorum's leader is broker 1, while DescribeCluster names broker 0."""
    monkeypatch.setattr(health, "active_controller", lambda *_: 1)


def test_the_active_controller_is_the_leader_of_the_quorum() -> None:
    seen = observe(cast(Any, Asked(["", ""])), "host-0:9092", None)
    assert seen.controller_id == 1
    assert [row.controller for row in seen.brokers] == [False, True]


def test_without_a_controller_no_request_waits_for_a_dead_broker(monkeypatch) -> None:
    kafka = FakeKafka()
    alive, dead = kafka.create("orders", partitions=2)
    alive.leader_id, dead.leader_id = 1, 2
    alive.end_offset = dead.end_offset = 10
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        first, *_ = observe(admin, kafka.bootstrap, None).brokers
        monkeypatch.setattr(health, "active_controller", lambda *_: None)
        monkeypatch.setattr(
            health, "cluster_at", lambda address, **_: "c" if address == first.address else None
        )
        asked = []
        monkeypatch.setattr(admin, "describe_configs", lambda one: asked.append(one.name) or [])
        seen = observe(admin, kafka.bootstrap, None)
    assert [row.state for row in seen.brokers[:2]] == ["up", "unreachable"]
    assert {*asked} == {"1"}
    assert seen.end_offsets == {("orders", 0): 10}


def test_an_ipv6_address_is_shown_as_it_can_be_typed() -> None:
    seen = observe(cast(Any, Asked(["[::]:9404"], host="::1")), "[::1]:9092", None)
    assert [(row.address, row.http) for row in seen.brokers] == [("[::1]:9092", "[::1]:9404")]


def test_where_brokers_tell_of_themselves_is_known_from_their_settings() -> None:
    asked = Asked(["127.0.0.1:1", "0.0.0.0:9404", "[::]:9404", "", None])
    seen = observe(cast(Any, asked), "host-0:9092", None)
    assert [row.http for row in seen.brokers] == [
        "127.0.0.1:1",
        "host-1:9404",
        "host-2:9404",
        None,
        None,
    ]


@pytest.mark.parametrize(
    ("url", "broker", "shown"),
    [
        ("http://127.0.0.1:9405", "127.0.0.1:9093", "127.0.0.1:9405"),
        ("http://localhost:9405/", "[::1]:9093", "localhost:9405"),
        ("http://127.0.0.1:9405", "broker-2:9092", "broker-2:9404"),  # from another container
        ("http://proxy:80", "broker-2:9092", "broker-2:9404"),
        ("https://broker-2:443/kafka", "broker-2:9092", "broker-2:9404"),
    ],
)
def test_a_published_http_port_is_shown_to_clients_that_can_reach_it(url, broker, shown) -> None:
    values = {"http.listener": "0.0.0.0:9404", "http.advertised.url": url}
    entries = [SimpleNamespace(name=name, value=value) for name, value in values.items()]
    admin = cast(Any, SimpleNamespace(describe_configs=lambda _: entries))
    assert health.http_address_of(admin, 2, broker) == shown


def test_a_rate_counts_appended_records_despite_retention_and_returning_leaders() -> None:
    kafka = FakeKafka()
    busy, idle = kafka.create("orders", partitions=2)
    busy.end_offset = idle.end_offset = 1_000

    def observed(at_second):
        with Admin(kafka.bootstrap, options=kafka.options()) as admin:
            return replace(observe(admin, kafka.bootstrap, None), taken_at=at_second)

    idle.leader_id = -1
    first = observed(0)
    busy.start_offset, busy.end_offset = 500, 1_100
    second = observed(10)
    assert second.records == {"orders": 600}
    assert second.rates(first) == {"orders": 10}

    idle.leader_id = 2
    assert observed(20).rates(second) == {"orders": 0}
