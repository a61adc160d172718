"""Forbids pauses in functions that other tasks must not see half done."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any, Final, TypeVar

from ottla.core.errors import InvariantError

logger = logging.getLogger(__name__)

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])

is_strict = False
"""Whether every call of `pause` or `paced` is checked, so that a misplaced call raises. Tests set
this.
"""
_no_pause_code: Final[dict[int, CodeType]] = {}  # by id, because hashing code is slow
_reported: Final[set[str]] = set()


def no_pauses(function: FunctionT) -> FunctionT:
    """Forbid pauses in `function` and in all that it calls.

    This adds no cost to a call: a pause looks for such functions on its stack. A `Work` that the
    function starts has its own stack and may pause, since the function continues meanwhile.
    """
    _no_pause_code[id(function.__code__)] = function.__code__
    return function


def may_pause() -> bool:
    """Whether the caller may pause. If not, the bug is reported."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if id(frame.f_code) in _no_pause_code:
            report_misplaced_pause(
                f"a pause inside {frame.f_code.co_qualname}, which must not pause"
            )
            return False
        frame = frame.f_back
    return True


def report_misplaced_pause(bug: str) -> None:
    """Report a misplaced pause: raise in tests, and log it once in a node.

    Skipping a pause is safe, but failing inside a mutator is not.
    """
    if is_strict:
        raise InvariantError(bug)
    if bug not in _reported:
        _reported.add(bug)
        logger.error("skipped %s; please report this bug", bug, stack_info=True)
