from __future__ import annotations

from typing import Any, cast

from broker.api.discovery.endpoints import advertised_controller_id, leader_hint, live_endpoint
from tests.support.broker.fake_broker import FakeBroker


def test_only_a_live_brokers_endpoint_of_the_listener_is_told(fake_broker: FakeBroker) -> None:
    state = cast(Any, fake_broker.state)
    endpoint = live_endpoint(state, 2, "CLIENTS")
    assert endpoint is not None
    assert (endpoint.host, endpoint.port) == ("host2", 9002)
    assert live_endpoint(state, 2, "OTHER") is None
    assert live_endpoint(state, 9, "CLIENTS") is None
    fake_broker.state.brokers[2].fenced = True
    assert live_endpoint(state, 2, "CLIENTS") is None


def test_a_controller_that_clients_cannot_reach_is_replaced_by_the_lowest_broker(
    fake_broker: FakeBroker,
) -> None:
    state = cast(Any, fake_broker.state)
    fake_broker.state.controller_id = 3
    assert advertised_controller_id(state, "CLIENTS") == 3
    assert advertised_controller_id(state, "OTHER") == -1
    fake_broker.state.controller_id = 100
    assert advertised_controller_id(state, "CLIENTS") == 1


def test_the_leader_of_committed_metadata_is_the_hint(fake_broker: FakeBroker) -> None:
    state = cast(Any, fake_broker.state)
    (partition,) = fake_broker.add_topic("t", leader_id=2)
    for topic in ("t", partition.topic_id):
        hint = leader_hint(state, "CLIENTS", topic, 0)
        assert hint is not None
        assert (hint.leader_id, hint.leader_epoch, hint.rack) == (2, 5, "rack2")
    assert leader_hint(state, "CLIENTS", "t", 7) is None
    assert leader_hint(state, "CLIENTS", "unknown", 0) is None
    fake_broker.add_topic("u", leader_id=None)
    assert leader_hint(state, "CLIENTS", "u", 0) is None
    hint = leader_hint(state, "OTHER", "t", 0)
    assert hint is not None
    assert hint.endpoint is None
