"""Compares set-aside folders with their leaders, and removes expired ones (SAFETY.md, rule 24).

A `-stray` folder is *expired* once the leader has deleted all its offsets on purpose. That proves
nothing if the partition may have lost records, or was restored: the folder may then have other
records than the leader had. Such a folder gets the file `keep`, because the evidence may vanish
later. A `-diverged` folder is only compared. A `-damaged` folder proves nothing, and is left alone.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import takewhile
from typing import Final
lazy from collections.abc import Awaitable, Callable

from google.protobuf.message import Error as MessageError

from broker.generated.repair_pb2 import EMPTY, INTACT, MISSING, Copy, LeaderLog, Read, Request
from broker.repair.copies import check_received_copy
from broker.repair.sources import REPLICA_TIMEOUT_MS
from broker.rpc.links import call_with_idle_timeout
from controller.metadata.rules import finalized_level
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.health.gaps import GAP_OFFSETS_MIN
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import salvage_steps
from ottla.core.health.steps import Action, manual_step
from ottla.core.levels import Level
from ottla.record.batch import iter_headers
from storage.names import DAMAGED_FOLDER_SUFFIX, STRAY_FOLDER_SUFFIX
from storage.process.tasks import next_tick
from storage.repair.set_aside import intact_batches
from storage.repair.set_aside_extent import (
    FolderExtent,
    has_keep_marker,
    read_extent,
    write_keep_marker,
)
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.replication.partition import Partition
lazy from broker.rpc.links import InterBrokerTransport
lazy from storage.manager.manager import LogManager
lazy from storage.manager.unused_folders import UnusedFolder

REVIEW_INTERVAL_MS: Final = 5_000
PIECES_PER_REVIEW: Final = 50
"""The most pieces of 1 MiB that one review reads from leaders, for all folders together."""


def describe_leader(replica: Partition) -> LeaderLog:
    """Describe a leader's log for another broker's review. Raises NOT_LEADER_OR_FOLLOWER."""
    if not replica.is_leader:
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    log, view = replica.usable_log, replica.consumer_view
    return LeaderLog(
        leader_epoch=replica.leader_epoch,
        deleted_below=view.proven_start_offset,
        log_start_offset=log.log_start_offset,
        high_watermark=replica.high_watermark,
        has_gap=bool(view.gaps or replica.machine.resume_offset),
        is_damaged=bool(log.damage.ranges),
        compacts=log.config.compacts,
        is_tiered=log.config.is_tiered,
    )


@dataclass(slots=True)
class _Comparison:
    """How far a folder has been compared with the leader of `leader_epoch`."""

    extent: FolderExtent
    leader_epoch: int = -1
    next_offset: int = 0
    lacking_offset: int | None = None
    """The offset from which the partition lacks records of the folder, if it lacks any."""
    is_redundant: bool = False
    """Whether the partition has all records of the folder that it has not deleted on purpose."""

    def restart(self, leader_epoch: int) -> None:
        self.leader_epoch, self.next_offset = leader_epoch, self.extent.base_offset
        self.is_redundant = False


class SetAsideReview:
    """Reviews this broker's set-aside folders. `serve_locally` responds if this broker leads."""

    def __init__(
        self,
        node_id: int,
        logs: LogManager,
        metadata: MetadataCache,
        transport: InterBrokerTransport,
        serve_locally: Callable[[bytes], Awaitable[bytes]],
    ) -> None:
        self._node_id = node_id
        self._logs = logs
        self._metadata = metadata
        self._transport = transport
        self._serve_locally = serve_locally
        self._comparisons: dict[UnusedFolder, _Comparison | None] = {}
        """The value is None if damage hides the end of the folder."""
        self._to_keep: set[UnusedFolder] = set()
        self._pieces_left = 0

    async def run(self) -> None:
        """Review the folders periodically, until cancelled."""
        logs = self._logs
        while True:
            await next_tick(REVIEW_INTERVAL_MS / 1000)
            if logs.unused.has_set_aside_folders or any(logs.diverged.by_directory().values()):
                await self.review()

    async def review(self) -> None:
        """Remove the expired folders, and continue the comparison of the others."""
        if finalized_level(self._metadata.state) < Level.STRAY_EXPIRY:
            return
        folders = await asyncio.to_thread(self._logs.unused.find_set_aside)
        self._comparisons = {f: self._comparisons[f] for f in folders if f in self._comparisons}
        self._to_keep.intersection_update(folders)
        self._pieces_left = PIECES_PER_REVIEW
        for folder in folders:
            if not folder.path.endswith(DAMAGED_FOLDER_SUFFIX):
                # After an error the folder stays, and the next review tries again.
                with contextlib.suppress(OSError, ProtocolError, DecodeError, MessageError):
                    await self._review_folder(folder)
        compared = {f.path: c for f, c in self._comparisons.items() if c is not None}
        self._logs.housekeeping.leftovers.redundant_paths = {
            path for path, comparison in compared.items() if comparison.is_redundant
        }
        self._logs.diverged.findings = {path: _finding(c) for path, c in compared.items()}

    def problems(self) -> Iterator[Problem]:
        """Yield what the comparison of the stray folders has found."""
        redundant_paths = self._logs.housekeeping.leftovers.redundant_paths
        lacking: list[tuple[UnusedFolder, int]] = []
        redundant: list[str] = []
        for folder, comparison in self._comparisons.items():
            if comparison is None or not folder.path.endswith(STRAY_FOLDER_SUFFIX):
                continue
            if comparison.lacking_offset is not None:
                lacking.append((folder, comparison.lacking_offset))
            elif folder.path in redundant_paths:
                redundant.append(folder.path)
        if lacking:
            (folder, offset), *others = lacking
            paths = [other.path for other, _ in others]
            more = f"; the same applies to {named('other folder', paths)}" if paths else ""
            yield Problem.with_steps(
                ProblemKind.LOG_SET_ASIDE,
                f"{folder.path} has records that its partition lacks, at or after offset "
                f"{offset}{more}",
                *salvage_steps(folder.path, folder.topic),
            )
        if redundant:
            path, *paths = redundant
            more = f"; the same applies to {named('other folder', paths)}" if paths else ""
            yield Problem.with_steps(
                ProblemKind.BYTES_SET_ASIDE,
                f"{path} has no records that its partition lacks{more}",
                manual_step(Action.DELETE_FILES, f"delete {path}", path=path),
            )

    async def _review_folder(self, folder: UnusedFolder) -> None:
        state, vfs = self._metadata.state, self._logs.vfs
        if (partition := state.partition(*folder.key)) is None:
            self._comparisons.pop(folder, None)
            return
        if (
            partition.resume_offset
            or partition.awaits_resume_offset
            or self._node_id in partition.given_up_replicas
            or folder.topic_id in state.restores
            or state.topics[folder.topic_id].internal  # it has no gap after a loss
        ):
            await self._keep(folder)
        if folder not in self._comparisons:
            extent = await asyncio.to_thread(read_extent, vfs, folder.path)
            self._comparisons[folder] = None if extent is None else _Comparison(extent)
        if (comparison := self._comparisons[folder]) is None:
            return
        comparison.is_redundant = False
        leader, extent = await self._describe_leader(folder), comparison.extent
        if leader.leader_epoch != partition.leader_epoch:
            return  # the leader's metadata, or that of the checks above, is outdated
        if (
            leader.has_gap
            or leader.leader_epoch < extent.leader_epoch
            # A leader forgets a gap that retention has passed.
            or leader.deleted_below - extent.end_offset >= GAP_OFFSETS_MIN
        ):
            await self._keep(folder)
        is_kept = (
            not folder.path.endswith(STRAY_FOLDER_SUFFIX)
            or folder in self._to_keep
            or await asyncio.to_thread(has_keep_marker, vfs, folder.path)
        )
        if not is_kept and extent.end_offset <= leader.deleted_below:
            reason = f"its partition has deleted all records below offset {leader.deleted_below}"
            await asyncio.to_thread(self._logs.unused.remove_set_aside, folder, reason)
            del self._comparisons[folder]
            return
        await self._compare(folder, comparison, leader, is_kept=is_kept)

    async def _keep(self, folder: UnusedFolder) -> None:
        """Exclude a folder from expiry. On a full disk, only this process remembers that."""
        self._to_keep.add(folder)
        if folder.path.endswith(STRAY_FOLDER_SUFFIX):
            with contextlib.suppress(OSError):
                await asyncio.to_thread(write_keep_marker, self._logs.vfs, folder.path)

    async def _compare(
        self, folder: UnusedFolder, comparison: _Comparison, leader: LeaderLog, *, is_kept: bool
    ) -> None:
        """Compare the next pieces of a folder with the leader's batches."""
        extent = comparison.extent
        if comparison.leader_epoch != leader.leader_epoch or leader.is_damaged:
            comparison.restart(leader.leader_epoch)
        if leader.is_damaged:
            return
        offset = max(comparison.next_offset, leader.deleted_below)
        if is_kept and extent.base_offset < extent.end_offset <= leader.deleted_below:
            comparison.lacking_offset = extent.base_offset
            return
        if leader.is_tiered and offset < leader.log_start_offset:
            return  # only the archive has these offsets
        while offset < extent.end_offset:
            if not self._pieces_left:
                return
            self._pieces_left -= 1
            read = Read(
                base_offset=offset,
                end_offset=extent.end_offset,
                epoch_ends={extent.leader_epoch: extent.end_offset},
            )
            copy = Copy.FromString(await self._call_leader(folder, Request(read=read)))
            await asyncio.to_thread(check_received_copy, copy, read)
            if copy.outcome not in (INTACT, EMPTY, MISSING):
                return
            # Compaction removes records on purpose. A stray folder was a sound replica, so the
            # common leader epoch proves that the leader had them.
            is_compacted = leader.compacts and copy.outcome == INTACT
            if not (is_compacted and folder.path.endswith(STRAY_FOLDER_SUFFIX)):
                lacking = await asyncio.to_thread(self._first_lacking_offset, folder, offset, copy)
                if lacking is not None:
                    now = await self._describe_leader(folder)
                    if now.log_start_offset == leader.log_start_offset:  # or retention explains it
                        comparison.lacking_offset = lacking
                        await self._keep(folder)
                    return
            offset = comparison.next_offset = copy.end_offset
        comparison.lacking_offset = None
        comparison.is_redundant = extent.end_offset <= leader.high_watermark

    def _first_lacking_offset(self, folder: UnusedFolder, offset: int, copy: Copy) -> int | None:
        """Return the first offset of the folder whose records `copy` should have, but lacks.

        Returns None if the copy has them all. Blocks.
        """
        theirs = {(header.base_offset, header.crc) for _, header in iter_headers(copy.batches)}
        ours = (header for header, _ in intact_batches(self._logs.vfs, folder.path, offset))
        for header in takewhile(lambda header: header.base_offset < copy.end_offset, ours):
            if header.record_count and (header.base_offset, header.crc) not in theirs:
                return max(offset, header.base_offset)
        return None

    async def _describe_leader(self, folder: UnusedFolder) -> LeaderLog:
        return LeaderLog.FromString(await self._call_leader(folder, Request(describe_leader=True)))

    async def _call_leader(self, folder: UnusedFolder, request: Request) -> bytes:
        """Send a request to the leader of the folder's partition. Raises ProtocolError or
        TimeoutError.
        """
        partition = self._metadata.state.partition(*folder.key)
        if partition is None or partition.leader_id is None:
            raise ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE)
        request.topic_id, request.partition = folder.key
        payload = request.SerializeToString()
        if partition.leader_id == self._node_id:
            return await self._serve_locally(payload)
        return await call_with_idle_timeout(
            self._transport, partition.leader_id, payload, REPLICA_TIMEOUT_MS / 1000
        )


def _finding(comparison: _Comparison) -> str:
    """Return the result of a comparison as a clause for people, or "" if there is none yet."""
    if comparison.lacking_offset is not None:
        return f"the leader lacks records at or after offset {comparison.lacking_offset}"
    return "the leader has all records that it has not deleted" if comparison.is_redundant else ""
