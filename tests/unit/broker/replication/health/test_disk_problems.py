from __future__ import annotations

import errno

from broker.replication.health.replica_health import disk_problems
from ottla.core.health.problems import ProblemKind
from storage.config import LogConfig
from storage.log.retention import Hold
from tests.support.storage.disk import TOPIC_ID, Disk, fill


def test_a_full_disk_names_its_largest_topics_and_one_whose_retention_helps() -> None:
    disk = Disk()
    compacted = LogConfig.from_topic_configs({"cleanup.policy": "compact"})
    fill(disk.manager.open_log("state", 0, TOPIC_ID, compacted), 3, 100_000)
    fill(disk.manager.open_log("events", 1, TOPIC_ID, LogConfig()), 2, 100_000)
    assert [*disk_problems(disk.manager, {})] == []
    disk.manager.directories[0].free_space.refused()
    (problem,) = disk_problems(disk.manager, {})
    assert problem.kind is ProblemKind.DISK_FULL
    assert problem.cause.endswith(
        "/data is full, and its largest topics are state (0.3 MB), events (0.2 MB)"
    )
    assert "'ottla config set retention.ms=1h --topic events'" in problem.remedy


def test_a_full_disk_names_the_archive_and_never_the_total_retention_of_a_tiered_topic() -> None:
    disk = Disk(LogConfig(is_tiered=True))
    fill(disk.open(), 2)
    disk.manager.note_high_watermark(TOPIC_ID, 0, 2)
    disk.manager.set_holds(lambda _: Hold(1))
    disk.manager.directories[0].free_space.refused()
    (problem,) = disk_problems(disk.manager, {})
    assert "not archived" in problem.cause
    assert "'ottla config set local.retention.ms=1h --topic t'" in problem.remedy


def test_a_failed_directory_names_its_error() -> None:
    disk = Disk()
    disk.manager.directories[0].fail(OSError(errno.EIO, "Input/output error"))
    (problem,) = disk_problems(disk.manager, {})
    assert problem.kind is ProblemKind.LOG_DIRECTORY_OFFLINE
    assert problem.cause == "log directory /data is offline: [Errno 5] Input/output error"
