"""Asks the other replicas, the archive and set-aside folders for one piece of a damaged range.

These three are the *sources* of a repair. A *set-aside folder* is a log folder that was renamed out
of use but kept. Each source responds with a `Copy`, whose outcome is INTACT (it has the records),
EMPTY (the offsets have no records), DAMAGED, MISSING or UNAVAILABLE (it may have the records, but
cannot provide a usable copy).
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from google.protobuf.message import DecodeError as MessageError

from broker.generated.repair_pb2 import EMPTY, INTACT, MISSING, UNAVAILABLE, Copy, Read, Request
from broker.repair.copies import (
    best_copy,
    check_received_copy,
    epoch_ends,
    find_batches_of_damaged_range,
    has_given_up_offsets,
    missing_copy,
    unavailable_copy,
)
from broker.replication.feed import next_offset_of
from broker.rpc.links import InterBrokerTransport, call_with_idle_timeout
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from storage.manifest.deletions import CompactionProgress
from storage.repair.ranges import may_be_compacted, read_damaged_bytes
lazy from broker.archive.view import CommittedManifestCache
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.repair.archive_source import read_archived
lazy from broker.repair.set_aside_source import SetAsideSource
lazy from storage.damage.log_damage import Damage
lazy from storage.log.log import Log

ARCHIVE_SOURCE_ID: Final = -1
SET_ASIDE_SOURCE_ID: Final = -2
"""ARCHIVE_SOURCE_ID and SET_ASIDE_SOURCE_ID are the source ids of the archive and of all set-aside
folders. Every other source id is a broker id.
"""
REPLICA_TIMEOUT_MS: Final = 10_000
ARCHIVE_TIMEOUT_MS: Final = 60_000
ARCHIVE_QUERY_DELAY_MS: Final = 1_000
"""The archive is asked when no replica has the piece, or none has sent it in this time."""
NO_RESPONSE_REASON: Final = "does not respond"
COMPACTED_DIFFERENTLY_REASON: Final = "has a copy that is compacted differently"


def is_broker(source: int) -> bool:
    return source >= 0


def source_name(source: int) -> str:
    if source == SET_ASIDE_SOURCE_ID:
        return "a folder that is set aside"
    return "the archive" if source == ARCHIVE_SOURCE_ID else f"broker {source}"


@dataclass(slots=True)
class SourceResponses:
    """The copies that the sources have of the offsets [`base_offset`, `end_offset`)."""

    base_offset: int
    end_offset: int
    copies: dict[int, Copy] = field(default_factory=dict)

    def sources_with_outcome(self, outcome: int) -> list[int]:
        return [source for source, copy in sorted(self.copies.items()) if copy.outcome == outcome]

    def best(self, *, waits: bool) -> int | None:
        """Return the source to copy from, or None if there is none.

        If `waits` is set, an EMPTY copy is chosen only if no source is UNAVAILABLE.
        """
        if intact := self.sources_with_outcome(INTACT):
            return intact[-1]
        if waits and self.sources_with_outcome(UNAVAILABLE):
            return None
        return max(self.sources_with_outcome(EMPTY), default=None)

    def are_copies_never_usable(self, log: Log) -> bool:
        """Whether no compaction will make the copy of a replica acceptable to `log`.

        This happens in two cases. The copies are compacted differently, and the topic is not
        compacted any more. Or the replicas have removed tombstones or markers that `log` has not
        applied yet, and it cannot catch up because a damaged log is not compacted.
        """
        # `compacted` has two offsets: how far the log is compacted, and how far its tombstones and
        # markers are removed.
        compacted_offset = max(self.base_offset, *log.rewrites.compacted)
        refused_copies = [
            self.copies[source]
            for source in self.sources_with_outcome(UNAVAILABLE)
            if is_broker(source)
        ]
        return bool(refused_copies) and all(
            min(copy.removed_offset, copy.end_offset) > compacted_offset
            or (copy.reason == COMPACTED_DIFFERENTLY_REASON and not log.config.compacts)
            for copy in refused_copies
        )

    def __str__(self) -> str:
        reasons = (
            f"{source_name(source)} {copy.reason}" for source, copy in sorted(self.copies.items())
        )
        return ", ".join(reasons) or "there is no other replica and no archive"


class RepairSources:
    """Sends this broker's repair requests to the other brokers and the archive."""

    def __init__(
        self,
        node_id: int,
        metadata: MetadataCache,
        transport: InterBrokerTransport,
        set_aside: SetAsideSource,
        archive: CommittedManifestCache | None,
    ) -> None:
        self.node_id = node_id
        self._metadata = metadata
        self._transport = transport
        self._set_aside = set_aside
        self._archive = archive

    @property
    def has_archive(self) -> bool:
        return self._archive is not None

    def other_replicas(self, log: Log) -> list[int]:
        info = self._metadata.state.partition(log.topic_id, log.partition)
        return [replica for replica in info.replicas if replica != self.node_id] if info else []

    async def call(self, broker_id: int, log: Log, request: Request, wait_ms: int) -> bytes:
        """Send a request about the partition of `log`. Raises ProtocolError."""
        request.topic_id, request.partition = log.topic_id, log.partition
        try:
            payload = request.SerializeToString()
            return await call_with_idle_timeout(self._transport, broker_id, payload, wait_ms / 1000)
        except TimeoutError:
            message = f"broker {broker_id} does not respond"
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION, message) from None

    async def ask(
        self,
        log: Log,
        damage: Damage,
        base_offset: int,
        end_offset: int,
        *,
        brokers: Collection[int],
        distrusted: Collection[int],
    ) -> SourceResponses:
        """Ask the sources for the offsets. Returns at the first intact copy, so that a slow source
        delays nothing.

        The sources in `distrusted` are not asked, because the log has rejected their batches
        before.
        """
        read, allows_gaps = (
            _build_read_request(log, base_offset, end_offset),
            may_be_compacted(log, base_offset),
        )
        responses = SourceResponses(base_offset, end_offset)
        tasks: list[asyncio.Task[None]] = []

        async def query_source(source: int, after: list[asyncio.Task[None]]) -> None:
            if after:
                await asyncio.wait(after, timeout=ARCHIVE_QUERY_DELAY_MS / 1000)
            if source in distrusted:
                copy = unavailable_copy(read, "has sent batches that do not fit this log")
            else:
                copy = await self._read(source, log, read, allows_gaps=allows_gaps)
                copy = await _reject_if_less_compacted(copy, read, log, damage)
            responses.copies[source] = copy
            if copy.outcome == INTACT:
                for task in tasks:
                    task.cancel()

        async with asyncio.TaskGroup() as group:
            tasks += [group.create_task(query_source(broker_id, [])) for broker_id in brokers]
            if self._archive is not None:
                tasks.append(group.create_task(query_source(ARCHIVE_SOURCE_ID, [*tasks])))
        if responses.best(waits=False) is None and SET_ASIDE_SOURCE_ID not in distrusted:
            copy = await self._read_set_aside(log, read, damage)
            if copy.outcome != MISSING or copy.end_offset < end_offset:
                responses.copies[SET_ASIDE_SOURCE_ID] = copy
        deciding_sources = responses.sources_with_outcome(INTACT)[-1:] or responses.copies
        offsets = (responses.copies[source].end_offset for source in deciding_sources)
        responses.end_offset = min(offsets, default=end_offset)
        return responses

    async def read_unverified(
        self, source: int, log: Log, base_offset: int, end_offset: int
    ) -> Copy:
        """Return the first batches of a source in these offsets. The caller must verify them
        against the log's checksums.
        """
        read = _build_read_request(log, base_offset, end_offset)
        return await self._read(source, log, read, allows_gaps=True)

    async def _read_set_aside(self, log: Log, read: Read, damage: Damage) -> Copy:
        """Return the best copy in the set-aside folders of all live brokers."""
        state = self._metadata.state
        copies = [missing_copy(read.end_offset)]

        async def query_broker(broker_id: int) -> None:
            with contextlib.suppress(ProtocolError, DecodeError, MessageError, TimeoutError):
                if broker_id == self.node_id:
                    async with asyncio.timeout(REPLICA_TIMEOUT_MS / 1000):
                        copy = await self._set_aside.read(log.topic_id, log.partition, read)
                else:
                    request = Request(read_set_aside=read)
                    copy = Copy.FromString(
                        await self.call(broker_id, log, request, REPLICA_TIMEOUT_MS)
                    )
                await asyncio.to_thread(check_received_copy, copy, read)
                place = f"({copy.reason} on broker {broker_id})"
                copy = await _reject_if_less_compacted(copy, read, log, damage)
                if copy.outcome == UNAVAILABLE:
                    copy.reason = f"{place} may have them, which 'ottla log replay' can save"
                copies.append(copy)

        await asyncio.gather(*map(query_broker, filter(state.is_active, state.brokers)))
        return best_copy(copies)

    async def _read(self, source: int, log: Log, read: Read, *, allows_gaps: bool) -> Copy:
        try:
            if source == ARCHIVE_SOURCE_ID and self._archive is not None:
                restore = self._metadata.state.restores.get(log.topic_id)
                async with asyncio.timeout(ARCHIVE_TIMEOUT_MS / 1000):
                    copy = await read_archived(
                        self._archive, restore, log, read, allows_gaps=allows_gaps
                    )
            else:
                response = await self.call(source, log, Request(read=read), REPLICA_TIMEOUT_MS)
                copy = Copy.FromString(response)
            await asyncio.to_thread(check_received_copy, copy, read)
        except TimeoutError:
            return unavailable_copy(read, NO_RESPONSE_REASON)
        except ProtocolError as error:
            if error.code is ErrorCode.NETWORK_EXCEPTION:
                return unavailable_copy(read, NO_RESPONSE_REASON)
            return unavailable_copy(read, f"cannot send them ({error.message or error.code.name})")
        except (DecodeError, MessageError) as error:
            return unavailable_copy(read, f"has sent a wrong copy ({error})")
        return copy


def _build_read_request(log: Log, base_offset: int, end_offset: int) -> Read:
    ends = epoch_ends(log.epochs.entries, log.log_end_offset)
    return Read(base_offset=base_offset, end_offset=end_offset, epoch_ends=ends)


async def _reject_if_less_compacted(copy: Copy, read: Read, log: Log, damage: Damage) -> Copy:
    """Return `copy`, or an UNAVAILABLE copy if it could restore records that compaction has
    removed.

    Such a copy is rejected even if it is only a gap without batches, because writing the gap would
    discard the segment's checksums. A copy that provably contains the original batches is always
    accepted.
    """
    # Such batches are used only if they prove to be the original ones.
    is_unproven = copy.outcome == UNAVAILABLE and bool(copy.batches)
    is_gap = copy.outcome == EMPTY and not await asyncio.to_thread(has_given_up_offsets, copy)
    if not (copy.outcome == INTACT or is_unproven or is_gap):
        return copy
    if (originals := await find_original_batches(copy.batches, log, damage)) is not None:
        return Copy(
            outcome=INTACT, end_offset=damage.end_offset, batches=originals, is_original=True
        )
    if is_unproven:
        return Copy(outcome=UNAVAILABLE, end_offset=copy.end_offset, reason=copy.reason)
    if not log.rewrites.compacted.accepts(
        compaction_progress_of(copy), read.base_offset, copy.end_offset
    ):
        return Copy(
            outcome=UNAVAILABLE,
            end_offset=copy.end_offset,
            removed_offset=copy.removed_offset,
            reason=COMPACTED_DIFFERENTLY_REASON,
        )
    return copy


def compaction_progress_of(copy: Copy) -> CompactionProgress:
    return CompactionProgress(copy.clean_offset, copy.removed_offset)


async def find_original_batches(batches: bytes, log: Log, damage: Damage) -> bytes | None:
    """Return the original batches of the whole damaged range if `batches` provably include them, or
    else None.
    """
    if len(batches) < damage.size:
        return None
    try:
        damaged = await read_damaged_bytes(log, damage, damage.size)
    except ProtocolError:
        return None
    originals = await asyncio.to_thread(find_batches_of_damaged_range, batches, damaged)
    if originals is None or len(originals) != damage.size:
        return None
    # The end of the file may be lost too.
    is_last = damage.end_offset == log.segment_at(damage.base_offset).next_offset
    return None if is_last and next_offset_of(originals) != damage.end_offset else originals
