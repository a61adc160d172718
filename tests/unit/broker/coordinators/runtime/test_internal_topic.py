from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from broker.control.errors import ClientLeft
from broker.control.requests import NewTopic, TopicResult
from broker.coordinators.runtime.internal_topic import InternalTopic
from controller.metadata.state import BROKER, TopicMetadata
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import ProblemKind
from tests.support.controller.healing_cluster import HealingCluster
from tests.support.in_loop import in_loop

NAME = "__consumer_offsets"


class Cluster:
    """Metadata and controller in one."""

    def __init__(self, brokers: int) -> None:
        self.brokers = {n: SimpleNamespace(fenced=False) for n in range(brokers)}
        self.topics: dict[str, TopicMetadata] = {}
        self.calls: list[NewTopic] = []
        self.code = ErrorCode.NONE
        self.gate: asyncio.Event | None = None
        self.before_response: Callable[[], None] = lambda: None

    @property
    def state(self) -> Any:
        return self

    def topic_named(self, name: str) -> TopicMetadata | None:
        return self.topics.get(name)

    async def create_topics(
        self, topics: Sequence[NewTopic], *, validate_only: bool, timeout_ms: int
    ) -> list[TopicResult]:
        assert not validate_only
        self.calls += topics
        if self.gate is not None:
            await self.gate.wait()
        if self.code is ErrorCode.REQUEST_TIMED_OUT:
            raise ProtocolError(self.code, "no controller")
        if self.code in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            self.topics[NAME] = TopicMetadata(NAME, bytes(16), (), True)
        return [TopicResult(NAME, self.code, "why", bytes(16), 50, 3, {})]


def topic_of(cluster: Cluster, replication_factor: int = 3) -> InternalTopic:
    return InternalTopic(NAME, 50, replication_factor, cluster, cluster)


@in_loop
async def test_created_once_and_compacted() -> None:
    cluster = Cluster(brokers=3)
    topic = topic_of(cluster)
    assert topic.metadata is None
    assert (await topic.ensure()).name == NAME
    assert (await topic.ensure()).name == NAME
    [made] = cluster.calls
    assert (made.partition_count, made.replication_factor) == (50, 3)
    assert made.configs["cleanup.policy"] == "compact"
    assert "min.insync.replicas" not in made.configs  # so the cluster's holds


@in_loop
async def test_many_who_ask_share_one_creation() -> None:
    cluster = Cluster(brokers=3)
    cluster.gate = asyncio.Event()
    topic = topic_of(cluster)
    tasks = [asyncio.create_task(topic.ensure()) for _ in range(5)]
    await asyncio.sleep(0)
    cluster.gate.set()
    await asyncio.gather(*tasks)
    assert len(cluster.calls) == 1


@in_loop
async def test_a_broker_that_is_down_counts_for_the_replicas() -> None:
    cluster = Cluster(brokers=3)
    cluster.brokers[0].fenced = True
    await topic_of(cluster).ensure()
    assert [made.replication_factor for made in cluster.calls] == [3]


@in_loop
async def test_a_cluster_that_is_starting_never_creates_it_with_fewer_replicas() -> None:
    cluster = Cluster(brokers=2)
    with pytest.raises(ProtocolError, match="needs 3 brokers, but 2 are registered") as raised:
        await topic_of(cluster).ensure()
    assert raised.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert cluster.calls == []


@pytest.mark.parametrize(
    ("code", "text"),
    [(ErrorCode.REQUEST_TIMED_OUT, "no controller"), (ErrorCode.POLICY_VIOLATION, "why")],
)
@in_loop
async def test_a_failure_is_told_and_tried_again(code: ErrorCode, text: str) -> None:
    cluster = Cluster(brokers=3)
    cluster.code = code
    topic = topic_of(cluster)
    with pytest.raises(ProtocolError, match=text) as raised:
        await topic.ensure()
    assert raised.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE
    cluster.code = ErrorCode.NONE
    await topic.ensure()


@in_loop
async def test_another_broker_was_faster() -> None:
    cluster = Cluster(brokers=3)
    cluster.code = ErrorCode.TOPIC_ALREADY_EXISTS
    assert (await topic_of(cluster).ensure()).name == NAME


@pytest.mark.parametrize(
    ("brokers", "code", "remedy"),
    [
        (1, ErrorCode.NONE, "start more, or set offsets.topic.replication.factor"),
        (3, ErrorCode.REQUEST_TIMED_OUT, "no controller; run 'ottla doctor'"),
        (3, ErrorCode.POLICY_VIOLATION, "why; run 'ottla doctor'"),
    ],
)
@in_loop
async def test_a_failure_is_logged_once_in_an_interval(brokers, code, remedy, caplog) -> None:
    cluster = Cluster(brokers)
    cluster.code = code
    topic = topic_of(cluster)
    for _ in range(3):
        with pytest.raises(ProtocolError):
            await topic.ensure()
    assert caplog.text.count(remedy) == 1


@pytest.mark.parametrize(("brokers", "warns"), [(1, False), (2, True)])
@in_loop
async def test_one_replica_among_several_brokers_is_logged(brokers, warns, caplog) -> None:
    await topic_of(Cluster(brokers), replication_factor=1).ensure()
    assert ("has one replica" in caplog.text) is warns


@in_loop
async def test_too_few_brokers_are_a_problem_from_the_first_request_until_more_register() -> None:
    cluster = Cluster(brokers=1)
    topic = topic_of(cluster)
    assert not [*topic.problems()]
    with pytest.raises(ProtocolError):
        await topic.ensure()
    [problem] = topic.problems()
    assert problem.kind is ProblemKind.INTERNAL_TOPIC_MISSING
    assert problem.is_warning
    assert NAME in problem.cause
    assert "offsets.topic.replication.factor=1" in problem.remedy
    cluster.brokers = Cluster(brokers=3).brokers
    assert not [*topic.problems()]


@in_loop
async def test_a_refusal_of_the_controller_is_a_problem_until_the_topic_exists() -> None:
    cluster = Cluster(brokers=3)
    cluster.code = ErrorCode.POLICY_VIOLATION
    topic = topic_of(cluster)
    with pytest.raises(ProtocolError):
        await topic.ensure()
    [problem] = topic.problems()
    assert problem.cause.endswith(": why")
    cluster.topics[NAME] = TopicMetadata(NAME, bytes(16), (), True)
    assert not [*topic.problems()]


@in_loop
async def test_a_failure_of_the_controller_expires_if_no_client_retries(monkeypatch) -> None:
    monkeypatch.setattr("broker.coordinators.runtime.internal_topic.FAILURE_REPORTED_MS", 0)
    cluster = Cluster(brokers=3)
    cluster.code = ErrorCode.REQUEST_TIMED_OUT
    topic = topic_of(cluster)
    with pytest.raises(ProtocolError):
        await topic.ensure()
    assert not [*topic.problems()]


@in_loop
async def test_a_client_that_has_left_causes_no_warning_and_no_problem(caplog) -> None:
    cluster = Cluster(brokers=3)
    cluster.create_topics = AsyncMock(side_effect=ClientLeft(ErrorCode.REQUEST_TIMED_OUT))
    topic = topic_of(cluster)
    with pytest.raises(ProtocolError, match="COORDINATOR_NOT_AVAILABLE"):
        await topic.ensure()
    assert not caplog.text
    assert not [*topic.problems()]


@in_loop
async def test_a_cordon_is_a_problem_only_while_it_lasts() -> None:
    cluster = HealingCluster(3, heals=False)
    cluster.state.configs[BROKER, "3"] = {"cordoned.log.dirs": "*"}
    code = ErrorCode.INVALID_REPLICATION_FACTOR
    refusal = TopicResult(NAME, code, "cordoned.log.dirs names all", bytes(16), 50, 3, {})
    controller = AsyncMock(create_topics=AsyncMock(return_value=[refusal]))
    topic = InternalTopic(NAME, 50, 3, cluster, controller)
    with pytest.raises(ProtocolError):
        await topic.ensure()
    [problem] = topic.problems()
    assert "'ottla config unset cordoned.log.dirs --broker 3'" in problem.remedy
    assert "quorum" not in problem.remedy
    del cluster.state.configs[BROKER, "3"]
    assert not [*topic.problems()]
