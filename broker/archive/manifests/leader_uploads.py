"""Asks the leaders to upload the records that the next archive manifest needs.

This runs on the archive coordinator. A *cut* is the set of all partitions' offsets at one
consistent moment. An upload is *routine* if no caller waits for its manifest. The *lag limit* is
`ottla.archive.lag.max.ms`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from typing import Final

from broker.archive.cuts import CALL_MS_MAX, BrokerCall, Cut
from broker.archive.manifests.draft import ManifestDraft, PendingUpload
from broker.generated import archiving_pb2 as pb
from broker.settings.archive import ArchiveSettings
from ottla.core.errors import ProtocolError

UPLOAD_MS_MIN: Final = 5_000
"""Leaders upload for the interval between manifests, but at least this long."""
LAG_LIMIT_TO_THROTTLED_TIME_RATIO: Final = 6
"""A routine upload is throttled during its first `lag limit / LAG_LIMIT_TO_THROTTLED_TIME_RATIO`
ms.

The interval between manifests takes half of the lag limit, which leaves a third for the rest of the
upload.
"""
UPLOAD_TIMEOUT_MARGIN_MS: Final = 180_000
COMPACTED_UPLOAD_BYTES_PER_MS_MIN: Final = 1_000
"""The upload rate that the time-out assumes for compacted logs, which are uploaded whole. A leader
also gets UPLOAD_TIMEOUT_MARGIN_MS for its last objects. After the time-out, the manifest continues
without that leader.
"""


class LeaderUploads:
    """Sends each leader its ranges, and adds the results to the draft of the manifest.

    A routine upload begins slowly, and continues at full speed once `hurry` is set.
    """

    def __init__(self, call: BrokerCall, settings: ArchiveSettings) -> None:
        self.hurry = asyncio.Event()
        """Set once a caller waits for the end of a routine manifest."""
        self._call = call
        self._settings = settings

    async def upload_all(
        self, draft: ManifestDraft, wanted: list[PendingUpload], cut: Cut, *, is_routine: bool
    ) -> None:
        """Return when each leader has responded or failed. A failure sets `draft.error`."""
        by_leader = _group_by_leader(wanted, cut)
        slow_ms = (
            self._settings.lag_ms_max // LAG_LIMIT_TO_THROTTLED_TIME_RATIO if is_routine else 0
        )
        uploads = asyncio.gather(*(self._upload(draft, *item, slow_ms) for item in by_leader))
        throttled_leader_ids = [leader_id for leader_id, _ in by_leader if slow_ms]
        hurry_tasks = [
            asyncio.create_task(self._forward_stop_throttling(leader_id))
            for leader_id in throttled_leader_ids
        ]
        try:
            await uploads
        finally:
            for task in hurry_tasks:
                task.cancel()

    async def _forward_stop_throttling(self, leader_id: int) -> None:
        """Wait until `hurry` is set, and then ask the leader to upload at full speed."""
        await self.hurry.wait()
        with contextlib.suppress(ProtocolError):
            await self._call(leader_id, pb.Request(hurry=True), CALL_MS_MAX)

    async def _upload(
        self, draft: ManifestDraft, leader_id: int, uploads: list[PendingUpload], slow_ms: int
    ) -> None:
        """Ask one leader to upload its ranges, throttled for the first `slow_ms`."""
        upload = pb.Upload(
            generation=draft.manifest.generation,
            duration_ms_max=max(self._settings.lag_ms_max // 2, UPLOAD_MS_MIN),
            ranges=[pending.range for pending in uploads],
            slow_ms=slow_ms,
        )
        whole_ms = (
            sum(pending.whole_log_upload_bytes for pending in uploads)
            // COMPACTED_UPLOAD_BYTES_PER_MS_MIN
        )
        timeout_ms = upload.duration_ms_max + UPLOAD_TIMEOUT_MARGIN_MS + whole_ms
        try:
            response = await self._call(leader_id, pb.Request(upload=upload), timeout_ms)
        except ProtocolError as error:
            draft.error = f"broker {leader_id} cannot upload: {error.message or error.code.name}"
        else:
            await draft.add(uploads, pb.Uploaded.FromString(response).results)


def _group_by_leader(
    uploads: list[PendingUpload], cut: Cut
) -> list[tuple[int, list[PendingUpload]]]:
    """Group the ranges by leader.

    Topics with little to upload come first, so that a large topic delays only itself.
    """
    lags: defaultdict[bytes, int] = defaultdict(int)
    for pending in uploads:
        lags[pending.range.topic_id] += pending.range.to_offset - pending.range.archived_offset
    by_leader: defaultdict[int, list[PendingUpload]] = defaultdict(list)
    for pending in sorted(
        uploads, key=lambda pending: (lags[pending.range.topic_id], pending.range.topic_id)
    ):
        by_leader[cut.positions[pending.range.topic_id, pending.range.index].leader_id].append(
            pending
        )
    return sorted(by_leader.items())
