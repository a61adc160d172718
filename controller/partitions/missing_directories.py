"""Replicas whose broker has registered without the log directories that held them. Pure.

An empty log directory does not prove that its data is lost (SAFETY.md, rule 21): the disk may be
dead, or only not mounted. If a broker registers without one of its directories, or with an older
copy of one, each of its partitions remembers all directories that the broker had
(`PartitionMetadata.former_directories`). From `metadata.version` 30 on, a replica is exempt if the
broker had reported its log in a directory that is still there. The partition forgets the
directories when:

    the replica is in sync again          it has copied the log from a leader
    all of them are back                  the disk is mounted
    the broker reports records in one     the log was not in the missing directory

Until then, an election does not trust the log that the replica reports (elections.py).

Each log directory has a *mark*, a file in which the broker stores its broker epoch at every start.
A directory is an older copy, such as a restored backup, if its mark is below the registration's
`marked_epoch`. A missing directory counts as back only if it has the mark that it had when it went
missing. A newer mark is not enough, because an older copy also gets a newer mark once the broker
has used it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from controller.generated import metadata_pb2 as pb
from controller.metadata.state import (
    BrokerRegistration,
    DirectoryMount,
    FormerDirectory,
    PartitionMetadata,
    ReplicaDirectory,
)
from ottla.core.identifiers import Uuid
from storage.vfs.mount_points import has_become_subfolder

LOSSLESS_STOP_STATES: Final = frozenset({pb.STOP_STATE_CLEAN, pb.STOP_STATE_PROCESS_CRASH})


def marked_epoch(directories: Sequence[pb.DirectoryReport]) -> int:
    """Return `BrokerRegistration.marked_epoch` for a broker that registers with these
    directories.
    """
    return min(directory.broker_epoch for directory in directories)


def is_parent_mount_point(mount_point: str, earlier: str) -> bool:
    """Return whether `mount_point` is a folder above the mount point `earlier`."""
    return PurePosixPath(mount_point) in PurePosixPath(earlier).parents


def mounts_of(
    before: BrokerRegistration | None, directories: Sequence[pb.DirectoryReport]
) -> tuple[DirectoryMount, ...]:
    """Return `BrokerRegistration.mounts` for a broker that registers with these directories.

    A replaced disk and a forgotten mount both result in a new directory. The mount point tells them
    apart. If the disk at /data/1 is not mounted, the new directory is on a parent file system, such
    as /. The mount is then recorded as missing.
    """
    earlier = _mounts_by_path(before)
    known_ids = () if before is None else before.directory_ids

    def mount_of(report: pb.DirectoryReport) -> DirectoryMount:
        old = earlier.get(report.path)
        if (
            old is not None
            and is_parent_mount_point(report.mount_point, old.mount_point)
            and (old.is_missing or report.directory_id not in known_ids)
        ):
            return replace(old, is_missing=True)
        return DirectoryMount(report.path, report.mount_point)

    return tuple(mount_of(report) for report in directories if report.mount_point)


def lacks_host_disk(before: BrokerRegistration | None, report: pb.DirectoryReport) -> bool:
    """Return whether a directory is in a container's volume whose disk the host has not mounted.

    That is the case if the directory is new, and its mount showed a whole file system and now shows
    a subfolder. A directory with a mark is not new: somebody has moved or restored it. The new
    directory counts at each later start too.
    """
    old = _mounts_by_path(before).get(report.path)
    if before is None or old is None:
        return False
    is_known = report.directory_id in before.directory_ids
    is_new = old.is_missing if is_known else not report.HasField("broker_epoch")
    return is_new and has_become_subfolder(report.mount_point, old.mount_point)


def offline_mounts_of(
    before: BrokerRegistration | None, offline_paths: Sequence[str]
) -> tuple[DirectoryMount, ...]:
    """Return `BrokerRegistration.offline_mounts` for a broker that cannot use these paths.

    A failed disk is often unmounted next, so its mount point is remembered, to detect the missing
    mount later. A path that has left log.dirs is forgotten.
    """
    return tuple(mount for path, mount in _mounts_by_path(before).items() if path in offline_paths)


def with_directories(
    partition: PartitionMetadata,
    broker_id: int,
    before: BrokerRegistration | None,
    directories: Sequence[pb.DirectoryReport],
    stored: ReplicaDirectory | None = None,
) -> PartitionMetadata:
    """Return the partition with `former_directories` updated for a broker that registers with
    `directories`. The partition's epochs are not raised. `before` is the broker's previous
    registration, and `stored` the directory of its replica.
    """
    reported = {directory.directory_id: directory for directory in directories}
    former = [entry for entry in partition.former_directories if entry.broker_id == broker_id]
    was_missing = bool(former)
    if before is not None and not former:
        former = [FormerDirectory(broker_id, directory_id) for directory_id in before.directory_ids]
    updated = [
        _with_missing_state(entry, before, reported.get(entry.directory_id)) for entry in former
    ]
    # The replica is exempt if its log is known to be in a directory that is still present.
    is_located = stored is not None and not (stored.is_planned or was_missing)
    is_present = stored is not None and FormerDirectory(broker_id, stored.directory_id) in updated
    if (is_located and is_present) or not any(entry.is_missing for entry in updated):
        updated = []
    # `was_eligible` is kept only while all of the broker's directories are missing.
    elif not all(entry.is_missing for entry in updated):
        updated = [replace(entry, was_eligible=False) for entry in updated]
    elif not was_missing and broker_id in (*partition.isr, *partition.elr):
        updated = [replace(entry, was_eligible=True) for entry in updated]
    others = (entry for entry in partition.former_directories if entry.broker_id != broker_id)
    former_directories = tuple(sorted((*others, *updated), key=lambda entry: entry.broker_id))
    return (
        partition
        if former_directories == partition.former_directories
        else replace(partition, former_directories=former_directories)
    )


def has_returned_intact(
    partition: PartitionMetadata, broker_id: int, directories: Sequence[pb.DirectoryReport]
) -> bool:
    """Return whether a last-known member (a replica suspected of having lost data) turns out to
    have all committed records.

    The member was eligible when its directories went missing, and they are back as they were. The
    high watermark has not moved since then, or the replica would not be a last-known member.
    """
    reported = {directory.directory_id: directory for directory in directories}
    former = [entry for entry in partition.former_directories if entry.broker_id == broker_id]
    if not former or broker_id not in partition.last_known_elr:
        return False
    return all(
        entry.was_eligible
        and (report := reported.get(entry.directory_id)) is not None
        and report.stop_state in LOSSLESS_STOP_STATES
        and _has_expected_broker_epoch(entry, report)
        for entry in former
    )


def with_log_found_in(
    partition: PartitionMetadata, broker_id: int, directory_id: Uuid
) -> PartitionMetadata:
    """Return the partition after a broker has reported that its log is in a directory that it has
    had all along. The log was then not on the missing disk, so the broker's `former_directories`
    are dropped. The partition's epochs are not raised.
    """
    if FormerDirectory(broker_id, directory_id) not in partition.former_directories:
        return partition
    others = tuple(entry for entry in partition.former_directories if entry.broker_id != broker_id)
    return replace(partition, former_directories=others)


def _mounts_by_path(broker: BrokerRegistration | None) -> dict[str, DirectoryMount]:
    mounts = () if broker is None else (*broker.offline_mounts, *broker.mounts)
    return {mount.path: mount for mount in mounts}


def _with_missing_state(
    former: FormerDirectory, before: BrokerRegistration | None, report: pb.DirectoryReport | None
) -> FormerDirectory:
    """Return the entry of one directory, marked as missing or present according to `report`.

    `report` is None if the broker registers without that directory.
    """
    if former.is_missing:
        is_back = report is not None and _has_expected_broker_epoch(former, report)
        return FormerDirectory(former.broker_id, former.directory_id) if is_back else former
    if before is None:
        return former
    missing = replace(former, marked_epochs=(before.marked_epoch, before.broker_epoch))
    is_present = report is not None and (
        not report.HasField("broker_epoch") or report.broker_epoch >= before.marked_epoch
    )
    return former if is_present else missing


def _has_expected_broker_epoch(former: FormerDirectory, report: pb.DirectoryReport) -> bool:
    """Return whether the directory has the mark that it had when it went missing.

    An unknown mark counts as a match.
    """
    if former.marked_epochs is None or not report.HasField("broker_epoch"):
        return True
    lowest, highest = former.marked_epochs
    return lowest <= report.broker_epoch <= highest
