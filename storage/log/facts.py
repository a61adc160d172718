"""Updates the fields of a log's manifest other than its segments, such as its start offset.

The manifest's other fields are called *facts* here. A fact changes in memory at once. The write of
the manifest is added to the log's write queue, so it reaches the disk in order with the appends.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable
from functools import partial

from ottla.core.errors import ProtocolError
from storage.log.state import SharedLogState
from storage.manifest.deletions import TombstoneState, TombstoneTracker
from storage.manifest.manifest import Manifest
from storage.manifest.recorder import ManifestEdit
from storage.manifest.trust import LogTrust
from storage.recovery.apply import RecoveredLog
from storage.segments.segment import Segment


class ManifestUpdater:
    """Queues the changes of one log's manifest that concern the log as a whole."""

    def __init__(self, log: SharedLogState, manifest: Manifest) -> None:
        self._log: SharedLogState = weakref.proxy(log)
        # How far the log can be trusted to be complete and correct (manifest/trust.py).
        self.trust = manifest.trust
        self.is_refilling = manifest.is_refilling
        """Whether the log is being refilled from the archive (the cluster's backup storage).

        Until that ends, the log may lack archived records, even after a clean stop.
        """

    def load_tombstone_removal_state(self, recovered: RecoveredLog) -> TombstoneTracker:
        """Return the log's record of removed tombstones and transaction markers (deletions.py).

        Also commit the manifest if recovery has changed it. Blocks.
        """
        log, recorded_state = self._log, recovered.recorder.manifest.deletions
        deletions = TombstoneTracker(
            recorded_state or TombstoneState(),
            log.key.encode(),
            log.clock,
            self._record_tombstone_removals,
        )
        if recorded_state is None:
            assumed_state = deletions.assume_tombstones_removed(log.log_end_offset)
            log.recorder.try_change(partial(Manifest.changed, deletions=assumed_state))
        elif recovered.is_changed:
            log.recorder.commit()
        return deletions

    def record(self, edit: ManifestEdit, *, is_hint: bool = False) -> None:
        """Queue a change of the manifest.

        With `is_hint`, the write is not synced, and is skipped if the disk is full.
        """
        recorder = self._log.recorder
        if is_hint:
            self._queue(partial(recorder.try_change, edit, is_durable=False))
        else:
            self._queue(partial(recorder.change, edit))

    def _queue(self, commit: Callable[[], object]) -> None:
        self._log.writes.add(commit, may_repeat=True, keeps_segments=True)
        self._log.submit()

    def record_log_start_offset(self) -> bool:
        """Queue a commit of the log start offset and `deleted_below`.

        Returns False if the log has no manifest that needs the commit.
        """
        log = self._log
        if not (log.health.usable and log.directory.has_manifests):
            return False
        edit = partial(
            Manifest.started_at,
            start_offset=log.log_start_offset,
            deleted_below=log.deleted_below,
        )
        with contextlib.suppress(ProtocolError):
            self._queue(partial(log.recorder.try_change, edit))
        return True

    def _record_tombstone_removals(self, state: TombstoneState) -> None:
        self.record(partial(Manifest.changed, deletions=state))

    def forget_checksums(self, segment: Segment) -> None:
        """Forget a segment's checksums. Call this before other batches are written into the
        segment.

        The next check of all its batches records new checksums.
        """
        segment.checksums.replace(None)
        self._log.writes.outdate_flush()  # it would list the checksums again
        self.record(partial(Manifest.without_segment_digest, base_offset=segment.base_offset))

    def note_log_matches_leader(self) -> None:
        """Mark the log as fully trusted again (`LogTrust.SOUND`).

        Call this after the log was found to agree with a leader's log, or when this replica becomes
        the leader because no other replica can.
        """
        if self.trust is not LogTrust.SOUND:
            self.trust = LogTrust.SOUND
            with contextlib.suppress(ProtocolError):  # the next append finds the log offline
                self.record(partial(Manifest.changed, trust=LogTrust.SOUND), is_hint=True)

    def set_refilling_from_leader(self, is_refilling: bool) -> None:
        """Record whether the log is being refilled from the archive."""
        if is_refilling != self.is_refilling:
            self.is_refilling = is_refilling
            with contextlib.suppress(ProtocolError):  # the next append finds the log offline
                self.record(partial(Manifest.changed, is_refilling=is_refilling))

    def write_manifest_at_next_sync(self) -> None:
        """Make the next sync write this log's manifest, after the directory has begun to use
        manifests.
        """
        log = self._log
        if log.log_start_offset != log.recorder.manifest.start_offset:
            self.record_log_start_offset()
        log.segment_list.active.expected.has_blocks = log.directory.has_blocks
        log.damage.compute_missing_checksums()
        log.note_changed()
