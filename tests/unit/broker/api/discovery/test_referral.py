"""The Metadata response of a broker that no controller confirms."""

import pytest

from broker.api.discovery import referral
from broker.api.discovery.referral import (
    METADATA_REPEAT_GAP_MS_MAX,
    disconnect_stuck_client,
    refer_client_to_other_brokers,
)
from broker.api.security.session import Session
from broker.confirmation.verdict import PeerReport, Verdict
from ottla.protocol.messages.metadata_response import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from tests.support.controller.cluster_states import Cluster

ALONE = Verdict(
    1, 10, {}, silent=frozenset({2, 3}), has_minority_of_responses=True, is_cut_off=True
)
WITH_THIRD = Verdict(1, 10, {3: PeerReport(10)}, silent=frozenset({2}))


def refer(verdict, requested, **replicas):
    """Return the listed brokers, the leaders, and whether the connection is closed."""
    cluster = Cluster(3)
    for name, brokers in replicas.items():
        cluster.topic(name, brokers)
    state = cluster.state
    response = MetadataResponse(
        brokers=[MetadataResponseBroker(broker_id, "host", 9092) for broker_id in (1, 2, 3)],
        topics=[
            MetadataResponseTopic(
                name=name,
                topic_id=state.topic_ids[name],
                partitions=[MetadataResponsePartition(leader_id=replicas[name][0])],
            )
            for name in requested
        ],
    )
    serves = verdict.survey(state).serves_partition
    is_closed = refer_client_to_other_brokers(response, state, verdict, serves_partition=serves)
    leaders = [topic.partitions[0].leader_id for topic in response.topics]
    return [broker.node_id for broker in response.brokers], leaders, is_closed


@pytest.mark.parametrize(
    ("requested", "leaders", "is_closed"),
    [([], [], False), (["single"], [1], False), (["pair"], [-1], True), (["other"], [2], True)],
)
def test_an_isolated_broker_names_itself_if_it_serves_any_partition(requested, leaders, is_closed):
    result = refer(ALONE, requested, single=(1,), pair=(1, 2), other=(2, 3))
    assert result == ([1, 2, 3], leaders, is_closed)


def test_an_isolated_broker_that_serves_no_partition_names_only_the_others():
    assert refer(ALONE, [], pair=(1, 2)) == ([2, 3], [], True)


def test_only_the_leader_that_no_other_replica_confirms_is_withheld():
    replicas = {"pair": (1, 2), "full": (1, 2, 3)}
    assert refer(WITH_THIRD, ["full"], **replicas) == ([1, 2, 3], [1], False)
    assert refer(WITH_THIRD, ["full", "pair"], **replicas) == ([1, 2, 3], [1, -1], True)


@pytest.mark.parametrize(
    ("replicas", "pause_ms", "closed_at"),
    [
        ((3, 1, 2), 1_000, [5]),
        ((3, 1, 2), METADATA_REPEAT_GAP_MS_MAX + 1, []),
        ((3, 1), 1_000, []),
        ((2, 1, 3), 1_000, []),
    ],
    ids=["stuck", "rare requests", "no silent replica", "silent leader"],
)
def test_a_client_is_moved_only_if_it_keeps_asking_about_a_possibly_replaced_leader(
    replicas, pause_ms, closed_at, monkeypatch
):
    cluster = Cluster(3)
    cluster.topic("events", replicas)
    state, session, closed = cluster.state, Session("1", "PLAINTEXT"), []
    monkeypatch.setattr(referral, "close_after_response", lambda *_: closed.append(number))
    for number in range(1, 10):
        disconnect_stuck_client(
            session, state.topics.values(), state, WITH_THIRD, number * pause_ms
        )
    assert closed == closed_at
