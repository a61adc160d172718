"""The options of `ottla mirror` that select which topics and groups are copied from the source.

Their values are patterns in which * matches any text, and ? matches one character.
"""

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
    """Return the patterns without the empty ones, or None if the option was not given."""
    return tuple(filter(None, patterns)) if patterns else None


def topic_patterns(given: Sequence[str] | None) -> tuple[str, ...] | None:
    """Split the values of a topic option at commas, which a topic name cannot contain.

    Raises a usage error for a pattern that looks like a regular expression.
    """
    patterns = [part.strip() for argument in given or () for part in argument.split(",")]
    for pattern in patterns:
        if pattern.startswith(".*") or not set(pattern).isdisjoint("\\^$|()+"):
            raise typer.BadParameter(
                f"'{visible(pattern)}' looks like a regular expression; a pattern has * for any "
                "text and ? for one character, as in 'shop-*'"
            )
    return non_empty_patterns(patterns)
