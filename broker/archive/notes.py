"""Collects what a restore or a mirror reports to the operator."""

from __future__ import annotations

from ottla.core.health.problems import NAMES_MAX


class OperatorNotes:
    """Collects sentences for the operator, and merges those that differ only in a name.

    A sentence may contain `{}`, which is replaced by the list of all names that were added with
    that sentence.
    """

    def __init__(self) -> None:
        self._names: dict[str, dict[str, None]] = {}

    def add(self, sentence: str, name: str = "") -> None:
        self._names.setdefault(sentence, {})[name] = None

    def sentences(self) -> tuple[str, ...]:
        return tuple(
            text.replace("{}", join_names([*names])) for text, names in self._names.items()
        )


def join_names(names: list[str]) -> str:
    more = len(names) - NAMES_MAX
    return ", ".join(names[:NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
