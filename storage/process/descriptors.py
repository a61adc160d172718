"""Retries a file operation that must not be skipped while the process lacks file descriptors."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from storage.errors import OUT_OF_DESCRIPTORS_ERRNOS

RETRY_PAUSE_MS: Final = 100
WAIT_MS_MAX: Final = 60_000


def retry_on_descriptor_shortage[*Arguments](
    step: Callable[[*Arguments], object], *arguments: *Arguments
) -> None:
    """Call `step`, and repeat it while no file descriptor is free.

    Blocks, so the event loop must not call it. Raises the error for a lack of descriptors after
    `WAIT_MS_MAX`, and every other OSError at once.
    """
    for _ in range(WAIT_MS_MAX // RETRY_PAUSE_MS):
        try:
            step(*arguments)
        except OSError as error:
            if error.errno not in OUT_OF_DESCRIPTORS_ERRNOS:
                raise
            time.sleep(RETRY_PAUSE_MS / 1000)
        else:
            return
    step(*arguments)
