"""Checks a leader's log for damage before an outdated follower discards its own log.

A follower is *outdated* if it may have missed a tombstone that compaction has removed. It must then
copy the log again. Its old log may have the only intact copy of a batch, so the leader first checks
its own.

`check_segment_range` reads the next part of a log, which makes the log record any damage in that
part.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from ottla.core.errors import ProtocolError
from storage.damage.examining import check_segment_range
from storage.process.tasks import start_in_group
lazy from broker.replication.compaction import CompactionContext
lazy from storage.log.log import Log

BYTES_PER_LOG_CHECK: Final = 4 << 20
RETRY_MS: Final = 500
LEADER_LOG_CHECK_VALID_MS: Final = 10_000
"""How long the leader's check stays valid. An outdated follower asks once a second."""


class LeaderLogChecks:
    """Runs the requested checks, and reads one log at a time."""

    def __init__(self, compaction: CompactionContext) -> None:
        self._is_checked: dict[Log, bool] = {}
        self._reading = asyncio.Lock()
        self._group: asyncio.TaskGroup | None = None
        compaction.request_damage_check = self._request_check

    async def run(self) -> None:
        """Run the requested checks until cancelled."""
        async with asyncio.TaskGroup() as self._group:
            await asyncio.Event().wait()

    def _request_check(self, log: Log) -> bool:
        """Return whether the log was checked recently. If not, start a check."""
        if log not in self._is_checked and self._group is not None:
            self._is_checked[log] = False
            start_in_group(self._group, self._check(log))
        return self._is_checked.get(log, False)

    async def _check(self, log: Log) -> None:
        with contextlib.suppress(ProtocolError):  # the log is offline or deleted
            async with self._reading:
                offset = log.log_start_offset
                while offset < min(log.deletions.removed.end_offset, log.written_end_offset):
                    offset, size = await check_segment_range(log, offset, BYTES_PER_LOG_CHECK)
                    if not size:
                        await asyncio.sleep(RETRY_MS / 1000)
            self._is_checked[log] = True
            await asyncio.sleep(LEADER_LOG_CHECK_VALID_MS / 1000)
        del self._is_checked[log]
