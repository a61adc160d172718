"""The file in which a controller keeps the cluster's time, so that a start notices a jump.

    timestamp_ms  int64
    has_majority  int8
    jump_ms       int64
    wait_ms       int64
    crc           uint32   CRC-32 of the fields before it

All numbers are big-endian. An outdated file only lengthens a wait.
"""

from __future__ import annotations

import asyncio
import logging
import struct
import zlib
from typing import Final

from controller.active.timekeeper import RESTART_MS_MAX, Timekeeper
from ottla.core.clock import ClusterTime
from storage.vfs import Vfs, read_file, replace_file

logger = logging.getLogger(__name__)

TIME_FILE_NAME: Final = "clock.state"
SAVE_INTERVAL_MS: Final = RESTART_MS_MAX // 3
_POLL_SECONDS: Final = 1.0
_FIELDS: Final = struct.Struct(">q?qq")


class TimeFile:
    """Loads and saves the cluster's time in a controller's metadata folder."""

    def __init__(self, vfs: Vfs, folder: str) -> None:
        self._vfs = vfs
        self._path = f"{folder}/{TIME_FILE_NAME}"

    def load(self) -> ClusterTime | None:
        """Return the stored time, or None if there is no file. Blocks.

        A damaged file results in time 0, which confirms no time at all.
        """
        try:
            data = read_file(self._vfs, self._path)
            time = ClusterTime(*_FIELDS.unpack_from(data))
            if data == _encode(time):
                return time
        except FileNotFoundError:
            return None
        except (OSError, struct.error):
            pass
        logger.warning("%s is damaged, so the time needs a new confirmation", self._path)
        return ClusterTime(0)

    def save(self, time: ClusterTime) -> None:
        """Write the time to the file, and only log a failure. Blocks."""
        try:
            replace_file(self._vfs, self._path, _encode(time))
        except OSError as error:
            logger.info("%s is written later: %s", self._path, error)

    async def run(self, keeper: Timekeeper) -> None:
        """Save the time whenever it has moved by `SAVE_INTERVAL_MS`. Runs until cancelled."""
        saved = keeper.time
        while True:
            time = keeper.time
            if time and (
                saved is None or abs(time.timestamp_ms - saved.timestamp_ms) >= SAVE_INTERVAL_MS
            ):
                await asyncio.to_thread(self.save, saved := time)
            # Poll faster until the first save: the first process of a new cluster may be
            # short-lived.
            await asyncio.sleep(_POLL_SECONDS if saved else _POLL_SECONDS / 20)


def _encode(time: ClusterTime) -> bytes:
    fields = _FIELDS.pack(*time)
    return fields + zlib.crc32(fields).to_bytes(4, "big")
