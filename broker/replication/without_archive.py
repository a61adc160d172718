"""The fallback for a broker that has tiered topics but no `ottla.archive.url` setting.

The *archive* is the object storage that holds the older records of tiered topics. The missing
setting is an operator's mistake. The broker deletes no records of these topics and serves the
records on its own disks. Requests for records in object storage get a retriable error.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from controller.metadata.state import TOPIC
from ottla.core.configs.topic_configs import is_tiered
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.steps import Action, manual_step
from storage.log.retention import ArchiveRetentionConstraint
from storage.lookups import DataNotAvailableYet
lazy from broker.control.metadata_cache import MetadataCache
lazy from storage.log.log import Log, LogSlice
lazy from storage.segments.search import TimestampAndOffset


class NoRemoteTier:
    """The RemoteTier of a broker without an archive."""

    def __init__(self, metadata: MetadataCache) -> None:
        self._metadata = metadata

    def hold(self, log: Log) -> ArchiveRetentionConstraint:
        """Return which records retention and compaction must keep.

        Retention and compaction are suspended for a topic that is restored from a backup.
        """
        return ArchiveRetentionConstraint(
            is_suspended=log.topic_id in self._metadata.state.restores
        )

    def open(self, log: Log, *, is_leader: bool = False) -> LocalTier:
        return LocalTier(log)

    def is_tiered(self, log: Log) -> bool:
        return False

    def call_after_next_manifest(self, waiter: Callable[[], object]) -> None:
        """Do nothing: there is no archive that could change."""

    def problems(self) -> Iterator[Problem]:
        state = self._metadata.state
        configs = state.configs.items() if state.archive_head is not None else ()
        if names := [
            name for (kind, name), values in configs if kind == TOPIC and is_tiered(values)
        ]:
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_BEHIND,
                f"this broker has no archive, so it serves only the local records of "
                f"{named('tiered topic', names)} and deletes none",
                manual_step(
                    Action.CHANGE_SETTINGS,
                    "set ottla.archive.url as on the other brokers, and restart this one",
                ),
            )


class LocalTier:
    """A TieredLog that reads only the local log. Archived offsets raise DataNotAvailableYet."""

    log_start_offset = 0

    def __init__(self, log: Log) -> None:
        self._log = log
        self.epochs = log.epochs
        self.aborted_transactions = log.aborted_transactions

    def check_start_offset_known(self) -> None:
        """Raise DataNotAvailableYet if the archive may have records below the start of the local
        log.
        """
        if self._log.log_start_offset:
            raise DataNotAvailableYet("the topic is tiered, and this broker has no archive", {}, 0)

    def archived_end_offset(self) -> int | None:
        self.check_start_offset_known()
        return None

    def read(
        self, offset: int, max_bytes: int, *, end_offset: int, at_least_one: bool = True
    ) -> LogSlice | None:
        if 0 <= offset < self._log.log_start_offset:
            self.check_start_offset_known()
        return self._log.read(offset, max_bytes, end_offset=end_offset, at_least_one=at_least_one)

    def offset_for_timestamp(self, timestamp_ms: int, end_offset: int) -> TimestampAndOffset | None:
        self.check_start_offset_known()
        return self._log.offset_for_timestamp(timestamp_ms, end_offset)

    def max_timestamp_offset(self, end_offset: int) -> TimestampAndOffset | None:
        self.check_start_offset_known()
        return self._log.max_timestamp_offset(end_offset)
