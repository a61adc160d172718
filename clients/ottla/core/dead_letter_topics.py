"""The usual names of dead letter topics, and the settings with which such topics are created."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from ottla.core.configs.group_configs import DEAD_LETTER_TOPIC_SETTINGS

_TOPIC_SUFFIXES: Final = (".dlt", ".DLT", "-dlt")  # ottla.app, older Spring, Spring
_SHARE_TOPIC_PREFIX: Final = "dlq."

UNLIMITED_RETENTION: Final = {"retention.ms": "-1", "retention.bytes": "-1"}
"""The settings with which a topic keeps all its letters."""


def source_topic(dead_letter_topic: str) -> str | None:
    """Return the source topic that the name of a dead letter topic suggests.

    Returns None if the name follows no usual convention.
    """
    for suffix in _TOPIC_SUFFIXES:
        if dead_letter_topic.endswith(suffix):
            return dead_letter_topic.removesuffix(suffix) or None
    if dead_letter_topic.startswith(_SHARE_TOPIC_PREFIX):
        return dead_letter_topic.removeprefix(_SHARE_TOPIC_PREFIX) or None
    return None


def with_letter_retention[Value: str | None](
    topic: str, settings: Mapping[str, Value]
) -> dict[str, Value | str]:
    """Return the settings of a new topic, with `retention.ms=-1` if it is a dead letter topic.

    A letter can be the only trace of a record that was never processed. A value in `settings` has
    precedence.
    """
    return {"retention.ms": "-1", **settings} if source_topic(topic) else {**settings}


def automatic_topic_settings(topic: str) -> dict[str, str]:
    """Return the settings of a topic that is created because a client has asked for it.

    A reader can cause that before a share group's first letter, which the topic must then accept.
    """
    is_for_share_group = topic.startswith(_SHARE_TOPIC_PREFIX)
    settings = DEAD_LETTER_TOPIC_SETTINGS if is_for_share_group else {}
    return with_letter_retention(topic, settings)
