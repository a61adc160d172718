"""Computes the line-by-line difference of two texts, for comparing the versions of a schema."""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import Final, Literal, NamedTuple

COMPARED_LINES_MAX: Final = 3_000
"""The most lines between the first and the last change that are compared in detail.

Comparing takes quadratic time, so a longer section is shown as wholly removed and added.
"""
CONTEXT_LINES: Final = 8


class DiffLine(NamedTuple):
    kind: Literal["same", "added", "removed", "skipped"]
    text: str


def diff_lines(old: list[str], new: list[str]) -> list[DiffLine]:
    """Return the marked lines, or an empty list if the texts are equal.

    Lines that are far from a change are skipped.
    """
    if old == new:
        return []
    start = _common_prefix_length(old, new)
    end = _common_prefix_length(old[start:][::-1], new[start:][::-1])
    before, after = old[start : len(old) - end], new[start : len(new) - end]
    steps = [("replace", 0, len(before), 0, len(after))]
    if max(len(before), len(after)) <= COMPARED_LINES_MAX:
        steps = [*SequenceMatcher(None, before, after).get_opcodes()]
    lines = _collapse_unchanged(old[:start])
    for kind, old_start, old_stop, new_start, new_stop in steps:
        if kind == "equal":
            lines += _collapse_unchanged(before[old_start:old_stop])
        else:
            lines += (DiffLine("removed", text) for text in before[old_start:old_stop])
            lines += (DiffLine("added", text) for text in after[new_start:new_stop])
    return lines + _collapse_unchanged(old[len(old) - end :])


def _common_prefix_length(old: list[str], new: list[str]) -> int:
    pairs = enumerate(zip(old, new, strict=False))
    return next((number for number, (a, b) in pairs if a != b), min(len(old), len(new)))


def _collapse_unchanged(texts: list[str]) -> list[DiffLine]:
    lines = [DiffLine("same", text) for text in texts]
    if (skipped := len(lines) - 2 * CONTEXT_LINES) > CONTEXT_LINES:
        lines[CONTEXT_LINES:-CONTEXT_LINES] = [DiffLine("skipped", f"{skipped:,} unchanged lines")]
    return lines
