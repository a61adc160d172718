"""Takes, stores, sends and installs the Raft snapshots of one controller (*voter*).

A *compaction* writes a snapshot of the applied state, and a new Raft log without the entries that
the snapshot covers. A *purge* is a compaction that is forced in order to remove a deleted secret
from both files.

An entry of the Raft log is a tuple (command, index, term).
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

from controller.quorum import library
from controller.quorum.applied import AppliedState
from controller.quorum.library import Node
from controller.quorum.raft_log import PendingLogFile, RaftLog
from controller.quorum.remedies import damaged_file_error
from controller.quorum.snapshot import (
    FILE_NAME,
    IncomingSnapshot,
    OutgoingSnapshot,
    Snapshot,
    load_snapshot,
    write_snapshot,
)
from controller.quorum.timings import Timings
from ottla.core.errors import ConfigError, DecodeError
from storage.process.descriptors import retry_on_descriptor_shortage
from storage.vfs import Vfs

_log = logging.getLogger(__name__)

_PURGED_COMMAND_PLACEHOLDER: Final = library.NO_OP + b"purged"
"""In a purge, this replaces the command of the second-to-last entry of the snapshot, which may
contain the secret. That is safe, because the entry becomes the Raft log's first, which is never
sent or applied.
"""


def run_inline(task: Callable[[], None]) -> Future[None]:
    """Run the task at once in the caller's thread, and return its completed future."""
    future: Future[None] = Future()
    try:
        task()
    except Exception as error:
        future.set_exception(error)
    else:
        future.set_result(None)
    return future


class SnapshotStore:
    """The snapshot of one voter: recovery at the start, compaction, sending and installing.

    It replaces the Serializer of the Raft library pysyncobj, which is unsafe: it forks a threaded
    process, uses pickle, and lets a voter with an unreadable snapshot vote with an empty state.
    Compaction copies the state on the quorum's thread. The slow part, writing and syncing new
    files, runs in `worker`.

    `has_credit(voter)` returns whether more may be queued for that voter.
    """

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        timings: Timings,
        *,
        worker: Callable[[Callable[[], None]], Future[None]] = run_inline,
        has_credit: Callable[[int], bool] = lambda _: True,
    ) -> None:
        self._vfs = vfs
        self._folder = folder
        self._timings = timings
        self._worker = worker
        self._has_credit = has_credit
        self._snapshot_index = 1
        self._bytes_after_compaction = 0
        self._is_purge_unfinished = False
        self._retry_at = float("-inf")
        # The worker's future, the new Raft log file, and the index of the new snapshot.
        self._running_compaction: tuple[Future[None], PendingLogFile, int] | None = None
        self._outgoing: dict[Node, OutgoingSnapshot] = {}
        self._incoming = IncomingSnapshot()
        self.was_restored = False
        self.is_rewrite_due = False
        """Whether the snapshot or the Raft log is damaged. Any thread may set it. A compaction then
        rewrites both from memory.
        """

    # Start

    def recover(self, raft_log: RaftLog, state: AppliedState) -> int:
        """Restore the state from the snapshot and make the Raft log match it. Returns the last
        applied index.

        A snapshot from a leader is installed in two steps: the file, then the Raft log. A crash
        between them leaves a Raft log without the snapshot's last entry. The snapshot then replaces
        all entries of the Raft log. If the Raft log begins after the snapshot, entries are missing.
        Raises ConfigError if a file is damaged or something is missing.
        """
        loaded = load_snapshot(self._vfs, self._folder)
        path = f"{self._folder}/{FILE_NAME}"
        first_index = raft_log[0][1] if len(raft_log) else 0
        if loaded is None:
            if first_index > 1:
                raise damaged_file_error(
                    path, f"it is missing, but the Raft log begins at {first_index}"
                )
            return 1
        snapshot, _ = loaded
        if first_index > snapshot.index:
            raise damaged_file_error(
                path, f"it ends at {snapshot.index}, but the Raft log begins at {first_index}"
            )
        if not _contains_last_entry(raft_log, snapshot):
            raft_log.replace_entries(snapshot.entries)
        try:
            state.restore(snapshot)
        except ConfigError:
            raise
        except Exception as error:
            raise damaged_file_error(
                path, f"the controller cannot read its state: {error}"
            ) from error
        self._on_new_snapshot(snapshot.index, raft_log)
        # A crash interrupted a purge: the snapshot is purged, but the Raft log is not.
        if snapshot.previous[0] == _PURGED_COMMAND_PLACEHOLDER and raft_log[0] != snapshot.previous:
            self._is_purge_unfinished = True
        return snapshot.index

    # Compaction

    @property
    def has_snapshot(self) -> bool:
        return self._snapshot_index > 1

    @property
    def is_compacting(self) -> bool:
        return self._running_compaction is not None

    def step(self, raft_log: RaftLog, state: AppliedState, applied: int, now: float) -> None:
        """Begin a compaction that is due, or finish one whose files are written.

        `applied` is the index of the last applied entry.
        """
        if self._running_compaction is not None:
            if self._running_compaction[0].done():
                self._finish_compaction(raft_log, now)
            return
        grown_bytes = raft_log.bytes_used - self._bytes_after_compaction
        is_due = applied > self._snapshot_index and (
            applied - self._snapshot_index >= self._timings.entries_between_snapshots
            or grown_bytes >= self._timings.snapshot_bytes
        )
        position = applied - raft_log[0][1]
        is_purge = self._snapshot_index <= state.purge_index < applied or self._is_purge_unfinished
        if not (is_due or is_purge or self.is_rewrite_due) or position < 1 or now < self._retry_at:
            return
        command, index, term = raft_log[position - 1]
        previous = (_PURGED_COMMAND_PLACEHOLDER if is_purge else command, index, term)
        try:
            snapshot = state.snapshot(previous, raft_log[position])
            content = snapshot.encode()
        except Exception:
            _log.critical(
                "the controller's state could not be copied; the Raft log grows", exc_info=True
            )
            self._retry_at = now + self._timings.snapshot_retry_ms / 1000
            return
        compaction = raft_log.begin_compaction(previous)

        def write() -> None:
            write_snapshot(self._vfs, self._folder, content)
            compaction.write()

        self._running_compaction = (self._worker(write), compaction, snapshot.index)

    def _finish_compaction(self, raft_log: RaftLog, now: float) -> None:
        assert self._running_compaction is not None
        future, compaction, index = self._running_compaction
        self._running_compaction = None
        try:
            future.result()
            raft_log.finish_compaction(compaction)
        except OSError as error:
            if raft_log.is_broken:
                raise
            # The old Raft log is intact and stays in use. The usual reason is a full disk.
            _log.error("the metadata log could not be compacted and is retried later: %s", error)
            raft_log.abandon_compaction()
            self._retry_at = now + self._timings.snapshot_retry_ms / 1000
            return
        self._on_new_snapshot(index, raft_log)
        self._outgoing.clear()

    def wait_for_worker(self) -> None:
        """Wait until the worker has finished with the files."""
        if self._running_compaction is not None:
            self._running_compaction[0].exception()

    def _on_new_snapshot(self, index: int, raft_log: RaftLog) -> None:
        self._snapshot_index = index
        self.is_rewrite_due = self._is_purge_unfinished = False
        self._bytes_after_compaction = raft_log.bytes_used

    # Sending

    def next_piece_for(self, node: Node) -> tuple[bytes, bool, bool] | None:
        """Return the next piece for a voter, whether it is the first, and whether it is the last.

        Returns None while too much is queued for the voter, or if there is no snapshot.
        """
        if not self._has_credit(node.id):
            return None
        outgoing = self._outgoing.get(node)
        if outgoing is None:
            loaded = self._load_snapshot_to_send()
            if loaded is None:
                return None
            snapshot, content = loaded
            outgoing = self._outgoing[node] = OutgoingSnapshot(
                snapshot.index, snapshot.term, content
            )
        piece = outgoing.next_piece()
        if piece[2]:
            del self._outgoing[node]
        return piece

    def _load_snapshot_to_send(self) -> tuple[Snapshot, bytes] | None:
        if not self.is_rewrite_due:
            try:
                return load_snapshot(self._vfs, self._folder)
            except ConfigError:
                _log.error(
                    "%s/%s is damaged, and is written anew from memory", self._folder, FILE_NAME
                )
                self.is_rewrite_due = True
        return None

    def cancel_sending(self, node: Node) -> None:
        self._outgoing.pop(node, None)

    # Installing

    def install(
        self, piece: bytes, raft_log: RaftLog, state: AppliedState, applied: int
    ) -> int | None:
        """Process a piece of a snapshot. With the last piece, returns the index up to which this
        voter's log equals the leader's; before that, None.

        `was_restored` then tells whether the snapshot replaced the state. The state never goes
        backwards: if the snapshot's last entry is already applied or in the log, nothing is
        replaced. The snapshot then only proves that this entry is committed.
        """
        self.was_restored = False
        if not piece:
            return None
        try:
            content = self._incoming.feed(piece)
            if content is None:
                return None
            snapshot = Snapshot.decode(content)
        except DecodeError as error:
            _log.error("rejected a snapshot from the leader: %s", error)
            self._incoming.reset()
            return None
        if snapshot.index <= applied or _contains_last_entry(raft_log, snapshot):
            return snapshot.index
        self.wait_for_worker()
        self._running_compaction = None
        raft_log.retry_while_disk_full(
            lambda: retry_on_descriptor_shortage(write_snapshot, self._vfs, self._folder, content)
        )
        raft_log.replace_entries(snapshot.entries)
        state.restore(snapshot)
        self._on_new_snapshot(snapshot.index, raft_log)
        self._outgoing.clear()
        self.was_restored = True
        return snapshot.index


def _contains_last_entry(raft_log: RaftLog, snapshot: Snapshot) -> bool:
    """Return whether the log contains the last entry of the snapshot."""
    if not len(raft_log):
        return False
    position = snapshot.index - raft_log[0][1]
    return 0 <= position < len(raft_log) and raft_log[position][2] == snapshot.term
