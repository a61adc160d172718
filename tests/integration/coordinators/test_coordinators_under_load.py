"""A coordinator serves others during a burst of joins, and keeps its log short."""

from __future__ import annotations

import contextlib
import itertools

from ottla.client import Admin
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.api_versions_response import ApiVersionsResponse
from ottla.protocol.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.protocol.messages.consumer_group_heartbeat_response import ConsumerGroupHeartbeatResponse
from ottla.testing import Cluster
from tests.support.coordinators.coordinator_load import SETTINGS, connect, cpu_seconds, reads_proc
from tests.support.waiting import wait_until

pytestmark = reads_proc


def test_700_members_join_at_once_and_delay_nobody() -> None:
    with Cluster(brokers=1, settings=SETTINGS) as cluster, contextlib.ExitStack() as stack:
        topic = cluster.fresh_topic(partitions=1_000)
        with Admin(cluster.bootstrap) as admin:
            admin.set_offsets("warm", {(topic, 0): 0})
        other, *members = (
            stack.enter_context(contextlib.closing(connect(cluster, 1))) for _ in range(701)
        )
        joins, readings = [], [cpu_seconds(cluster, 1)]
        for number, member in enumerate(members):
            join = ConsumerGroupHeartbeatRequest("g", f"m{number}", 0, None, None, 60_000, [topic])
            join.topic_partitions = []
            joins.append(member.send(ApiKey.CONSUMER_GROUP_HEARTBEAT, join))
        epochs = set()
        for member, pending in zip(members, joins, strict=True):
            other.request(
                ApiKey.API_VERSIONS, ApiVersionsRequest(), ApiVersionsResponse, version_max=0
            )
            readings.append(cpu_seconds(cluster, 1))
            response = member.receive(pending, ConsumerGroupHeartbeatResponse)
            assert not response.error_code
            epochs.add(response.member_epoch)
    assert len(epochs) < 50  # each assignment has its own
    assert max(after - before for before, after in itertools.pairwise(readings)) < 1


def test_compaction_shortens_the_log_of_offsets_long_before_segment_bytes() -> None:
    settings = {**SETTINGS, "log.cleaner.backoff.ms": "100"}
    with Cluster(brokers=1, settings=settings) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(partitions=10)
        for offset in range(10):  # the long name makes 3 MB
            admin.set_offsets("g" * 30_000, {(topic, index): offset for index in range(10)})
        wait_until(lambda: "70 records to 10" in cluster.log(1))
