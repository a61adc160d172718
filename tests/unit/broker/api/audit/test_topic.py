from __future__ import annotations

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.audit import topic as module
from broker.api.audit.topic import AUDIT_TOPIC_CONFIGS, BATCH_BYTES_MAX, AuditTopic
from broker.control.requests import NewPartitions, NewTopic, TopicResult
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.record.batch import iter_records, read_header
from tests.support.in_loop import turns
from tests.support.virtual_time import on_virtual_time


class Partition:
    """A partition that this broker leads."""

    leader_epoch = 3

    def __init__(self) -> None:
        self.is_leader = True
        self.values: list[bytes] = []
        self.committed: asyncio.Future[None] | None = None
        """Until it is done, nothing is committed."""

    def append(self, batch: memoryview, *, acks: int) -> Any:
        assert acks == -1
        records = iter_records(batch, 0, read_header(batch))
        self.values += [bytes(record.value or b"") for record in records]
        return SimpleNamespace(last_offset=len(self.values) - 1, leader_epoch=3)

    def wait_committed(self, next_offset: int, leader_epoch: int) -> asyncio.Future[None]:
        assert (next_offset, leader_epoch) == (len(self.values), 3)
        if self.committed is not None:
            return self.committed
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        done.set_result(None)
        return done


class Cluster:
    """Brokers 1 to 3, of which this is broker 2. Its controller applies each change at once."""

    def __init__(self, *replicas: Sequence[int], name: str = "audit") -> None:
        self.name = name
        self.layout = [tuple(one) for one in replicas]
        self.brokers = {i: SimpleNamespace(broker_id=i, fenced=False) for i in (1, 2, 3)}
        self.leads: dict[int, Partition] = {}
        self.calls: list[NewTopic | NewPartitions] = []
        self.code = ErrorCode.NONE
        self.leader_id: int | None = None
        self.features: dict[str, int] = {}
        self.configs: dict[tuple[str, str], dict[str, str]] = {}
        self.elect()
        self.topic = AuditTopic(
            name,
            lambda: 2,
            2,
            cast(Any, self),
            cast(Any, self),
            cast(Any, self),
            ManualClock(),
            cast(Any, None),
        )

    def elect(self) -> None:
        for index, replicas in enumerate(self.layout):
            if replicas[0] == 2:
                self.leads.setdefault(index, Partition())

    @property
    def state(self) -> Any:
        return self

    def topic_named(self, name: str) -> Any:
        assert name == self.name
        partitions = [
            SimpleNamespace(index=i, replicas=r, target_replicas=r, leader_id=self.leader_id)
            for i, r in enumerate(self.layout)
        ]
        return SimpleNamespace(partitions=partitions) if partitions else None

    def maybe_partition(self, name: str, index: int) -> Partition | None:
        return self.leads.get(index)

    async def create_topics(self, topics: Sequence[NewTopic], *, timeout_ms: int) -> Any:
        (new,) = topics
        return self._add(new, [*(new.assignments or {0: (2, 1)}).values()])

    async def create_partitions(self, topics: Sequence[NewPartitions], *, timeout_ms: int) -> Any:
        (new,) = topics
        return self._add(new, new.assignments or ())

    def _add(self, new: NewTopic | NewPartitions, added: Sequence[Sequence[int]]) -> Any:
        self.calls.append(new)
        if not self.code:
            self.layout += [tuple(one) for one in added]
            self.elect()
        return [TopicResult("audit", self.code, None, b"", 1, 1, {})]


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "_POLL_SECONDS", 0.001)
    monkeypatch.setattr(module, "LEADER_WAIT_SECONDS", 0.02)


@on_virtual_time
async def test_the_first_broker_creates_the_topic_and_leads_it() -> None:
    cluster = Cluster()
    assert await cluster.topic.write([b"a\n", b"b\n"]) == 2
    assert cluster.calls == [
        NewTopic("audit", assignments={0: [2, 3]}, configs=AUDIT_TOPIC_CONFIGS)
    ]
    assert cluster.leads[0].values == [b"a", b"b"]
    await cluster.topic.write([b"c\n"])
    assert len(cluster.calls) == 1


@on_virtual_time
async def test_entries_go_to_the_broker_that_leads_in_the_place_of_this_one() -> None:
    sender, leader = Cluster((2, 3)), Cluster((2, 3))
    sender.leads.clear()
    sender.leader_id = 3

    async def call(broker_id: int, request: bytes) -> bytes:
        assert broker_id == 3
        return await leader.topic.serve(request)

    sender.topic._links = cast(Any, SimpleNamespace(call=call))
    assert await sender.topic.write([b"a\n"]) == 1
    assert leader.leads[0].values == [b"a"]


@on_virtual_time
async def test_each_further_broker_adds_a_partition_with_as_many_replicas() -> None:
    cluster = Cluster((1, 2, 3))
    await cluster.topic.write([b"a\n"])
    assert cluster.calls == [NewPartitions("audit", 2, [[2, 3, 1]])]
    assert cluster.leads[1].values == [b"a"]


@on_virtual_time
async def test_brokers_that_begin_at_the_same_moment_try_again() -> None:
    cluster = Cluster()
    cluster.code = ErrorCode.TOPIC_ALREADY_EXISTS
    writing = asyncio.create_task(cluster.topic.write([b"a\n"]))
    await turns(3)
    cluster.layout, cluster.code = [(1, 2)], ErrorCode.NONE
    assert await writing == 1
    assert cluster.layout == [(1, 2), (2, 3)]


@on_virtual_time
async def test_a_broker_that_has_restarted_waits_for_its_partition() -> None:
    cluster = Cluster((2, 1))
    cluster.leads[0].is_leader = False
    with pytest.raises(ProtocolError, match="leads no partition"):
        await cluster.topic.write([b"a\n"])
    writing = asyncio.create_task(cluster.topic.write([b"a\n"]))
    await turns(3)
    cluster.leads[0].is_leader = True
    assert await writing == 1
    assert cluster.calls == []


@on_virtual_time
async def test_lines_count_as_written_once_they_are_committed() -> None:
    cluster = Cluster((2, 1))
    committed = cluster.leads[0].committed = asyncio.get_running_loop().create_future()
    writing = asyncio.create_task(cluster.topic.write([b"a\n"]))
    await turns()
    assert not writing.done()
    committed.set_exception(ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER))
    with pytest.raises(ProtocolError):
        await writing


@on_virtual_time
async def test_a_batch_has_a_bound() -> None:
    cluster = Cluster((2, 1))
    line = b"x" * 60_000 + b"\n"
    assert await cluster.topic.write([line] * 100) == BATCH_BYTES_MAX // len(line)


@on_virtual_time
async def test_too_few_brokers_and_a_refusal_are_errors() -> None:
    cluster = Cluster()
    del cluster.brokers[1], cluster.brokers[3]
    with pytest.raises(ProtocolError, match="needs 2 brokers, but 1 are registered"):
        await cluster.topic.write([b"a\n"])
    cluster = Cluster()
    cluster.code = ErrorCode.POLICY_VIOLATION
    with pytest.raises(ProtocolError, match="POLICY_VIOLATION"):
        await cluster.topic.write([b"a\n"])


@on_virtual_time
async def test_a_broker_that_is_down_gets_a_replica_only_if_the_others_are_too_few() -> None:
    for down, replicas in (([3], (2, 1)), ([1, 3], (2, 3))):
        cluster = Cluster()
        for broker_id in down:
            cluster.brokers[broker_id].fenced = True
        await cluster.topic.write([b"entry"])
        assert cluster.layout[-1] == replicas


@on_virtual_time
async def test_a_drained_broker_gets_no_new_replica() -> None:
    cluster = Cluster([1, 3])
    cluster.leader_id, cluster.features = 1, {"metadata.version": 28}
    cluster.configs = {("broker", "2"): {"ottla.broker.drained": "true"}}
    assert (await cluster.topic._wait_for_led_partition(), cluster.calls) == (1, [])
    cluster.configs = {("broker", "3"): {"ottla.broker.drained": "true"}}
    await cluster.topic.write([b"entry"])
    assert cluster.layout[-1] == (2, 1)


@on_virtual_time
async def test_the_default_topic_has_one_small_partition_that_the_controller_places() -> None:
    cluster = Cluster(name=AUDIT_TOPIC)
    await cluster.topic.write([b"entry"])
    (new,) = cluster.calls
    assert isinstance(new, NewTopic)
    assert (new.partition_count, new.replication_factor, new.assignments) == (1, 2, None)
    sizes = [int(new.configs[name] or 0) for name in ("retention.bytes", "segment.bytes")]
    assert sum(sizes) == 72 * 1024**2


@on_virtual_time
async def test_a_further_broker_adds_no_partition_to_the_default_topic() -> None:
    cluster = Cluster([1, 3], name=AUDIT_TOPIC)
    cluster.leader_id = 1
    assert (await cluster.topic._wait_for_led_partition(), cluster.calls) == (1, [])
