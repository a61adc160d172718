"""The thresholds of a node's garbage collector.

Long computations, such as the handling of a huge request, run on the event loop in short slices
(storage/process/slicing). Between its slices, such work is *paused*. Other thresholds apply
meanwhile.
"""

from __future__ import annotations

import asyncio
import gc
from typing import Final

from storage.process.slicing import turns

GC_THRESHOLDS: Final = (10_000, 0, 10)
"""The collector's thresholds in a node.

Waiting requests have about 20 objects each. With Python's own thresholds, the collector would visit
them again and again, for 4 % of the CPU time with 1,000 busy connections.
"""
_PAUSED_WORK_GC_THRESHOLDS: Final = (2_500, 0, 1_200)
"""The collector's thresholds while work is paused.

The objects of the paused work all stay alive, so a young collection of the usual size would take 10
ms. A full collection would visit all of them, although they are freed when the work ends.
"""
_GC_THRESHOLD_RESET_SECONDS: Final = 2.0
"""How long the thresholds for paused work still apply after the last pause.

The work may be waiting for the controller, and continue afterwards.
"""

_reset_timer: asyncio.TimerHandle | None = None


def tune_collector() -> None:
    """Apply the node's thresholds to this process's garbage collector."""
    gc.set_threshold(*GC_THRESHOLDS)
    turns.on_paused_work = _on_paused_work


def _on_paused_work(is_paused: bool) -> None:
    global _reset_timer
    if _reset_timer is not None:
        _reset_timer.cancel()
    if is_paused:
        gc.set_threshold(*_PAUSED_WORK_GC_THRESHOLDS)
    else:
        loop = asyncio.get_running_loop()
        _reset_timer = loop.call_later(
            _GC_THRESHOLD_RESET_SECONDS, gc.set_threshold, *GC_THRESHOLDS
        )
