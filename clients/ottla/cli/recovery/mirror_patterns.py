"""The options that select a link's topics and groups."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from ottla.cli.terminal.output import visible


def _pattern_option(name: str, meaning: str) -> Any:
    return typer.Option(name, metavar="PATTERN", help=f"{meaning} Repeatable.")


Topics = Annotated[
    list[str] | None, _pattern_option("--topic", "Topics to copy, such as 'shop.*'.")
]
ExcludedTopics = Annotated[
    list[str] | None, _pattern_option("--exclude-topic", "Topics to leave out.")
]
Groups = Annotated[list[str] | None, _pattern_option("--group", "Groups whose offsets are copied.")]
ExcludedGroups = Annotated[
    list[str] | None, _pattern_option("--exclude-group", "Groups to leave out.")
]


def non_empty_patterns(patterns: Sequence[str] | None) -> tuple[str, ...] | None:
    return tuple(filter(None, patterns)) if patterns else None


def topic_patterns(given: Sequence[str] | None) -> tuple[str, ...] | None:
    """Split topic patterns at commas, which no topic name has. Refuses regular expressions."""
    patterns = [part.strip() for argument in given or () for part in argument.split(",")]
    for pattern in patterns:
        if pattern.startswith(".*") or not set(pattern).isdisjoint("\\^$|()+"):
            raise typer.BadParameter(
                f"'{visible(pattern)}' looks like a regular expression; a pattern has * for any "
                "text and ? for one character, as in 'shop-*'"
            )
    return non_empty_patterns(patterns)
