from __future__ import annotations

import asyncio
import errno
from dataclasses import replace

import pytest

from broker.replication.health.disk_headroom import headroom_of
from broker.replication.health.replica_health import disk_problems
from controller.metadata.state import TOPIC, ClusterState
from ottla.core.configs.topic_configs import DELETION_PROTECTION
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, split_alternatives
from storage.config import LogConfig
from storage.directories.headroom import Headroom
from storage.directories.journal import JournalState
from storage.log.log import Log
from storage.log.retention import ArchiveRetentionConstraint
from storage.vfs import FileSystemCapacity, InodeCounts
from tests.support.controller.healing_cluster import HealingCluster
from tests.support.storage.disk import Disk, fill
from tests.unit.controller.topic_deletions import delete

PLAIN = LogConfig(segment_bytes=150_000)
COMPACTED = LogConfig.from_topic_configs({"cleanup.policy": "compact"})
RESERVE = 8 << 20


class Broker:
    """Broker 1 of `brokers`, with one disk."""

    def __init__(self, brokers: int = 1) -> None:
        self.cluster, self.disk = HealingCluster(brokers), Disk()
        self.logs = self.disk.manager
        self.directory = self.logs.directories[0]
        self.space = self.directory.free_space
        self.space.reserve = RESERVE

    def store(self, name: str, batches: int, config: LogConfig = PLAIN, on: int = 1) -> Log:
        """A batch has 0.1 MB. A partition `on` another broker is moving to this one."""
        self.cluster.add(name, [on])
        if on != 1:
            self.cluster.reassign(1, name=name)
        return self.open(name, 0, batches, config)

    def open(self, name: str, index: int, batches: int, config: LogConfig = PLAIN) -> Log:
        log = self.logs.open_log(name, index, self.cluster.partition(name).topic_id, config)
        self.space.retry_now()
        fill(log, batches, 100_000)
        self.space.capacity = FileSystemCapacity(16 << 20)
        log.note_high_watermark(log.log_end_offset)
        return log

    def expect(self, log: Log, size_bytes: int) -> None:
        key = log.topic_id, log.partition
        self.directory.incoming.expect(key, size_bytes=size_bytes, stored_bytes=log.size_bytes)

    def headroom(self) -> Headroom:
        return headroom_of(self.logs, self.directory, self.cluster.state, 1)

    def problems(self) -> list[Problem]:
        return [*disk_problems(self.logs, {}, self.cluster.state, 1)]

    def survey(self) -> None:
        asyncio.run(self.logs.housekeeping.leftovers.survey(self.directory))

    def set_aside(self, name: str, batches: int, ending: str = "-stray") -> str:
        """Create a topic, and set its log aside. Returns the folder."""
        log = self.store(name, batches)
        log.flush()
        path = self.logs.set_log_aside(name, 0, log.topic_id, ending)
        assert path is not None
        return path

    def full(self, lacking_bytes: int, free_inodes: int = 1_000) -> Problem:
        self.space.refused()
        self.space.free = (10 << 20) - lacking_bytes
        self.space.capacity = FileSystemCapacity(16 << 20, InodeCounts(100, free_inodes))
        self.survey()
        (problem,) = self.problems()
        assert problem.kind is ProblemKind.DISK_FULL
        return problem


def plans(problem: Problem) -> list[list[str]]:
    """Return the commands of each alternative after the first one."""
    found = split_alternatives(problem.steps)[1:]
    for step in problem.steps:
        assert step.loses_records == any(word.startswith("delete") for word in step.command)
    return [[" ".join(step.command[1:]) for step in plan] for plan in found]


def test_a_full_disk_names_its_largest_topics_and_deletes_only_enough_old_segments() -> None:
    broker = Broker()
    broker.store("state", 6, COMPACTED)
    broker.store("events", 5)
    problem = broker.full(150_000)
    assert (
        "is full, and its largest topics are state (600.4 kB), events (500.4 kB)" in problem.cause
    )
    assert plans(problem) == [["topic delete-records events --partition 0 --before 2"]]


def test_a_deletion_also_ends_the_warning_if_the_same_partition_can() -> None:
    broker = Broker()
    broker.store("events", 30)
    broker.store("other", 2)
    broker.full(1)
    broker.space.free = RESERVE
    broker.space.capacity = FileSystemCapacity(RESERVE + 25_000_000)
    assert plans(*broker.problems()) == [["topic delete-records events --partition 0 --before 25"]]
    broker.space.capacity = FileSystemCapacity(RESERVE + 99_000_000)
    assert plans(*broker.problems()) == [["topic delete-records events --partition 0 --before 30"]]


def test_no_deletion_is_advised_if_other_files_would_keep_the_disk_full() -> None:
    broker = Broker(2)
    broker.store("events", 2)
    problem = broker.full(300_000)
    assert "6.4 MB are not records of this broker" in problem.cause
    assert plans(problem) == []


@pytest.mark.parametrize(("batches", "helps_to_purge"), [(1, False), (40, True)])
def test_a_deleted_topic_is_blamed_only_for_its_own_size(
    batches: int, helps_to_purge: bool
) -> None:
    broker = Broker()
    folder = broker.set_aside("t", batches)
    broker.logs.vfs.rename(folder, folder.replace("-stray", "-kept"))
    assert not delete(broker.cluster).error_code
    broker.full(300_000)
    broker.survey()
    (problem,) = broker.problems()
    assert ("; 4.0 MB are deleted" if helps_to_purge else " kB are deleted") in problem.cause
    assert "MB are not records of this broker" in problem.cause
    assert ("ottla topic delete --purge" in problem.cause) == helps_to_purge


def test_no_deletion_is_advised_if_the_disk_refuses_writes_although_it_has_space() -> None:
    broker = Broker()
    broker.store("events", 2)
    problem = broker.full(0)
    assert "quota" in problem.remedy
    assert not any(step.command or step.loses_records for step in problem.steps)


@pytest.mark.parametrize("why", ["internal", "protected", "restored", "unarchived", "tiered"])
def test_some_records_are_never_given_up(why: str) -> None:
    broker = Broker()
    name = "__consumer_offsets" if why == "internal" else "t"
    broker.store(name, 9, replace(PLAIN, is_tiered=why == "tiered"))
    if why == "protected":
        broker.cluster.state.configs[TOPIC, name] = {DELETION_PROTECTION: "true"}
    holds = {
        "restored": ArchiveRetentionConstraint(is_suspended=True),
        "unarchived": ArchiveRetentionConstraint(1),
    }
    broker.logs.set_archive_constraint_provider(
        lambda log: (
            holds.get(why, ArchiveRetentionConstraint())
            if log.topic == name
            else ArchiveRetentionConstraint()
        )
    )
    assert plans(broker.full(150_000)) == []
    broker.store("small", 2)
    assert plans(broker.full(150_000)) == [["topic delete-records small --partition 0 --before 2"]]


def test_an_active_segment_counts_only_if_its_uncommitted_rest_is_small() -> None:
    broker = Broker()
    log = broker.store("events", 10, LogConfig())
    log.note_high_watermark(9)
    assert plans(broker.full(150_000)) == [["topic delete-records events --partition 0 --before 9"]]
    log.note_high_watermark(2)
    assert plans(broker.full(150_000)) == [["topic delete events"]]


def test_an_unfinished_copy_is_cancelled_and_never_deleted() -> None:
    broker = Broker(2)
    broker.store("moving", 5, on=2)
    broker.store("events", 2)
    assert plans(broker.full(100_000)) == [["reassign cancel --topic moving --partition 0"]]


def test_a_deletion_cancels_the_moves_that_would_fill_the_disk_again() -> None:
    broker = Broker(2)
    broker.expect(broker.store("moving", 1, on=2), 50_000_000)
    broker.store("events", 5)
    assert plans(broker.full(250_000)) == [
        [
            "reassign cancel --topic moving --partition 0",
            "topic delete-records events --partition 0 --before 2",
        ]
    ]


def test_a_drain_comes_before_a_deletion_and_needs_a_receiver_for_each_replica() -> None:
    broker = Broker(2)
    broker.store("events", 2)
    deletion = ["topic delete-records events --partition 0 --before 1"]
    assert plans(broker.full(100_000)) == [["broker drain 1"], deletion]
    broker.cluster.add("everywhere", [1, 2])
    assert plans(broker.full(100_000)) == [deletion]


def test_topics_that_help_only_together_are_in_one_alternative() -> None:
    broker = Broker()
    for name, batches in ("small", 1), ("large", 3), ("medium", 2):
        broker.store(name, batches)
    assert plans(broker.full(450_000)) == [
        [
            "topic delete-records large --partition 0 --before 3",
            "topic delete-records medium --partition 0 --before 2",
        ]
    ]


def test_many_small_partitions_are_emptied_with_one_command() -> None:
    broker = Broker()
    broker.cluster.add("events", *[[1]] * 8)
    for index in range(8):
        broker.open("events", index, 1)
    assert plans(broker.full(650_000)) == [["topic delete-records events --before end"]]


def test_a_compacted_topic_can_only_be_deleted_whole() -> None:
    broker = Broker()
    broker.store("state", 3, COMPACTED)
    broker.store("events", 1)
    assert plans(broker.full(200_000)) == [["topic delete state"]]


def test_a_tiered_topic_leaves_only_archived_segments_to_the_archive() -> None:
    broker = Broker()
    broker.store("t", 4, replace(PLAIN, is_tiered=True))
    broker.logs.set_archive_constraint_provider(
        lambda _: ArchiveRetentionConstraint(2, tiered_start_offset=0)
    )
    problem = broker.full(150_000)
    assert "not archived" in problem.cause
    assert plans(problem) == [["config set local.retention.ms=1000 --topic t"]]
    assert plans(broker.full(250_000)) == []


def test_without_inodes_the_topic_with_the_most_segments_is_named_and_not_the_largest() -> None:
    broker = Broker()
    broker.store("orders", 40, LogConfig())
    problem = broker.full(0, free_inodes=0)
    assert "its inodes are used up" in problem.cause
    assert plans(problem) == []
    broker.store("ticks", 20)
    broker.cluster.state.configs[TOPIC, "ticks"] = {"segment.ms": "1"}
    problem = broker.full(0, free_inodes=0)
    assert "the most segments are ticks (20), orders (1)" in problem.cause
    assert plans(problem) == [
        [
            "config unset segment.ms --topic ticks",
            "topic delete-records ticks --partition 0 --before 20",
        ]
    ]


def test_segments_whose_indexes_are_saved_need_no_further_inodes() -> None:
    broker = Broker()
    broker.store("ticks", 20).flush()
    assert plans(broker.full(0, free_inodes=0)) == [
        ["topic delete-records ticks --partition 0 --before 9"]
    ]


def test_a_low_disk_is_a_warning_that_offers_no_deletion_and_ends() -> None:
    broker = Broker()
    broker.store("events", 9)
    broker.space.note(RESERVE + 500_000)
    (problem,) = broker.problems()
    assert (problem.kind, problem.is_warning, plans(problem)) == (ProblemKind.DISK_LOW, True, [])
    assert "/data has only 500.0 kB of 16.8 MB free for new records" in problem.cause
    broker.space.note(RESERVE + 900_000)
    assert broker.problems() == []


def broker_that_wants_a_journal(*, disk_bytes: int, free_bytes: int) -> Broker:
    broker = Broker()
    broker.logs.enable_journals()
    assert broker.directory.journal is not None
    broker.directory.journal.request()
    broker.disk.vfs.capacity = disk_bytes
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(broker.disk.vfs, "used_bytes", lambda: disk_bytes - free_bytes)
        broker.disk.keep_house(1_000)
    assert broker.directory.journal.state is JournalState.NO_SPACE
    return broker


def test_a_disk_without_space_for_a_journal_is_a_warning_until_the_journal_exists() -> None:
    broker = broker_that_wants_a_journal(disk_bytes=32 << 20, free_bytes=15_000_000)
    (problem,) = broker.problems()
    assert (problem.kind, problem.is_warning) == (ProblemKind.NO_SPACE_FOR_JOURNAL, True)
    assert "needs 18.9 MB free, and the disk has 15.0 MB" in problem.cause
    assert [(step.action, step.path) for step in problem.steps] == [(Action.ENLARGE_DISK, "/data")]
    broker.disk.keep_house(1_000)
    assert broker.problems() == []
    assert broker.disk.vfs.exists("/data/appends.journal")


def test_a_journal_that_is_refused_in_spite_of_free_space_points_to_a_quota() -> None:
    broker = broker_that_wants_a_journal(disk_bytes=32 << 20, free_bytes=15_000_000)
    broker.space.note(30_000_000)
    (problem,) = broker.problems()
    assert "quota" in problem.remedy


@pytest.mark.parametrize(
    ("free_bytes", "kind"), [(RESERVE + 1, ProblemKind.DISK_LOW), (1, ProblemKind.DISK_FULL)]
)
def test_a_low_or_full_disk_does_not_also_report_its_journal(
    free_bytes: int, kind: ProblemKind
) -> None:
    broker = broker_that_wants_a_journal(disk_bytes=32 << 20, free_bytes=15_000_000)
    broker.space.note(free_bytes)
    assert [problem.kind for problem in broker.problems()] == [kind]


def test_a_disk_that_is_too_small_for_any_journal_is_healthy() -> None:
    broker = broker_that_wants_a_journal(disk_bytes=16 << 20, free_bytes=15_000_000)
    assert broker.problems() == []


def test_a_move_counts_against_the_headroom_until_it_ends() -> None:
    broker = Broker(2)
    log = broker.store("moving", 1, on=2)
    stored_bytes = log.size_bytes
    broker.space.note(RESERVE + 5_000_000)
    for _subscription in range(2):
        broker.expect(log, stored_bytes + 4_900_000)
    headroom = broker.headroom()
    assert (headroom.left_bytes, headroom.incoming_bytes_total) == (100_000, 4_900_000)
    (problem,) = broker.problems()
    assert "after 4.9 MB that it still has to copy" in problem.cause
    assert plans(problem) == [["reassign cancel --topic moving --partition 0"]]
    broker.cluster.reassign(name="moving")
    assert broker.headroom().left_bytes == 5_000_000


def test_a_failed_directory_names_its_error() -> None:
    disk = Disk()
    disk.manager.directories[0].fail(OSError(errno.EIO, "Input/output error"))
    (problem,) = disk_problems(disk.manager, {}, ClusterState(), 1)
    assert problem.kind is ProblemKind.LOG_DIRECTORY_OFFLINE
    assert problem.cause == "log directory /data is offline: [Errno 5] Input/output error"


def removals(problem: Problem) -> list[str]:
    return [step.path for step in problem.steps if step.action == Action.DELETE_FILES]


def test_a_redundant_stray_folder_is_deleted_instead_of_live_records() -> None:
    broker = Broker()
    stray = broker.set_aside("events", 40)
    broker.open("events", 0, 41)
    problem = broker.full(1_000_000)
    assert f"4.0 MB are folders that the broker has set aside, such as {stray}" in problem.cause
    assert removals(problem) == [stray]
    assert not any(step.loses_records for step in problem.steps)
    broker.disk.vfs.rmtree(stray)
    assert "set aside" not in broker.full(1_000_000).cause


def test_a_redundant_folder_that_is_too_small_shortens_the_deletion() -> None:
    broker = Broker()
    stray = broker.set_aside("events", 2)
    broker.open("events", 0, 9)
    problem = broker.full(450_000)
    assert removals(problem) == [stray]
    assert plans(problem) == [["", "topic delete-records events --partition 0 --before 3"]]


@pytest.mark.parametrize(
    "why", ["no log", "shorter", "other records", "later start", "uncommitted", "diverged"]
)
def test_a_folder_that_may_be_the_only_copy_is_named_and_never_deleted(why: str) -> None:
    broker = Broker()
    folder = broker.set_aside("events", 3, "-diverged" if why == "diverged" else "-stray")
    if why != "no log":
        log = broker.open("events", 0, 2)
        if why != "shorter":
            fill(log, 2, 100_000, leader_epoch=int(why == "other records"))
            log.note_high_watermark(2 if why == "uncommitted" else 4)
        if why == "later start":
            log.advance_log_start(1)
    problem = broker.full(100_000)
    assert f"{folder}, which may be the only copy" in problem.cause
    assert removals(problem) == []


def test_each_deletion_says_how_much_it_gives_up() -> None:
    broker = Broker()
    broker.store("events", 5)
    part, whole = broker.full(150_000).remedy, broker.full(450_000).remedy
    assert "the oldest 2 of about 5 records of the partition (200.1 kB)" in part
    assert "all records of the partition (about 5, 500.4 kB)" in whole
    broker.store("state", 9, COMPACTED)
    assert "a whole topic with all its records (900.7 kB)" in broker.full(800_000).remedy


def test_emptying_a_topic_says_that_other_disks_lose_records_too() -> None:
    broker = Broker()
    broker.cluster.add("events", *[[1]] * 9)
    for index in range(8):
        broker.open("events", index, 1)
    assert (
        "all records of the topic (about 8, 800.6 kB on this disk, which has only 8 of its 9 "
        in broker.full(650_000).remedy
    )


@pytest.mark.parametrize("is_surveyed", [False, True])
def test_space_that_is_about_to_be_freed_is_not_blamed_on_other_files(is_surveyed: bool) -> None:
    broker = Broker()
    log = broker.store("events", 60)
    broker.full(1_000_000)
    log.advance_log_start(40)
    broker.logs.housekeeping.ageing.delete_expired_segments(log, 0)
    if is_surveyed:
        broker.survey()
    (problem,) = broker.problems()
    assert "4.0 MB are deleted, and not yet freed" in problem.cause
    assert "not records of this broker" not in problem.cause
    assert (problem.steps[0].action, plans(problem)) == (Action.WAIT, [[""]])


def test_only_the_moves_to_this_disk_are_cancelled() -> None:
    broker = Broker(3)
    broker.cluster.add("moving", [2], [2], [2])
    for index, target in enumerate([1, 3, 1]):
        broker.cluster.reassign(target, name="moving", index=index)
    for index in 0, 2:
        broker.open("moving", index, 1)
    cancel, _drain = plans(broker.full(150_000))
    assert cancel == ["reassign cancel --topic moving --partition 0 --partition 2"]
