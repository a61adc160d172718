"""What `ottla kill` reports, for each series of responses that a broker may send."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock

import pytest

from ottla.cli.nodes.kill import describe_failover
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.tools.local import failover
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, plan_ports


def topics(leader_id: int | None, isr: tuple[int, ...]) -> list[TopicDescription]:
    partition = PartitionDescription(
        index=0, leader_id=leader_id, leader_epoch=0, replicas=(1, 2, 3), isr=isr, offline=()
    )
    return [TopicDescription(name="t", topic_id=bytes(16), internal=False, partitions=(partition,))]


@pytest.mark.parametrize(
    ("responses", "sentence"),
    [
        (
            [topics(1, (1, 2, 3)), topics(None, (1, 2, 3)), topics(3, (2, 3))],
            "Broker 3 now leads 1 partition (t-0).",
        ),
        ([topics(None, ())], "No broker leads 1 partition (t-0): no other replica is in sync."),
    ],
)
def test_a_partition_is_reported_as_leaderless_only_if_no_election_can_follow(
    monkeypatch: pytest.MonkeyPatch, responses: list[list[TopicDescription]], sentence: str
) -> None:
    admin = MagicMock()
    admin.__enter__.return_value = admin
    admin.describe_quorum.return_value.leader_id = 2
    admin.list_topics.side_effect = responses
    monkeypatch.setattr(failover, "Admin", lambda *_, **__: admin)
    monkeypatch.setattr(failover, "_POLL_SECONDS", 0)
    cluster = LocalCluster(Path("unused"), ClusterPlan("id", plan_ports(3, 7092)))
    monkeypatch.setattr(cluster, "process", lambda node_id: node_id != 1)
    after = failover.watch_failover(cluster, 1)
    assert after is not None
    assert list(describe_failover(1, failover.Leaders(1, {("t", 0): 1}), after)) == [
        "Node 2 is now the active controller.",
        sentence,
    ]
