"""Elections are decided as earlier releases decided them (controller/metadata/rules.py).

Each story is a random log of brokers that fail and return, of ISR changes and of reassignments. Its
fingerprint was made by the release of its level, from every refusal and every record. If this test
fails, a decision has changed: let it depend on the cluster's rules.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator

import pytest

from controller.decisions.commands import apply
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_message
from controller.metadata.state import ClusterState, PartitionMetadata

BROKERS = (1, 2, 3, 4)
TOPICS = {"safe": "2", "weak": "1", "unclean": "2"}
"""min.insync.replicas by name; `unclean` allows unclean elections."""
STOPS = (pb.STOP_STATE_CLEAN, pb.STOP_STATE_PROCESS_CRASH, pb.STOP_STATE_UNCLEAN)
REPLICA_STATES = (
    pb.REPLICA_STATE_ABLE,
    pb.REPLICA_STATE_FULL,
    pb.REPLICA_STATE_OFFLINE,
    pb.REPLICA_STATE_DAMAGED,
)
STEPS = (
    *("register", "unfence", "unfence", "fence", "stop"),
    *("isr", "isr", "isr", "full", "ends", "move", "elect"),
)


class Story:
    """Brokers that fail and return, decided as the log grows."""

    def __init__(self, seed: int) -> None:
        self.state = ClusterState()
        self.leaders: set[int | None] = set()
        self._random = random.Random(seed)
        self._index = 0
        self._digest = hashlib.sha256()

    def do(self, **kind: object) -> None:
        self._index += 1
        command = pb.Command(controller_epoch=1, **kind)  # type: ignore[arg-type]
        decision = apply(self.state, self._index, command)
        result = decision.result
        self._digest.update(repr([p.error_code for p in (result, *result.partitions)]).encode())
        for record in decision.records:
            self._digest.update(record_message(record).SerializeToString(deterministic=True))
        self.leaders.update(partition.leader_id for partition in self._partitions())

    def begin(self, level: int = 0) -> None:
        self.do(
            activate_controller=pb.ActivateController(
                controller_id=1, cluster_id="c", level_of_new_cluster=level
            )
        )
        for broker_id in BROKERS:
            self._register(broker_id)
            self._unfence(broker_id)
        for name, minimum in TOPICS.items():
            unclean = "true" if name == "unclean" else "false"
            topic = pb.NewTopic(
                name=name,
                partition_count=4,
                replication_factor=3,
                configs={
                    "min.insync.replicas": minimum,
                    "unclean.leader.election.enable": unclean,
                },
                topic_id=name.encode().ljust(16),
            )
            self.do(create_topics=pb.CreateTopics(topics=[topic], placement_seed=7))

    def step(self) -> None:
        pick = self._random.choice
        broker_id = pick(BROKERS)
        epoch = self._epoch(broker_id)
        match pick(STEPS):
            case "register":
                self._register(broker_id)
            case "unfence":
                self._unfence(broker_id)
            case "fence":
                self.do(fence_broker=pb.FenceBroker(broker_id=broker_id, broker_epoch=epoch))
            case "stop":
                self.do(shut_down_broker=pb.ShutDownBroker(broker_id=broker_id, broker_epoch=epoch))
            case "isr":
                self._alter_isrs(broker_id)
            case "full":
                self._report_replicas(broker_id)
            case "ends":
                self._report_log_ends(broker_id)
            case "move":
                self._reassign()
            case "elect":
                self.do(elect_preferred_leaders=pb.ElectPreferredLeaders())
                self.do(elect_leaders=pb.ElectLeaders(unclean=pick((False, False, True)), all=True))

    def fingerprint(self) -> str:
        return self._digest.hexdigest()[:16]

    def _partitions(self) -> Iterator[PartitionMetadata]:
        for topic in self.state.topics.values():
            yield from topic.partitions

    def _epoch(self, broker_id: int) -> int:
        broker = self.state.brokers.get(broker_id)
        return 0 if broker is None else broker.broker_epoch

    def _register(self, broker_id: int) -> None:
        stop = self._random.choice(STOPS)
        directory = pb.DirectoryReport(directory_id=bytes([broker_id] * 16), stop_state=stop)
        self.do(
            register_broker=pb.RegisterBroker(
                broker_id=broker_id,
                incarnation_id=self._index.to_bytes(16, "big"),
                cluster_id="c",
                directories=[directory],
            )
        )

    def _unfence(self, broker_id: int) -> None:
        epoch = self._epoch(broker_id)
        self.do(unfence_broker=pb.UnfenceBroker(broker_id=broker_id, broker_epoch=epoch))

    def _alter_isrs(self, leader_id: int) -> None:
        """The leader proposes any replicas beside itself for each partition that it leads."""
        changes = [
            pb.AlterPartition(
                topic_id=partition.topic_id,
                index=partition.index,
                leader_epoch=partition.leader_epoch,
                partition_epoch=partition.partition_epoch,
                isr=[
                    pb.IsrMember(broker_id=replica, broker_epoch=self._epoch(replica))
                    for replica in partition.replicas
                    if replica == leader_id or self._random.random() < 0.7
                ],
            )
            for partition in self._partitions()
            if partition.leader_id == leader_id
        ]
        self.do(
            alter_partitions=pb.AlterPartitions(
                broker_id=leader_id, broker_epoch=self._epoch(leader_id), partitions=changes
            )
        )

    def _report_replicas(self, broker_id: int) -> None:
        reports = [
            pb.ReplicaReport(
                topic_id=partition.topic_id,
                index=partition.index,
                state=self._random.choice(REPLICA_STATES),
            )
            for partition in self._partitions()
            if self._random.random() < 0.3
        ]
        self.do(
            report_replicas=pb.ReportReplicas(
                broker_id=broker_id, broker_epoch=self._epoch(broker_id), partitions=reports
            )
        )

    def _report_log_ends(self, broker_id: int) -> None:
        ends = [
            pb.PartitionLogEnd(
                topic_id=partition.topic_id,
                index=partition.index,
                last_epoch=self._random.randrange(3),
                log_end_offset=self._random.randrange(9),
            )
            for partition in self._partitions()
        ]
        self.do(
            report_log_ends=pb.ReportLogEnds(
                broker_id=broker_id, broker_epoch=self._epoch(broker_id), partitions=ends
            )
        )

    def _reassign(self) -> None:
        name = pb.PartitionName(
            topic=self._random.choice([*TOPICS]), index=self._random.randrange(4)
        )
        target = self._random.sample(BROKERS, self._random.randrange(1, 4))
        wanted = pb.Reassignment(partition=name)
        if self._random.random() < 0.8:
            wanted.target.replicas.extend(target)
        self.do(
            reassign_partitions=pb.ReassignPartitions(
                partitions=[wanted], replication_factor_may_change=True
            )
        )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "fingerprint"),
    [
        (1, "c0005a2f3ac88198"),
        (2, "48e53bd04022ffe3"),
        (3, "dd078626ef423766"),
        (4, "65d075fabd1d6783"),
        (5, "724a428a96d35228"),
    ],
)
def test_elections_of_the_first_release_have_the_same_outcome(seed: int, fingerprint: str) -> None:
    story = Story(seed)
    story.begin()
    for _ in range(1_500):
        story.step()
    assert story.leaders == {None, *BROKERS}
    assert story.fingerprint() == fingerprint


@pytest.mark.parametrize(
    ("seed", "fingerprint"),
    [(1, "99b1ee6aaf80f0e8"), (2, "4df15873a0a011a5"), (3, "786b4e5fd8d4873f")],
)
def test_elections_of_level_31_have_the_same_outcome(seed: int, fingerprint: str) -> None:
    story = Story(seed)
    story.begin(31)
    for _ in range(1_500):
        story.step()
    assert story.fingerprint() == fingerprint
