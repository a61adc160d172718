"""Summarizes a request, or a structure in it, for the `change` key of an audit line.

A summary must contain no secrets. All secrets of Kafka's requests are fields of bytes (salted
passwords, tokens), so every field of bytes is omitted. The value of a setting is included only if
Ottla defines that setting, since some of Kafka's other settings are passwords.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Container, Mapping
from enum import IntEnum
from typing import Any, Final

from broker.api.audit.entry import truncate_text
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.client_metrics_configs import CLIENT_METRICS_CONFIGS
from ottla.core.configs.config_changes import ConfigOperation
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.security.accounts import CUT_OFF, JOIN, LEAVE
from ottla.core.security.acls import AclPermission, Operation, PatternType, ResourceType
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.extensions.archive_names import ARGUMENTS, MIRROR_ARGUMENTS, SCRUB_ARGUMENTS
from ottla.protocol.extensions.deleted_topics import UNDELETE
from storage.process.slicing import pause

SHOWN_LIST_ITEMS_MAX: Final = 100
"""The most items of a list that a summary shows."""
_HIDDEN_PLACEHOLDER: Final = "(hidden)"

_NEVER_SHOWN_FIELDS: Final = frozenset(
    {"committed_metadata", "committed_leader_epoch", "commit_timestamp"}
)
"""The fields that a summary omits. Applications put their own data into the metadata of an offset,
and the other fields are of no interest.
"""


class _ElectionType(IntEnum):
    PREFERRED = 0
    UNCLEAN = 1


_ENUMS_BY_FIELD: Final[Mapping[str, type[IntEnum]]] = {
    "config_operation": ConfigOperation,
    "election_type": _ElectionType,
    "mechanism": ScramMechanism,
    "operation": Operation,
    "pattern_type": PatternType,
    "pattern_type_filter": PatternType,
    "permission_type": AclPermission,
    "resource_pattern_type": PatternType,
    "resource_type": ResourceType,
    "resource_type_filter": ResourceType,
}
"""The enum that names the numbers of each field."""
_KNOWN_SETTINGS: Final = frozenset(
    {*TOPIC_CONFIGS, *GROUP_CONFIGS, *CLIENT_METRICS_CONFIGS, *RUN_TIME_BROKER_CONFIGS}
    | {UNDELETE, ARGUMENTS, SCRUB_ARGUMENTS, JOIN, LEAVE, CUT_OFF}
)
"""The settings whose values a summary may show."""
_NON_SECRET_CALL_ARGUMENTS: Final = frozenset(
    {"name", "topics", "excluded_topics", "groups", "excluded_groups"}
    | {"bytes_per_second", "mechanism", "user", "iterations", "keep_old_ms"}
)
"""The keys of JSON arguments whose values are never secret."""
_CALL_CHARACTERS_MAX: Final = 32_767
_SUBJECT_BYTES_MAX: Final = 1 << 19
_PLAIN_NAME_PATTERN: Final = re.compile(r"[A-Za-z][a-z._@-]{0,39}(-[0-9]{1,3})?")
"""Matches names such as ``bob@example.org`` and ``billing-2``, but no generated secret."""


def summary(message: Any, without: Container[str] = ()) -> dict[str, Any]:
    """Return the fields of `message` that have a value, except for those in `without`."""
    pause()
    fields: dict[str, Any] = {}
    for name in type(message).__slots__:
        value = getattr(message, name)
        if name in without or name in _NEVER_SHOWN_FIELDS:
            continue
        if value in (None, "", []) or isinstance(value, bytes | memoryview):
            continue
        fields[name] = (
            enum_name(_ENUMS_BY_FIELD[name], value)
            if name in _ENUMS_BY_FIELD
            else _summarize_value(value)
        )
    if isinstance(getattr(message, "value", None), str) and message.name not in _KNOWN_SETTINGS:
        is_mirror = message.name == MIRROR_ARGUMENTS
        fields["value"] = _without_secrets(message.value) if is_mirror else _HIDDEN_PLACEHOLDER
    return fields


def redacted_call_arguments(arguments: bytes, *, has_secrets: bool) -> str:
    """Return the JSON arguments of one of Ottla's own calls, shortened and without secrets."""
    text = arguments[:_CALL_CHARACTERS_MAX].decode(errors="replace")
    return _without_secrets(text) if has_secrets else truncate_text(text)


def call_resource_name(arguments: bytes, field: str) -> str | None:
    """Return the string in `field` of a call's JSON arguments, which identifies the resource that
    the call acts on. Returns None if the arguments are invalid.
    """
    try:
        value = json.loads(arguments[:_SUBJECT_BYTES_MAX]).get(field)
    except ValueError, RecursionError, AttributeError:
        return None
    return value if isinstance(value, str) else None


def attempted_user_text(name: str, *, is_user: bool) -> str:
    """Return the name of a failed login, or a placeholder if the name may be a secret.

    People and programs mix up the name and the password. Unless a user has this name (`is_user`),
    it is therefore shown only if it looks like a plain name.
    """
    is_shown = is_user or _PLAIN_NAME_PATTERN.fullmatch(name)
    return truncate_text(name) if is_shown else _HIDDEN_PLACEHOLDER


def _without_secrets(text: str) -> str:
    """Return the JSON object in `text` with its secrets hidden.

    Any other text is hidden entirely.
    """
    try:
        parsed = json.loads(text[:_CALL_CHARACTERS_MAX])
        return (
            truncate_text(json.dumps(_value_or_placeholder("", parsed)))
            if isinstance(parsed, dict)
            else _HIDDEN_PLACEHOLDER
        )
    except ValueError, RecursionError:
        return _HIDDEN_PLACEHOLDER


def _value_or_placeholder(name: str, value: object) -> object:
    """Return a field's value, or a placeholder unless the field is known to be public.

    An address is hidden if it may contain a password.
    """
    if isinstance(value, dict):
        return {
            key: _value_or_placeholder(key, item)
            for key, item in value.items()
            if item not in (None, "")
        }
    is_public = name in _NON_SECRET_CALL_ARGUMENTS or (
        name == "bootstrap" and "@" not in str(value)
    )
    return value if is_public or isinstance(value, bool) else _HIDDEN_PLACEHOLDER


def _summarize_value(value: Any) -> Any:
    if isinstance(value, str):
        return truncate_text(value)
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)  # JSON has no such numbers
    if isinstance(value, bool | int | float):
        return value
    if isinstance(value, list):
        shown_items = [_summarize_value(item) for item in value[:SHOWN_LIST_ITEMS_MAX]]
        return (
            shown_items
            if len(value) <= SHOWN_LIST_ITEMS_MAX
            else [*shown_items, f"and {len(value) - SHOWN_LIST_ITEMS_MAX} more"]
        )
    return summary(value)


def enum_name(words: type[IntEnum], number: int) -> str:
    """Return the name of a number, or the number if it has none."""
    try:
        return words(number).name
    except ValueError:
        return str(number)
