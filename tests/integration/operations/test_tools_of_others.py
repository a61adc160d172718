"""Tools such as Terraform, kafkactl and Burrow see in Metadata what Kafka would show them."""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from broker.node.roles.broker import SERVE_AFTER_HANDOVER_SECONDS
from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.testing import Cluster

INTERNAL_TOPICS = {
    "__consumer_offsets": ("offsets.topic.num.partitions", 5, "compact"),
    "__transaction_state": ("transaction.state.log.num.partitions", 4, "compact"),
    "__share_group_state": ("share.coordinator.state.topic.num.partitions", 3, "delete"),
}


def metadata(address: str, *names: str, may_create: bool = True) -> MetadataResponse:
    """Send Metadata version 4 without ApiVersions, as Sarama can."""
    topics = [MetadataRequestTopic(name=name) for name in names]
    body = MetadataRequest(topics, allow_auto_topic_creation=may_create).encode(4)
    request = struct.pack(">hhih", 3, 4, 1, 0) + body
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 30) as peer, peer.makefile("rb") as received:
        peer.sendall(struct.pack(">i", len(request)) + request)
        size, _ = struct.unpack(">ii", received.read(8))
        return MetadataResponse.decode(received.read(size - 4), 4)


def test_a_broker_that_has_stopped_is_not_listed() -> None:
    with Cluster(3) as cluster:
        cluster.stop(3)
        with Admin(cluster.address(1)) as admin:
            admin.create_topic("later", 1, 2)  # broker 1 then knows all earlier changes
        brokers = metadata(cluster.address(1), "later").brokers
        assert [broker.node_id for broker in brokers] == [1, 2]


def test_a_stopping_broker_responds_for_a_while_after_its_handover() -> None:
    """Clients that learn of the handover only from a closed connection stall for seconds."""
    with Cluster(3) as cluster, ThreadPoolExecutor(1) as pool:
        address = cluster.address(3)
        host, port = address.rsplit(":", 1)
        with socket.create_connection((host, int(port)), 30) as idle_client:
            before_handover_s = time.monotonic()
            stopped = pool.submit(cluster.stop, 3)
            with contextlib.suppress(OSError, struct.error):  # the port has closed
                while not stopped.done():
                    sent_s = time.monotonic()
                    if 3 not in [broker.node_id for broker in metadata(address).brokers]:
                        break
                    before_handover_s = sent_s
            assert idle_client.recv(1) == b""
            assert time.monotonic() - before_handover_s >= SERVE_AFTER_HANDOVER_SECONDS * 0.9
        stopped.result()


def test_metadata_creates_each_internal_topic_with_its_coordinators_settings() -> None:
    settings = {setting: count for setting, count, _ in INTERNAL_TOPICS.values()}
    with Cluster(1, settings=settings) as cluster, Admin(cluster.bootstrap) as admin:
        for topic in metadata(cluster.bootstrap, *INTERNAL_TOPICS, may_create=False).topics:
            assert topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

        topics = metadata(cluster.bootstrap, "ordinary", *INTERNAL_TOPICS).topics

        assert [topic.error_code for topic in topics] == [ErrorCode.NONE] * 4
        for topic, (name, (_, count, policy)) in zip(
            topics[1:], INTERNAL_TOPICS.items(), strict=True
        ):
            assert (topic.is_internal, len(topic.partitions)) == (True, count)
            (entry,) = admin.describe_configs(
                ConfigResource(ResourceKind.TOPIC, name), ["cleanup.policy"]
            )
            assert entry.value == policy


@pytest.mark.parametrize(
    "settings", [{"offsets.topic.replication.factor": 3}, {"auto.create.topics.enable": False}]
)
def test_metadata_creates_no_offsets_topic_against_the_settings(settings: dict[str, int]) -> None:
    with Cluster(1, settings=settings) as cluster:
        (topic,) = metadata(cluster.bootstrap, "__consumer_offsets").topics
        assert topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
