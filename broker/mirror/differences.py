"""Collects what differs between a mirror and its source cluster, for the status of a link.

The functions also build the commands that resolve a difference. The module does no I/O.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from controller.metadata.mirror_state import MirrorLink
from ottla.core.health.steps import Step, command_step
from ottla.protocol.calls.mirror import NOTE, Difference, sentence_command

SHOWN_NAMES_MAX: Final = 20
NAMES_MAX: Final = 1_000
SENTENCES_MAX: Final = 50


class Differences:
    """The differences of one kind, grouped into sentences.

    If several topics or groups are added with the same text, they share one sentence. The list of
    their names replaces the `{}` in the text.
    """

    def __init__(self, kind: str) -> None:
        self._kind = kind
        self._names: dict[tuple[str, str, str], set[str]] = {}

    def add(self, text: str, *names: str, severity: str = NOTE, remedy: str = "") -> None:
        """Add a difference. If the text has `{}` and there are no names, nothing is added."""
        if "{}" in text and not names:
            return
        if len(self._names) >= SENTENCES_MAX and (text, severity, remedy) not in self._names:
            text, remedy = "These differ for further reasons: {}.", ""
        self._names.setdefault((text, severity, remedy), set()).update(names)

    def __iter__(self) -> Iterator[Difference]:
        """Yield one `Difference` for each sentence, with the names filled in."""
        for (text, severity, remedy), unsorted in sorted(self._names.items()):
            names = sorted(unsorted)
            listed_names = ", ".join(names[:SHOWN_NAMES_MAX])
            if len(names) > SHOWN_NAMES_MAX:
                listed_names += f" and {len(names) - SHOWN_NAMES_MAX} more"
            yield Difference(
                kind=self._kind,
                severity=severity,
                text=text.replace("{}", listed_names, 1),
                remedy=remedy,
                names=tuple(names[:NAMES_MAX]),
            )


def as_notes(kind: str, sentences: Iterable[str]) -> list[Difference]:
    return [Difference(kind=kind, severity=NOTE, text=sentence) for sentence in sentences]


def option_command(link: MirrorLink, *words: str) -> str:
    """Return the command that sets an option, or only the option if the link is not created yet."""
    return (
        sentence_command("mirror", "update", link.name, *words)
        if link.revision or link.generation
        else shlex.join(words)
    )


def quoted_command_step(text: str, *words: str) -> Step:
    """Return a command step whose words may need quotes, such as patterns."""
    return replace(command_step(text, *words), text=text.replace("{}", sentence_command(*words), 1))


def exclusion_step(text: str, link: MirrorLink, topics: Sequence[str]) -> Step:
    """Return a remedy step that excludes `topics`. The command replaces the `{}` in `text`."""
    options = _exclusion_options("--exclude-topic", link.excluded_topics, topics)
    return quoted_command_step(text, "mirror", "update", link.name, *options)


def exclude_topics_command(link: MirrorLink, names: Sequence[str]) -> str:
    return option_command(link, *_exclusion_options("--exclude-topic", link.excluded_topics, names))


def exclude_groups_command(link: MirrorLink, names: Sequence[str]) -> str:
    return option_command(link, *_exclusion_options("--exclude-group", link.excluded_groups, names))


def _exclusion_options(option: str, stored: Sequence[str], names: Sequence[str]) -> list[str]:
    """Return the options that exclude `names`.

    The options replace all stored patterns of the link, so the result repeats the stored patterns.
    """
    # Brackets make each wildcard character in a name match only itself.
    added = [re.sub(r"[*?\[]", r"[\g<0>]", name) for name in names[:SHOWN_NAMES_MAX]]
    return [word for pattern in (*stored, *added) for word in (option, pattern)]


def delete_groups_command(names: Sequence[str]) -> str:
    shown_names = names[:SHOWN_NAMES_MAX]
    if any(name.startswith("-") for name in shown_names):  # no option may be added after `--`
        return f"`ottla group delete -- {shlex.join(shown_names)}`"
    return sentence_command("group", "delete", *shown_names)
