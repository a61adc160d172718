"""The logs of replicas that a reassignment has removed from this broker."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from broker.replication.logs.replica_logs import PartitionKey
    from storage.log.log import Log
    from storage.manager.manager import LogManager


class LogsKeptForRepair:
    """Keeps the log of a removed replica open, in case the leader's log needs a repair from it.

    A replica that a reassignment removes may have the only intact copy of a batch. Its log is
    therefore deleted only after the leader's log has been checked for damage
    (broker/repair/handover.py).

    `clean_up` is called when a log is closed but not deleted, so that FolderCleanup handles its
    folder.
    """

    def __init__(self, logs: LogManager, clean_up: Callable[[], object]) -> None:
        self.on_kept: Callable[[Log, bool], object] | None = None
        """Called for each kept log, with True if a new replica copied the leader's whole log."""
        self._logs = logs
        self._clean_up = clean_up
        self._kept: dict[PartitionKey, Log] = {}

    def __iter__(self) -> Iterator[Log]:
        return iter([*self._kept.values()])

    def get(self, key: PartitionKey) -> Log | None:
        return self._kept.get(key)

    def keep(self, log: Log, *, is_copied: bool) -> bool:
        """Keep the log open as a source for repairs, and return whether it is kept. It is not kept
        if it is empty or unusable, or if `on_kept` is not set.

        `is_copied` means that a new replica has copied the leader's whole log. Copying reveals any
        damage, so the leader need not scan its log again. The leader may still need this log to
        repair the damage that was found.
        """
        if (
            self.on_kept is None
            or not log.health.usable
            or log.log_start_offset == log.log_end_offset
        ):
            return False
        self._kept[log.topic_id, log.partition] = log
        self.on_kept(log, is_copied)
        return True

    def delete(self, log: Log) -> None:
        if self._forget(log):
            why = "its partition has moved to other brokers"
            self._logs.delete_log(log.topic_id, log.partition, why)

    def release(self, log: Log) -> None:
        """Close the log without deleting it. FolderCleanup handles its folder."""
        if self._forget(log):
            self._logs.release_log(log.topic_id, log.partition)
            self._clean_up()

    def _forget(self, log: Log) -> bool:
        key = (log.topic_id, log.partition)
        if self._kept.get(key) is not log:
            return False
        del self._kept[key]
        return True
