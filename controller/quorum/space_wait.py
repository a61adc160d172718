"""Makes a controller (*voter*) wait for space when its metadata disk is full, instead of failing.

The rest of the node keeps running. The Raft thread blocks inside the write, so it acknowledges
nothing that is not stored. The other voters and the brokers treat it like a voter whose disk hangs
(SAFETY.md, rule 25).
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from typing import Final

from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.errors import DISK_FULL_ERRNOS

logger = logging.getLogger(__name__)


RETRY_SECONDS: Final = 1.0


class StoppedOnFullDisk(OSError):
    """The voter was stopped while it waited for space. Its files are as after a crash."""


class DiskSpaceWaiter:
    """Repeats the writes of one voter. Any thread may call `cancel` and `problems`."""

    def __init__(self, node_id: int) -> None:
        self._problem = Problem.with_steps(
            ProblemKind.CONTROLLER_STUCK,
            f"the disk of metadata.log.dir of controller {node_id} is full",
            manual_step(
                Action.ENLARGE_DISK,
                "remove other files from that disk, or enlarge it: the controller continues by "
                "itself",
                node_ids=[node_id],
            ),
        )
        self._is_waiting = False
        self._cancelled = threading.Event()

    def repeat[T](self, write: Callable[[], T]) -> T:
        """Call `write` until the disk has space for it. Raises StoppedOnFullDisk after `cancel`.

        `write` must be safe to repeat. If it syncs data, it must also write that data each time,
        because a failed sync may have discarded it.
        """
        try:
            while True:
                try:
                    result = write()
                except OSError as error:
                    if error.errno not in DISK_FULL_ERRNOS:
                        raise
                    self._wait(error)
                else:
                    if self._is_waiting:
                        logger.info("the disk has space again, and this voter continues")
                    return result
        finally:
            self._is_waiting = False

    def cancel(self) -> None:
        """End the current wait and all later waits."""
        self._cancelled.set()

    def problems(self) -> Iterator[Problem]:
        if self._is_waiting:
            yield self._problem

    def _wait(self, error: OSError) -> None:
        if not self._is_waiting:
            self._is_waiting = True
            logger.error("%s; %s", self._problem.cause, self._problem.remedy)
        if self._cancelled.wait(RETRY_SECONDS):
            raise StoppedOnFullDisk(*error.args) from error
