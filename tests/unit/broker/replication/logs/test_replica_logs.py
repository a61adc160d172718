from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from broker.control.requests import ReplicaState
from broker.replication.health.replica_health import disk_problems
from broker.replication.logs.log_state import UnusableLogState
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs
from controller.metadata.state import ClusterState, PartitionMetadata, TopicMetadata
from ottla.core.clock import ManualClock
from ottla.core.health.problems import ProblemKind
from storage.checkpoints.cache import MemoryStore
from storage.config import LogConfig
from storage.log.log import Log
from storage.manifest.trust import LogTrust
from tests.support.broker.partitions import TOPIC_ID, make_logs, settled
from tests.support.storage.disk import fill
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import async_wait_until

KEY = (TOPIC_ID, 0)
INTERNAL_ID = b"internal topic 1"


class FakeReplicaHost:
    """Broker 1, its disks, and what its manager would know."""

    def __init__(self, *paths: str) -> None:
        self.vfs = MemoryVfs()
        self.store = MemoryStore()
        self.clock = ManualClock()
        self.paths = paths or ("/logs",)
        self.info: PartitionMetadata | None = PartitionMetadata(
            TOPIC_ID, 0, (1, 2), (1, 2), 1, 3, 7
        )
        self.taken: list[Log | None] = []
        self.order: list[tuple[str, int]] = []
        self.let: list[PartitionKey] = []
        self.idle = 0
        self.start()

    def start(self) -> None:
        self.logs = make_logs(1, self.vfs, self.clock, paths=self.paths, store=self.store)
        self.replicas = ReplicaLogs(1, self.logs, self, self.on_idle, self.drop_log)

    def on_idle(self) -> None:
        self.idle += 1

    # ReplicaHost

    def assigned_topic(self, key: PartitionKey) -> TopicMetadata | None:
        if self.info is None:
            return None
        internal = key[0] == INTERNAL_ID
        name = "__consumer_offsets" if internal else "t"
        return TopicMetadata(name, key[0], (self.info,) * (key[1] + 1), internal)

    def allows_unclean_election(self, topic: TopicMetadata) -> bool:
        return False

    def must_be_seeded(self, topic: TopicMetadata) -> bool:
        return False

    def log_config(self, topic: TopicMetadata) -> LogConfig:
        return LogConfig()

    def add_replica(self, topic: TopicMetadata, index: int, log: Log | None) -> None:
        self.taken.append(log)
        self.order.append((topic.name, index))

    def drop_log(self, key: PartitionKey) -> None:
        self.logs.delete_log(*key)

    def drop_replica(self, key: PartitionKey) -> None:
        self.let.append(key)

    # What happens

    def tell(self, *, leader_id: int | None, offline: bool = True) -> None:
        """Metadata of the partition."""
        assert self.info is not None
        self.info = replace(
            self.info,
            leader_id=leader_id,
            partition_epoch=self.info.partition_epoch + 1,
            offline_replicas=(1,) if offline else (),
        )
        self.replicas.on_metadata("t", self.info)

    def damage(self) -> None:
        """A synced log whose segment was removed while the process was away."""
        log = self.logs.open_log("t", 0, TOPIC_ID, LogConfig())
        fill(log, 3)
        log.flush()
        log.checkpointer.note()
        self.logs.checkpoints.commit()
        self.vfs.process_crash()
        self.start()
        self.vfs.unlink(f"/logs/t-0/{0:020}.log")

    def asides(self) -> list[str]:
        return [name for name in self.vfs.listdir("/logs") if name.endswith("-damaged")]


def play(host: FakeReplicaHost, story: Callable[[], Awaitable[None]]) -> None:
    async def run() -> None:
        task = asyncio.create_task(host.replicas.run())
        try:
            await story()
        finally:
            task.cancel()
            await asyncio.wait([task])

    asyncio.run(run())


async def wait_idle(host: FakeReplicaHost, count: int) -> None:
    """Until the queue was emptied `count` times."""
    await async_wait_until(lambda: host.idle >= count)


def test_logs_of_internal_topics_are_opened_before_others() -> None:
    host = FakeReplicaHost()

    async def story() -> None:
        for index in range(5):
            host.replicas.queue((TOPIC_ID, index))
        for index in range(2):
            host.replicas.queue((INTERNAL_ID, index))
        assert host.replicas.waiting
        await wait_idle(host, 1)
        offsets = [("__consumer_offsets", index) for index in range(2)]
        assert host.order == [*offsets, *(("t", index) for index in range(5))]
        assert not host.replicas.waiting

    play(host, story)


def test_what_is_queued_is_opened_and_taken_up() -> None:
    host = FakeReplicaHost()

    async def story() -> None:
        host.replicas.queue(KEY)
        assert host.replicas.waiting
        await wait_idle(host, 1)
        assert not host.replicas.waiting
        assert [log is not None for log in host.taken] == [True]
        assert host.replicas.failed == {}

    play(host, story)


def test_what_is_taken_away_meanwhile_is_deleted() -> None:
    host = FakeReplicaHost()
    opening = host.logs.open_log

    def open_log(*args: object, **options: object) -> Log:
        host.info = None
        return opening(*args, **options)  # type: ignore[arg-type]

    host.logs.open_log = open_log  # type: ignore[method-assign]

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.taken == []
        assert host.logs.get_log(*KEY) is None

    play(host, story)


def test_a_damaged_replica_is_made_again_once_another_leads(
    caplog: pytest.LogCaptureFixture,
) -> None:
    host = FakeReplicaHost()
    host.damage()

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.replicas.failed == {KEY: ReplicaState.DAMAGED}
        assert host.taken == [None]
        host.tell(leader_id=2, offline=False)  # the controller does not know yet
        await settled()
        assert not host.replicas.waiting
        host.tell(leader_id=2)
        await wait_idle(host, 2)
        assert host.replicas.failed == {}
        log = host.taken[-1]
        assert log is not None
        assert log.log_end_offset == 0
        assert host.let == [KEY, KEY]
        (kept,) = host.asides()
        assert f"renamed to /logs/{kept}" in caplog.text

    play(host, story)


@pytest.mark.parametrize("leader_id", [2, None])
@pytest.mark.parametrize("trust", [*LogTrust][1:])
def test_a_log_that_is_not_sound_leaves_the_isr_once_and_keeps_its_records(
    trust: LogTrust, leader_id: int | None
) -> None:
    host = FakeReplicaHost()
    log = host.logs.open_log("t", 0, TOPIC_ID, LogConfig())
    log.facts.trust = trust

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.replicas.failed == {KEY: ReplicaState.DAMAGED}
        host.tell(leader_id=leader_id)
        await wait_idle(host, 2)
        assert (host.taken, host.replicas.failed, host.asides()) == ([None, log], {}, [])
        assert log.facts.trust is trust

    play(host, story)


@pytest.mark.parametrize("is_in_sync", [False, True])
def test_a_missing_folder_is_no_damage_for_a_replica_that_is_joining(is_in_sync: bool) -> None:
    host = FakeReplicaHost()
    host.damage()
    host.vfs.rmtree("/logs/t-0")
    isr = (1, 2) if is_in_sync else (2,)
    host.info = PartitionMetadata(TOPIC_ID, 0, (1, 2), isr, 2, 3, 7, adding_replicas=(1,))

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.replicas.failed == ({KEY: ReplicaState.DAMAGED} if is_in_sync else {})

    play(host, story)


def test_the_only_replica_uses_a_log_that_is_not_sound() -> None:
    host = FakeReplicaHost()
    host.info = PartitionMetadata(TOPIC_ID, 0, (1,), (1,), 1, 3, 7)
    log = host.logs.open_log("t", 0, TOPIC_ID, LogConfig())
    log.facts.trust = LogTrust.UNPROVEN

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert (host.taken, host.replicas.failed) == ([log], {})

    play(host, story)


def test_a_replica_that_is_already_listed_as_offline_waits_for_no_further_metadata() -> None:
    host = FakeReplicaHost()
    log = host.logs.open_log("t", 0, TOPIC_ID, LogConfig())
    log.facts.trust = LogTrust.UNPROVEN
    host.tell(leader_id=2)

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.taken == [None, log]
        host.replicas.note_damaged(KEY, UnusableLogState.DAMAGED)
        await wait_idle(host, 2)
        assert (len(host.asides()), host.replicas.failed) == (1, {})

    play(host, story)


def test_an_unproven_log_is_not_set_aside_while_it_could_be_elected() -> None:
    host = FakeReplicaHost()
    log = host.logs.open_log("t", 0, TOPIC_ID, LogConfig())
    log.facts.trust = LogTrust.UNPROVEN

    async def story() -> None:
        host.tell(leader_id=2, offline=False)
        host.replicas.note_damaged(KEY, UnusableLogState.DAMAGED)
        assert not host.replicas.waiting
        host.tell(leader_id=None)
        await wait_idle(host, 1)
        assert (host.taken, host.replicas.failed, host.asides()) == ([log], {}, [])

    play(host, story)


def test_an_operator_can_elect_a_replica_whose_log_cannot_be_opened() -> None:
    host = FakeReplicaHost()
    host.damage()

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        host.tell(leader_id=1, offline=False)  # the controller does not know yet
        assert not host.replicas.waiting
        host.tell(leader_id=None)
        (problem,) = host.replicas.problems(ClusterState())
        assert problem.kind is ProblemKind.LOG_DAMAGED
        assert [step.loses_records for step in problem.steps] == [False] * 3 + [True] * 2
        assert problem.remedy.endswith("'ottla leader elect --unclean --topic t --partition 0'")
        host.tell(leader_id=1, offline=False)
        await wait_idle(host, 2)
        assert (len(host.asides()), host.replicas.failed) == (1, {})

    play(host, story)


def test_while_nobody_leads_nothing_is_touched(caplog: pytest.LogCaptureFixture) -> None:
    host = FakeReplicaHost()
    host.damage()

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        for _ in range(3):
            host.tell(leader_id=None)
        await settled()
        assert not host.replicas.waiting
        assert host.replicas.failed == {KEY: ReplicaState.DAMAGED}
        assert host.asides() == []
        assert caplog.text.count("no live replica has all of it") == 1
        host.tell(leader_id=2)
        await wait_idle(host, 2)
        assert len(host.asides()) == 1

    play(host, story)


def test_a_leader_that_is_gone_again_when_the_turn_comes_saves_the_folder() -> None:
    host = FakeReplicaHost()
    host.damage()

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        host.tell(leader_id=2)
        host.tell(leader_id=None)
        await wait_idle(host, 2)
        assert host.asides() == []
        assert host.replicas.failed == {KEY: ReplicaState.DAMAGED}

    play(host, story)


def test_a_folder_that_cannot_be_renamed_stays_damaged() -> None:
    host = FakeReplicaHost()
    host.damage()

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        host.vfs.fail("rename", errno.EACCES)
        host.tell(leader_id=2)
        await wait_idle(host, 2)
        assert host.replicas.failed == {KEY: ReplicaState.DAMAGED}
        host.tell(leader_id=2)
        await wait_idle(host, 3)
        assert host.replicas.failed == {}

    play(host, story)


def test_what_had_no_room_is_tried_again() -> None:
    host = FakeReplicaHost()
    host.vfs.capacity = host.vfs.used_bytes() + 20

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.replicas.failed == {KEY: ReplicaState.FULL}
        host.vfs.capacity = None
        host.replicas.retry_resource_starved_opens()
        await wait_idle(host, 2)
        assert host.replicas.failed == {}
        assert [log is not None for log in host.taken] == [False, True]

    play(host, story)


def test_a_replica_that_may_be_in_a_failed_directory_is_not_made_anew() -> None:
    host = FakeReplicaHost("/logs", "/more")
    host.logs.directories[0].fail(OSError(errno.EIO, "broken"))
    topic = host.assigned_topic(KEY)
    assert topic is not None
    replicas = host.replicas
    assert replicas._record_open_result(topic, 0, replicas._make_opener(topic, 0)()) is None
    assert host.replicas.failed == {KEY: ReplicaState.OFFLINE}
    host.replicas.retry_resource_starved_opens()
    assert not host.replicas.waiting
    new = TopicMetadata("t", TOPIC_ID, (replace(topic.partitions[0], partition_epoch=0),), False)
    assert replicas._record_open_result(new, 0, replicas._make_opener(new, 0)()) is not None


def test_who_is_made_anew_may_be_although_a_directory_is_offline(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.CRITICAL)
    host = FakeReplicaHost("/logs", "/more")
    host.damage()
    host.logs.directories[1].fail(OSError(errno.EIO, "broken"))

    async def story() -> None:
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        host.tell(leader_id=2)
        await wait_idle(host, 2)
        assert host.replicas.failed == {}

    play(host, story)


def test_what_is_forgotten_is_told_no_more() -> None:
    host = FakeReplicaHost()
    host.replicas.note_damaged(KEY, UnusableLogState.UNREADABLE)
    host.replicas.forget(KEY)
    host.tell(leader_id=2)
    assert host.replicas.failed == {}
    assert not host.replicas.waiting


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENFILE, errno.ENOMEM, None])
def test_a_log_without_a_descriptor_has_lost_nothing_and_is_retried(code: int | None) -> None:
    """Without a `code`, the limit on open logs is reached."""
    host = FakeReplicaHost()

    async def story() -> None:
        if code is None:
            host.vfs.files_limit = 1
        else:
            host.vfs.fail("open", code, times=1_000)
        host.replicas.queue(KEY)
        await wait_idle(host, 1)
        assert host.replicas.failed == {KEY: ReplicaState.FULL}
        (problem,) = disk_problems(host.logs, host.replicas.without_descriptors, ClusterState(), 1)
        assert problem.kind is ProblemKind.OUT_OF_DESCRIPTORS

        host.vfs.heal()
        host.vfs.files_limit = 1_000
        host.replicas.retry_resource_starved_opens()
        await wait_idle(host, 2)
        assert host.taken[-1] is not None
        assert host.replicas.failed == host.replicas.without_descriptors == {}

    play(host, story)


def test_the_damaged_log_of_an_unmatched_replica_counts_as_diverged() -> None:
    host = FakeReplicaHost()
    host.damage()

    async def story() -> None:
        host.replicas.note_damaged(KEY, UnusableLogState.DAMAGED)
        host.info = replace(host.info, unmatched_replicas=(1,))
        host.tell(leader_id=2)
        await async_wait_until(lambda: host.taken)
        assert [len(names) for names in host.logs.diverged.by_directory().values()] == [1]

    play(host, story)
