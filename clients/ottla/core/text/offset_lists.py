"""Reads and writes offsets in the form ``orders:0=4,1=none``, with which a reset is undone."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Mapping
from typing import Final

from ottla.core.errors import ConfigError

NO_OFFSET: Final = "none"
"""Stands for a partition in which the group has no offset."""
_PAIR_PATTERN: Final = re.compile(rf"([0-9]{{1,9}})=([0-9]{{1,19}}|{NO_OFFSET})")
_PAIRS_PER_OPTION: Final = 1_000
"""Linux limits one argument of a command to 128 KiB."""


def offset_text(offset: int | None) -> str:
    return NO_OFFSET if offset is None else str(offset)


def parse_offset_lists(texts: Iterable[str]) -> dict[tuple[str, int], int | None]:
    """Parse the values of ``--set``. Raises ConfigError."""
    offsets: dict[tuple[str, int], int | None] = {}
    for text in texts:
        topic, _, pairs = text.partition(":")
        for pair in pairs.split(","):
            match = _PAIR_PATTERN.fullmatch(pair.strip())
            if match is None:
                raise ConfigError(
                    f"'{text}': expected partitions with offsets, such as orders:0=4,1={NO_OFFSET}"
                )
            key = (topic, int(match[1]))
            if key in offsets:
                raise ConfigError(f"partition {key[1]} of topic '{topic}' is named twice")
            offsets[key] = None if match[2] == NO_OFFSET else int(match[2])
    return offsets


def undo_arguments(group_id: str, replaced: Mapping[tuple[str, int], int | None]) -> list[str]:
    """Return the arguments of `ottla` that give a group the offsets that a reset has replaced.

    A group id that begins like an option comes last, after ``--``.
    """
    options = []
    for topic, keys in itertools.groupby(sorted(replaced), key=lambda key: key[0]):
        pairs = (f"{key[1]}={offset_text(replaced[key])}" for key in keys)
        for batch in itertools.batched(pairs, _PAIRS_PER_OPTION, strict=False):
            options += ["--set", f"{topic}:{','.join(batch)}"]
    if group_id.startswith("-"):
        return ["group", "reset-offsets", *options, "--execute", "--", group_id]
    return ["group", "reset-offsets", group_id, *options, "--execute"]
