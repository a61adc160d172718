"""The sum of the brokers' busiest clients, and the brokers that are missing from it."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from ottla.client.errors import ConnectionLostError, UnsupportedApiError
from ottla.client.inspection import clients
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.clients import BrokerClients, ClientRow, merge_reports

SHOP = ClientRow(
    user="alice", address="10.0.0.1", client_id="shop", software="", connections=1, loop_share=0.25
)


def ask(monkeypatch, send_call):
    """Ask a cluster whose brokers 1 to 4 run, and whose broker 5 is fenced."""
    monkeypatch.setattr(clients, "send_call", send_call)
    cluster = SimpleNamespace(
        brokers={1, 2, 3, 4}, retry=lambda *_: None, connection=lambda broker_id, _: broker_id
    )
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
