"""Computes the line-by-line difference of two texts, for comparing the versions of a schema."""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import Final, Literal, NamedTuple

COMPARED_LINES_MAX: Final = 3_000
"""The most lines between the first and the last change that are compared. More lines count as
replaced, because comparing takes quadratic time.
"""
CONTEXT_LINES: Final = 8


class Line(NamedTuple):
    kind: Literal["same", "added", "removed", "skipped"]
    text: str


def differences(old: list[str], new: list[str]) -> list[Line]:
    """Return the marked lines, or an empty list if the texts are equal.

    Lines that are far from a change are skipped.
    """
    if old == new:
        return []
    start = _common(old, new)
    end = _common(old[start:][::-1], new[start:][::-1])
    before, after = old[start : len(old) - end], new[start : len(new) - end]
    steps = [("replace", 0, len(before), 0, len(after))]
    if max(len(before), len(after)) <= COMPARED_LINES_MAX:
        steps = [*SequenceMatcher(None, before, after).get_opcodes()]
    lines = _unchanged(old[:start])
    for kind, old_start, old_stop, new_start, new_stop in steps:
        if kind == "equal":
            lines += _unchanged(before[old_start:old_stop])
        else:
            lines += (Line("removed", text) for text in before[old_start:old_stop])
            lines += (Line("added", text) for text in after[new_start:new_stop])
    return lines + _unchanged(old[len(old) - end :])


def _common(old: list[str], new: list[str]) -> int:
    pairs = enumerate(zip(old, new, strict=False))
    return next((number for number, (a, b) in pairs if a != b), min(len(old), len(new)))


def _unchanged(texts: list[str]) -> list[Line]:
    lines = [Line("same", text) for text in texts]
    if (skipped := len(lines) - 2 * CONTEXT_LINES) > CONTEXT_LINES:
        lines[CONTEXT_LINES:-CONTEXT_LINES] = [Line("skipped", f"{skipped:,} unchanged lines")]
    return lines
