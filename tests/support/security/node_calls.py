"""A call of every service that nodes offer each other, as an intruder would send it."""

from __future__ import annotations

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from google.protobuf.message import Message

from broker.generated import high_watermarks_pb2, links_pb2, transactions_pb2
from broker.generated.replication_pb2 import STREAM_KIND_IN_SYNC, StreamHello
from broker.replication.stream.transport import PATH, PROTOCOL_VERSION
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import control_pb2, metadata_pb2, raft_pb2
from controller.quorum.messages import HELLO_METADATA_KEY

INTRUDER_TOPIC: Final = "intruder"
DIRECTORY: Final = bytes(range(16))
CONTROL: Final = "/ottla.control.v1.Control/"
RAFT: Final = "/ottla.raft.v1.Raft/Exchange"
RAFT_STATUS: Final = "/ottla.raft.v1.Raft/Status"


@dataclass(frozen=True, slots=True)
class Call:
    """One call to the node at `where`."""

    where: str
    path: str
    request: Message
    metadata: Mapping[str, Message]

    @property
    def what(self) -> str:
        """The path, or the kind of command."""
        if isinstance(self.request, control_pb2.ExecuteRequest):
            return str(self.request.command.WhichOneof("kind"))
        return self.path

    def as_json(self) -> list[Any]:
        """As tests/support/security/stranger.py reads it."""
        metadata = {name: _text(one) for name, one in self.metadata.items()}
        return [self.where, self.path, _text(self.request), metadata]


def _text(message: Message) -> str:
    return base64.b64encode(message.SerializeToString()).decode()


def register(cluster_id: str, broker_id: int) -> control_pb2.ExecuteRequest:
    """Take the place of a broker."""
    broker = metadata_pb2.RegisterBroker(
        broker_id=broker_id,
        incarnation_id=DIRECTORY,
        cluster_id=cluster_id,
        internal_host="127.0.0.1",
        internal_port=1,
        directories=[metadata_pb2.DirectoryReport(directory_id=DIRECTORY)],
    )
    command = metadata_pb2.Command(register_broker=broker)
    return control_pb2.ExecuteRequest(
        cluster_id=cluster_id, command=command, timeout_ms=5_000, software=THIS_RELEASE.message()
    )


def create_topic(cluster_id: str) -> control_pb2.ExecuteRequest:
    topic = metadata_pb2.NewTopic(
        name=INTRUDER_TOPIC, topic_id=DIRECTORY, partition_count=1, replication_factor=1
    )
    command = metadata_pb2.Command(create_topics=metadata_pb2.CreateTopics(topics=[topic]))
    return control_pb2.ExecuteRequest(cluster_id=cluster_id, command=command, timeout_ms=5_000)


def calls_as(
    cluster_id: str, broker_id: int, node_id: int, internal: str, raft: str | None
) -> list[Call]:
    """Every call to the node `node_id`, from a caller that poses as `broker_id`.

    `internal` and `raft` are the node's addresses; `raft` is None if it is no controller.
    """
    markers = transactions_pb2.WriteMarkersRequest(cluster_id=cluster_id, receiver_id=node_id)
    admit = transactions_pb2.AdmitRequest(cluster_id=cluster_id, receiver_id=node_id)
    tell = high_watermarks_pb2.TellRequest(cluster_id=cluster_id, receiver_id=node_id)
    follow = StreamHello(
        protocol_version=PROTOCOL_VERSION,
        cluster_id=cluster_id,
        follower_id=broker_id,
        follower_broker_epoch=1 << 40,
        leader_id=node_id,
        kind=STREAM_KIND_IN_SYNC,
        credit_bytes=1 << 20,
        partition_credit_bytes=1 << 20,
    )
    link = links_pb2.Call(
        hello=links_pb2.Hello(cluster_id=cluster_id, sender_id=broker_id, receiver_id=node_id)
    )
    calls = [
        Call(internal, PATH, follow, {}),
        Call(internal, "/ottla.transactions.v1.Transactions/WriteMarkers", markers, {}),
        Call(internal, "/ottla.transactions.v1.Transactions/Admit", admit, {}),
        Call(internal, "/ottla.high_watermarks.v1.HighWatermarks/Tell", tell, {}),
        Call(internal, "/ottla.links.v1.Links/ShareStates", link, {}),
        Call(internal, "/ottla.links.v1.Links/DeadLetters", link, {}),
        Call(internal, "/ottla.links.v1.Links/AuditEntries", link, {}),
        Call(internal, "/ottla.links.v1.Links/Archiving", link, {}),
        Call(internal, "/ottla.links.v1.Links/Gateway", link, {}),
        Call(internal, "/ottla.links.v1.Links/Repair", link, {}),
        Call(internal, "/ottla.links.v1.Links/Mirror", link, {}),
        Call(internal, "/ottla.links.v1.Links/Roles", link, {}),
    ]
    if raft is None:
        return calls
    control: dict[str, Message] = {
        "Locate": control_pb2.LocateRequest(cluster_id=cluster_id),
        "DescribeQuorum": control_pb2.DescribeQuorumRequest(cluster_id=cluster_id, timeout_ms=1000),
        "AddVoter": control_pb2.AddVoterRequest(
            cluster_id=cluster_id,
            timeout_ms=1_000,
            directory_id=DIRECTORY,
            node=control_pb2.QuorumNode(
                node_id=99, raft=control_pb2.QuorumAddress(host="127.0.0.1", port=1)
            ),
        ),
        "RemoveVoter": control_pb2.RemoveVoterRequest(
            cluster_id=cluster_id, timeout_ms=1_000, node_id=99
        ),
        "UnregisterController": control_pb2.UnregisterControllerRequest(
            cluster_id=cluster_id, timeout_ms=1_000, node_id=99
        ),
        "ConfirmClock": control_pb2.ConfirmClockRequest(cluster_id=cluster_id),
        "CallMover": control_pb2.CallMoverRequest(
            cluster_id=cluster_id, action="status", arguments_json="{}"
        ),
        "DescribeHealing": control_pb2.DescribeHealingRequest(cluster_id=cluster_id),
        "Session": control_pb2.SessionRequest(cluster_id=cluster_id, broker_id=broker_id),
    }
    calls += [Call(internal, CONTROL + name, request, {}) for name, request in control.items()]
    calls += [
        Call(internal, CONTROL + "Execute", create_topic(cluster_id), {}),
        Call(internal, CONTROL + "Execute", register(cluster_id, broker_id), {}),
    ]
    hello = raft_pb2.Hello(
        protocol_version=1,
        cluster_id=cluster_id,
        sender_id=broker_id,
        receiver_id=node_id,
        directory_id=DIRECTORY,
        incarnation=1 << 60,
        connection=1,
        software=THIS_RELEASE.message(),
    )
    vote = raft_pb2.Message(request_vote=raft_pb2.RequestVote(term=1 << 40))
    return [
        *calls,
        Call(raft, RAFT, raft_pb2.Batch(messages=[vote]), {HELLO_METADATA_KEY: hello}),
        Call(raft, RAFT_STATUS, raft_pb2.StatusRequest(), {HELLO_METADATA_KEY: hello}),
    ]


def paths_offered() -> set[str]:
    """Every method of every service in proto/, and the replication stream, which has none there."""
    files: Iterable[Any] = (control_pb2, raft_pb2, transactions_pb2, high_watermarks_pb2, links_pb2)
    return {PATH} | {
        f"/{service.full_name}/{method.name}"
        for file in files
        for service in file.DESCRIPTOR.services_by_name.values()
        for method in service.methods
    }
