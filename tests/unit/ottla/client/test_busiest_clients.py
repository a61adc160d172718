"""The sum of the brokers' busiest clients, and the brokers that are missing from it."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from threading import Barrier
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from broker.web.clients import LocalBrokerFirstCluster
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import ConnectionLostError, UnsupportedApiError
from ottla.client.inspection import broker_calls, clients
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.clients import BrokerClients, ClientRow, merge_reports

SHOP = ClientRow(
    user="alice", address="10.0.0.1", client_id="shop", software="", connections=1, loop_share=0.25
)


def ask(monkeypatch, send_call, kind=Cluster):
    """Ask a cluster whose brokers 1 to 4 run, and whose broker 5 is fenced."""
    monkeypatch.setattr(broker_calls, "send_call", send_call)
    cluster = SimpleNamespace(
        brokers={1, 2, 3, 4}, retry=lambda *_: None, connection=lambda broker_id, _: broker_id
    )
    cluster.parallel_calls_max = kind.parallel_calls_max
    description = SimpleNamespace(brokers=[SimpleNamespace(broker_id=5)])
    admin = SimpleNamespace(cluster=cluster, describe_cluster=lambda include_fenced: description)
    return clients.busiest_clients(admin)


def test_an_older_broker_and_one_that_is_down_are_named_and_the_others_summed(monkeypatch):
    def send_call(broker_id, *_, if_unknown, timeout_ms):
        if broker_id == 3:
            raise UnsupportedApiError(if_unknown)
        if broker_id == 4:
            raise ConnectionLostError("no response")
        return BrokerClients(seconds=10, clients=(SHOP,))

    result = ask(monkeypatch, send_call)
    assert result.clients == (replace(SHOP, connections=2, loop_share=0.5),)
    assert result.not_reported == {
        3: "the broker runs an older release, which does not report its clients",
        4: "no response",
        5: "the broker is stopped or fenced",
    }


def test_no_broker_waits_for_the_response_of_another(monkeypatch):
    all_are_asked = Barrier(4)

    def send_call(*_, **__):
        all_are_asked.wait(timeout=30)
        return BrokerClients(seconds=10, clients=(SHOP,))

    assert ask(monkeypatch, send_call).clients[0].connections == 4


def test_the_console_asks_from_one_thread_because_its_connections_share_their_replies(monkeypatch):
    pools = Mock(wraps=ThreadPoolExecutor)
    monkeypatch.setattr(broker_calls, "ThreadPoolExecutor", pools)
    report = BrokerClients(seconds=10, clients=(SHOP,))
    result = ask(monkeypatch, lambda *_, **__: report, LocalBrokerFirstCluster)
    assert result.clients[0].connections == 4
    pools.assert_called_once_with(1)


def test_a_cluster_that_cannot_list_fenced_brokers_lists_the_others():
    def describe_cluster(include_fenced=False):
        if include_fenced:
            raise ValueError("version 1 has no such field")
        return SimpleNamespace(brokers=[SimpleNamespace(broker_id=1)])

    admin = SimpleNamespace(describe_cluster=describe_cluster)
    assert broker_calls.registered_broker_ids(admin) == {1}


def test_a_missing_right_is_an_error_and_not_an_empty_list(monkeypatch):
    def send_call(*_, **__):
        raise ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "refused")

    with pytest.raises(ProtocolError, match="refused"):
        ask(monkeypatch, send_call)


def test_the_leader_of_each_column_keeps_its_row():
    rows = [replace(SHOP, client_id=f"{number}") for number in range(100)]
    rows.append(replace(SHOP, client_id="failing", loop_share=0.0, errors_per_second=1.0))
    rows.append(replace(SHOP, client_id="leaking", loop_share=0.0, connections=900))
    merged = merge_reports([BrokerClients(seconds=10, clients=tuple(rows))], {}, limit=4).clients
    assert {"failing", "leaking"} < {row.client_id for row in merged}
    assert (merged[0].client_id, merged[0].address, merged[0].connections) == (None, "10.0.0.1", 98)
