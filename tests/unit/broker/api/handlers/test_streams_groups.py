"""StreamsGroupHeartbeat, StreamsGroupDescribe and StreamsGroupTopologyDescriptionUpdate."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import asdict, replace
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from broker.api.audit.audit import Audit
from broker.api.audit.entry import AuditEntry
from broker.api.handlers import streams_group_describe as describe
from broker.api.handlers import streams_group_heartbeat as heartbeat
from broker.api.handlers import streams_group_topology_description_update as update
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from broker.control.requests import NewTopic, TopicResult
from broker.control.topic_creation import AutoTopicCreator
from broker.coordinators.groups.settings import GroupSettings
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages import streams_group_heartbeat_request as sent
from ottla.protocol.messages import streams_group_topology_description_update_request as pushed
from ottla.protocol.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from tests.support.coordinators.group_cluster import GroupCluster
from tests.support.coordinators.group_handlers import TOPIC_ID, services_of
from tests.support.in_loop import in_loop

LOG = sent.TopicInfo("log", 0, 2, [sent.KeyValue("cleanup.policy", "compact")])
JOIN = sent.StreamsGroupHeartbeatRequest(
    "g",
    "m",
    rebalance_timeout_ms=10_000,
    topology=sent.Topology(0, [sent.Subtopology("0", ["t"], [], [LOG])]),
    active_tasks=[],
    standby_tasks=[],
    warmup_tasks=[],
    process_id="p",
    user_endpoint=sent.Endpoint("host", 80),
    task_offsets=[sent.TaskOffset("0", 1, 42)],
)
STAY = sent.StreamsGroupHeartbeatRequest("g", "m", 2)
DESCRIBE = StreamsGroupDescribeRequest(["g"], include_topology_description=True)


class Broker:
    """The handlers, and a controller that creates topics unless it has a `refusal`."""

    def __init__(self, cluster: GroupCluster) -> None:
        self.cluster = cluster
        self.created: list[NewTopic] = []
        self.audited: list[AuditEntry] = []
        self.refusal: str | None = None
        self.services: Any = services_of(cluster)
        vars(self.services).update(controller=self, topic_creation=AutoTopicCreator(), quotas=None)

    async def create_topics(self, topics: Sequence[NewTopic], **_: object) -> list[TopicResult]:
        await asyncio.sleep(0)
        if self.refusal is None:
            self.created += topics
            for one in topics:
                self.cluster.create_topic(
                    one.name, one.name.encode().ljust(16), one.partition_count
                )
        code = ErrorCode.INVALID_CONFIG if self.refusal else ErrorCode.NONE
        return [TopicResult(one.name, code, self.refusal, TOPIC_ID, 1, 1, {}) for one in topics]

    async def call(self, handler: ModuleType, request: Any, version: int | None = None) -> Any:
        queue: Any = SimpleNamespace(note=self.audited.append)
        spec = Audit(queue).wrap(handler.HANDLER, has_authorizer=False)
        version = spec.max_version if version is None else version
        context = RequestContext(spec.api_key, version, 1, "c", Session("c", "CLIENTS", "::1"))
        try:
            response = spec.handle(self.services, context, request)
        except ProtocolError as error:
            response = spec.fail(request, version, error.code, error.message)
        if inspect.isawaitable(response):
            response = await response
        return type(response).decode(response.encode(version), version)


@asynccontextmanager
async def started(level: int = 26, **settings: Any) -> AsyncIterator[Broker]:
    cluster = GroupCluster(GroupSettings(streams_initial_rebalance_delay_ms=0, **settings))
    cluster.create_offsets_topic()
    cluster.create_topic("t", TOPIC_ID)
    cluster.metadata.state.features["metadata.version"] = level
    async with cluster:
        await cluster.lead()
        yield Broker(cluster)


def push(*successors: str) -> pushed.StreamsGroupTopologyDescriptionUpdateRequest:
    source = pushed.TopologyDescriptionNode("source", 1, ["t"], None, [], list(successors))
    counter = pushed.TopologyDescriptionNode("count", 2, [], "out", ["store"], [])
    description = pushed.TopologyDescription(
        [pushed.TopologyDescriptionSubtopology("0", [source, counter])],
        [pushed.TopologyDescriptionGlobalStore(source, counter)],
    )
    return pushed.StreamsGroupTopologyDescriptionUpdateRequest("g", "m", 0, description)


@pytest.mark.parametrize("version", [0, 1])
@in_loop
async def test_a_member_gets_its_topics_and_tasks_and_is_described(version: int) -> None:
    async with started(streams_rack_aware_assignment_tags=("zone",)) as broker:
        joined = await broker.call(heartbeat, JOIN, version)
        assert [status.status_code for status in joined.status] == [3, 6][: version + 1]
        assert (joined.active_tasks, joined.heartbeat_interval_ms) == ([], 500)
        assert broker.created == [NewTopic("log", 3, 2, None, {"cleanup.policy": "compact"})]
        ready = await broker.call(heartbeat, STAY, version)
        assert (ready.active_tasks[0].partitions, ready.warmup_tasks) == ([0, 1, 2], [])
        [row] = ready.partitions_by_user_endpoint
        assert (row.user_endpoint.host, row.active_partitions[0].topic) == ("host", "t")

        request = StreamsGroupDescribeRequest(["g", "g", "other"], True)
        group, other = (await broker.call(describe, request, version)).groups
        assert other.error_code == ErrorCode.GROUP_ID_NOT_FOUND
        assert (group.group_state, group.authorized_operations) == ("Stable", 3400)
        assert group.topology.subtopologies[0].state_changelog_topics[0].partitions == 3
        [member] = group.members
        assert (member.process_id, member.task_offsets[0].offset) == ("p", 42)
        assert member.assignment.active_tasks[0].partitions == [0, 1, 2]


@in_loop
async def test_the_status_explains_a_failed_creation_and_only_created_topics_are_charged() -> None:
    async with started() as broker:
        charged: list[int] = []
        quotas = broker.services.quotas = SimpleNamespace(
            mutation_throttle_ms=lambda client: 9,
            charge_mutations=lambda client, count: charged.append(count),
        )
        [status] = (await broker.call(heartbeat, JOIN)).status
        assert "controller_mutation_rate" in status.status_detail
        quotas.mutation_throttle_ms = lambda client: 0
        broker.refusal = "too few brokers"
        failed = await broker.call(heartbeat, STAY)
        assert "log was not created: too few brokers" in failed.status[0].status_detail
        assert (failed.heartbeat_interval_ms, sum(charged)) == (5_000, 0)
        broker.refusal = None
        await asyncio.gather(broker.call(heartbeat, STAY), broker.call(heartbeat, STAY))
        assert (len(broker.created), sum(charged)) == (1, 3)
        assert [(one.operation, one.resource_name) for one in broker.audited] == [("CREATE", "log")]


@in_loop
async def test_the_status_explains_that_the_topic_policy_refuses_an_internal_topic() -> None:
    async with started() as broker:
        policy = {"ottla.topic.policy.min.replication.factor": "3"}
        broker.services.metadata.state.configs["broker", ""] = policy
        [status] = (await broker.call(heartbeat, JOIN)).status
        assert "log was not created: a replication factor of 2 is below" in status.status_detail
        assert not broker.created


@in_loop
async def test_the_group_asks_for_the_description_until_it_is_stored() -> None:
    async with started() as broker:
        broker.cluster.create_topic("log", bytes([2] * 16))
        assert (await broker.call(heartbeat, JOIN)).topology_description_required
        assert not (await broker.call(heartbeat, STAY)).topology_description_required
        broker.cluster.clock.advance(30_000)
        assert (await broker.call(heartbeat, STAY)).topology_description_required
        for request, code in (
            (replace(push(), member_id="x"), ErrorCode.UNKNOWN_MEMBER_ID),
            (replace(push(), group_id="x"), ErrorCode.GROUP_ID_NOT_FOUND),
            (replace(push(), topology_epoch=1), ErrorCode.INVALID_REQUEST),
            (push("count"), ErrorCode.NONE),
        ):
            assert (await broker.call(update, request)).error_code == code
        [group] = (await broker.call(describe, DESCRIBE)).groups
        assert group.topology_description_status == describe.DESCRIPTION_AVAILABLE
        assert asdict(group.topology_description) == asdict(push("count").topology_description)
        broker.cluster.clock.advance(30_000)
        assert not (await broker.call(heartbeat, STAY)).topology_description_required


@pytest.mark.parametrize(("count", "length"), [(10_000, 1), (10, 30_000)])
@in_loop
async def test_a_large_description_is_refused_and_not_asked_for_again(
    count: int, length: int
) -> None:
    async with started() as broker:
        await broker.call(heartbeat, JOIN)
        refused = await broker.call(update, push(*["x" * length] * count))
        assert refused.error_code == ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED
        broker.cluster.clock.advance(30_000)
        assert not (await broker.call(heartbeat, STAY)).topology_description_required
        [group] = (await broker.call(describe, DESCRIBE)).groups
        assert group.topology_description_status == describe.DESCRIPTION_NOT_STORED


@pytest.mark.parametrize(
    "fields",
    [
        {"member_id": " "},
        {"member_epoch": 1},
        {"member_epoch": -2, "topology": None},
        {"member_epoch": -3, "topology": None},
        {"topology": None},
        {"rebalance_timeout_ms": -1},
        {"standby_tasks": None},
        {"warmup_tasks": [sent.TaskIds("0", [0])]},
        {"task_offsets": [sent.TaskOffset()] * 10_001},
        {"client_tags": [sent.KeyValue()] * 101},
        {"client_tags": [sent.KeyValue("k" * 20_000, "v" * 20_000)]},
        {"user_endpoint": sent.Endpoint("h" * 256, 1)},
    ],
)
@in_loop
async def test_an_invalid_heartbeat_creates_no_group(fields: dict[str, Any]) -> None:
    async with started() as broker:
        response = await broker.call(heartbeat, replace(JOIN, **fields))
        assert response.error_code == ErrorCode.INVALID_REQUEST
        assert not await broker.cluster.groups.list_groups()


@in_loop
async def test_a_broker_refuses_the_protocol_that_its_setting_lacks() -> None:
    async with started(protocols=("classic", "CONSUMER")) as broker:
        (described,) = (await broker.call(describe, DESCRIBE)).groups
        for response in (await broker.call(heartbeat, JOIN), described):
            assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
        assert not await broker.cluster.groups.list_groups()
