"""Forbids pauses in functions that other tasks must not see half done.

Long synchronous code can run as a `Work` (work.py). It can then *pause* at any call depth, which
lets other tasks of the event loop run, as an `await` does. A function that changes shared state in
several steps is decorated with `no_pauses`, and a pause inside it is reported as a bug.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any, Final

from ottla.core.errors import InvariantError

logger = logging.getLogger(__name__)


is_strict = False
"""Whether every call of `pause` or `paced` is checked, so that a misplaced call raises. Tests set
this.
"""
_no_pause_code_objects: Final[dict[int, CodeType]] = {}  # by id, because hashing code is slow
_reported: Final[set[str]] = set()


def no_pauses[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Forbid pauses in `function` and in all that it calls.

    This adds no cost to a call: instead, each pause searches the call stack for a decorated
    function. A `Work` that the function starts has its own stack and may pause, since its pauses do
    not suspend the function.
    """
    _no_pause_code_objects[id(function.__code__)] = function.__code__
    return function


def may_pause() -> bool:
    """Whether the caller may pause. If not, the bug is reported."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if id(frame.f_code) in _no_pause_code_objects:
            report_misplaced_pause(
                f"a pause inside {frame.f_code.co_qualname}, which must not pause"
            )
            return False
        frame = frame.f_back
    return True


def report_misplaced_pause(bug: str) -> None:
    """Report a misplaced pause: raise in tests, and log it once in a node.

    In a node, the pause is only skipped, which is safe. An exception could leave shared state half
    changed.
    """
    if is_strict:
        raise InvariantError(bug)
    if bug not in _reported:
        _reported.add(bug)
        logger.error("skipped %s; please report this bug", bug, stack_info=True)
