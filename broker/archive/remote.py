"""Decides what the local logs must keep for the archive, and reads their tiered records.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. A *hold*
marks the local records that retention and compaction must keep because the archive still needs
them. The offsets of a tiered partition are:

    start           local start        end in the archive     high watermark
      |─── archive only ───|─── both tiers ───|─── local only ───|

The start is the higher of the manifest's start offset and the *floor*, which is the start offset
that DeleteRecords has stored in the metadata. Each replica uses its broker's copy of the manifest
(the *view*). If that copy is old or missing, the replica keeps more local records than necessary,
and rejects reads of tiered records with a retriable error. It never concludes from an old copy that
records are gone.

An *extent* is a range of one partition's batches inside an object of the archive. A look-up that
must wait for the archive raises `DataNotAvailableYet`, and its caller repeats the look-up later.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from broker.archive.remedies import ABANDON_OBJECTS_STEPS
from broker.archive.selection import wants_backup
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import Action, manual_step
from storage.archive.reading import ArchivedRecords, ArchiveReader
from storage.log.retention import ArchiveRetentionConstraint
from storage.lookups import DataNotAvailableYet, WaiterCallbacks, wake
from storage.segments.epochs import LeaderEpochCache
from storage.segments.transaction_index import AbortedTransaction
lazy from broker.archive.uploads.continuity import LogArchiveComparer
lazy from broker.archive.view import CommittedManifestCache
lazy from broker.control.metadata_cache import MetadataCache
lazy from ottla.core.clock import Clock
lazy from storage.generated.archive_pb2 import Partition as Archived
lazy from storage.log.log import Log, LogSlice
lazy from storage.segments.search import TimestampAndOffset

MANIFEST_WAIT_MS: Final = 1_000


class RemoteTier:
    """Connects a broker's logs with the archive. Pass it to `ReplicaManager.use_archive`."""

    def __init__(
        self,
        view: CommittedManifestCache,
        metadata: MetadataCache,
        clock: Clock,
        cache_bytes: int,
        comparisons: LogArchiveComparer | None = None,
    ) -> None:
        self.view = view
        self.metadata = metadata
        self.reader = ArchiveReader(view.store, clock, cache_bytes)
        self._comparisons = comparisons
        # Callbacks that `wake` calls after the next manifest.
        self._waiters: WaiterCallbacks = {}
        view.subscribe(lambda: wake(self._waiters))

    def hold(self, log: Log) -> ArchiveRetentionConstraint:
        """Return which records retention and compaction must leave in `log`."""
        state, config = self.metadata.state, log.config
        # Retention is suspended in a restored topic until an operator releases the topic.
        is_suspended = log.topic_id in state.restores
        if not (config.is_tiered or wants_backup(log.topic, config)):
            return ArchiveRetentionConstraint(is_suspended=is_suspended)
        # An outdated manifest cannot show that records are archived, because a later manifest may
        # have dropped the topic.
        is_view_reliable = self.view.is_current and self.view.is_owned
        archived = self.archived(log, config.is_tiered) if is_view_reliable else None
        if archived is None:
            return ArchiveRetentionConstraint(0, is_suspended)
        end_offset = (
            _matching_end_offset(archived, log) if self._matches_archive(archived, log) else 0
        )
        if config.is_tiered or config.compacts:
            # Keep a transaction's records until its marker is archived. Otherwise a replica's log
            # could begin inside the transaction, and the replica would not know where the
            # transaction began. A restore may also abort the transaction, and then needs the values
            # that compaction would have replaced.
            open_first_offsets = (
                transaction.first_offset for transaction in archived.open_transactions
            )
            end_offset = min([end_offset, *open_first_offsets])
        if not config.is_tiered:
            return ArchiveRetentionConstraint(end_offset, is_suspended)
        return ArchiveRetentionConstraint(end_offset, is_suspended, self.open(log).log_start_offset)

    def _matches_archive(self, archived: Archived, log: Log) -> bool:
        """Return whether a comparison has found the same records in the log and the archive.

        Also returns True if comparisons are off or nothing is archived.
        """
        if self._comparisons is None or not archived.extents:
            return True
        info = self.metadata.state.partition(log.topic_id, log.partition)
        return info is not None and self._comparisons.is_equal(log, archived, info.leader_epoch)

    def open(self, log: Log, *, is_leader: bool = False) -> TieredLog:
        """Return a view of both tiers of a tiered topic's log, for one look-up."""
        return TieredLog(self, log, is_leader)

    def is_tiered(self, log: Log) -> bool:
        """Return whether the archive manifest lists the log as tiered.

        The manifest follows the topic's setting with a delay.
        """
        return self.archived(log, True) is not None

    def call_after_next_manifest(self, waiter: Callable[[], object]) -> None:
        """Call `waiter` once after the next manifest, which may move the start of a partition."""
        self._waiters[waiter] = None

    def archived(self, log: Log, must_be_tiered: bool) -> Archived | None:
        """Return the log's partition in the archive manifest, or None if it is not listed."""
        topic = self.view.topic(log.topic_id)
        if topic is None or log.partition >= len(topic.partitions):
            return None
        return topic.partitions[log.partition] if topic.is_tiered or not must_be_tiered else None

    def manifest_needed_error(self, log: Log) -> DataNotAvailableYet:
        """Return the error for a look-up that needs a newer manifest."""
        view = self.view
        return DataNotAvailableYet(
            f"this broker does not know yet where the archive has {log.topic}-{log.partition}",
            self._waiters,
            0 if view.is_current or view.error is not None else MANIFEST_WAIT_MS,
        )

    def problems(self) -> Iterator[Problem]:
        if keys := sorted({error.key for error in self.reader.damaged()}):
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_DAMAGED,
                f"tiered records are not served, because the archive has lost or changed "
                f"{named('object', keys)}",
                inspection_step("list all damaged objects with {}", "backup", "verify"),
                manual_step(Action.REPAIR_ARCHIVE, "restore them from a copy of the archive"),
                *ABANDON_OBJECTS_STEPS,
            )

    def close(self) -> None:
        self.reader.close()


class TieredLog:
    """Reads a partition as `Log` does, but from both tiers. Reads may raise DataNotAvailableYet."""

    __slots__ = (
        "_archived",
        "_is_leader",
        "_is_start_offset_known",
        "_log",
        "_tier",
        "log_start_offset",
    )

    def __init__(self, tier: RemoteTier, log: Log, is_leader: bool) -> None:
        self._tier = tier
        self._log = log
        self._is_leader = is_leader
        self._archived = archived = tier.archived(log, True)
        state = tier.metadata.state
        start_offset = state.archive_floors.get((log.topic_id, log.partition), 0)
        self._is_start_offset_known = True
        if archived is not None:
            start_offset = max(start_offset, archived.start_offset)
        elif start_offset < log.log_start_offset:
            restore = state.restores.get(log.topic_id)
            self._is_start_offset_known = tier.view.is_current and (
                restore is None or restore.is_download
            )
            if self._is_start_offset_known:  # the archive has nothing that the log lacks
                start_offset = log.log_start_offset
        self.log_start_offset = min(start_offset, log.log_end_offset)
        """The start offset that clients see. It may be too low until `check_start_offset_known`
        passes.
        """

    def check_start_offset_known(self) -> None:
        """Raise DataNotAvailableYet if the start offset cannot be known without a
        newer manifest.
        """
        if not self._is_start_offset_known:
            raise self._tier.manifest_needed_error(self._log)

    def archived_end_offset(self) -> int | None:
        """Return the end offset in the archive (exclusive).

        Returns None if the archive has no tiered record of the partition.
        """
        self.check_start_offset_known()
        archived = self._archived
        if archived is None or archived.end_offset <= self.log_start_offset:
            return None
        return archived.end_offset

    @property
    def epochs(self) -> LeaderEpochCache:
        """The leader epochs of both tiers, or those of the local log if there is no manifest.

        Without a manifest, an older epoch seems to end at the local start, which never makes a
        consumer rewind.
        """
        log, archived = self._log, self._archived
        if archived is None or archived.end_offset < log.log_start_offset:
            return log.epochs
        entries = [
            (entry.leader_epoch, entry.start_offset)
            for entry in archived.epochs
            if entry.start_offset < log.log_start_offset
        ]
        for leader_epoch, start_offset in log.epochs.entries:
            if not entries:
                entries.append((leader_epoch, start_offset))
                continue
            last_epoch, last_start_offset = entries[-1]
            if leader_epoch > last_epoch:
                entries.append((leader_epoch, max(start_offset, last_start_offset)))
        return LeaderEpochCache(entries)

    def read(
        self, offset: int, max_bytes: int, *, end_offset: int, at_least_one: bool = True
    ) -> LogSlice | None:
        log = self._log
        if offset < self.log_start_offset:
            raise ProtocolError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"{log.topic}-{log.partition} starts at {self.log_start_offset}, above {offset}",
            )
        if offset < log.log_start_offset:
            archived_slice = self._archive_only_records(offset + 1).read(offset, max_bytes)
            if archived_slice is not None:
                return archived_slice if at_least_one or archived_slice.size <= max_bytes else None
            self._archive_only_records(log.log_start_offset)  # raises if the manifest is too old
            offset = log.log_start_offset
        return log.read(offset, max_bytes, end_offset=end_offset, at_least_one=at_least_one)

    def aborted_transactions(self, offset: int, end_offset: int) -> list[AbortedTransaction]:
        log = self._log
        local_start = log.log_start_offset
        if offset >= local_start:
            return log.aborted_transactions(offset, end_offset)
        remote_end = min(end_offset, local_start)
        by_last_offset = {
            transaction.last_offset: AbortedTransaction(
                transaction.producer_id,
                transaction.first_offset,
                transaction.last_offset,
                transaction.first_offset,
            )
            for transaction in self._archive_only_records(remote_end).aborted_transactions(
                offset, remote_end
            )
        }
        if end_offset > local_start:
            # List each transaction once: librdkafka forgets one entry at each marker.
            for aborted in log.aborted_transactions(local_start, end_offset):
                by_last_offset.setdefault(aborted.last_offset, aborted)
        transactions = [
            *by_last_offset.values(),
            *self._aborted_without_archived_marker(remote_end),
        ]
        return sorted(transactions, key=lambda aborted: aborted.last_offset)

    def _aborted_without_archived_marker(self, end_offset: int) -> Iterator[AbortedTransaction]:
        """Yield the transactions below `end_offset` whose markers the archive lacks.

        `RemoteTier.hold` normally keeps such a transaction in the local log. If the transaction
        begins below the local start, either a restore has aborted it, or this broker's manifest is
        too old to contain the marker. Only a leader with a current manifest can rule out the second
        case. Other replicas raise DataNotAvailableYet.
        """
        tier, log, archived = self._tier, self._log, self._archived
        for transaction in archived.open_transactions if archived else ():
            if archived and transaction.first_offset < end_offset:
                is_restored = log.topic_id in tier.metadata.state.restores
                is_current_leader = self._is_leader and tier.view.is_current
                if not (
                    is_restored
                    and is_current_leader
                    and archived.end_offset == log.log_start_offset
                ):
                    raise tier.manifest_needed_error(log)
                first_offset = transaction.first_offset
                yield AbortedTransaction(
                    transaction.producer_id, first_offset, archived.end_offset, first_offset
                )

    def offset_for_timestamp(self, timestamp_ms: int, end_offset: int) -> TimestampAndOffset | None:
        log = self._log
        if self.log_start_offset < log.log_start_offset:
            archived_match = self._archive_only_records(log.log_start_offset).find_timestamp(
                timestamp_ms
            )
            if archived_match is not None:
                _, offset, _ = archived_match
                return archived_match if offset < end_offset else None
        return log.offset_for_timestamp(timestamp_ms, end_offset, self.log_start_offset)

    def max_timestamp_offset(self, end_offset: int) -> TimestampAndOffset | None:
        log = self._log
        local_match = log.max_timestamp_offset(end_offset)
        if self.log_start_offset >= log.log_start_offset:
            return local_match
        return self._archive_only_records(log.log_start_offset).find_max_timestamp(local_match)

    def _archive_only_records(self, end_offset: int) -> ArchivedRecords:
        """Return the records that only the archive has.

        Raises DataNotAvailableYet unless this broker's copy of the manifest reaches `end_offset`.
        """
        archived, log = self._archived, self._log
        if archived is None or archived.end_offset < end_offset:
            raise self._tier.manifest_needed_error(log)
        return ArchivedRecords(
            self._tier.reader, archived.extents, self.log_start_offset, log.log_start_offset
        )


def _matching_end_offset(archived: Archived, log: Log) -> int:
    """Return the offset below which the archive has the records of this log.

    After an unclean election, the archive may have other records at the same offsets.
    """
    end_offset = archived.end_offset
    for entry in reversed(archived.epochs):
        epoch_and_end = log.epochs.end_offset_for(entry.leader_epoch, log.log_end_offset)
        if epoch_and_end is not None:
            leader_epoch, epoch_end_offset = epoch_and_end
            if leader_epoch == entry.leader_epoch:
                return min(end_offset, epoch_end_offset)
        end_offset = entry.start_offset
    return end_offset
