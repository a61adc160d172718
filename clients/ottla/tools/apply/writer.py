"""Formats the state of a cluster as the YAML file that `ottla export` writes and `ottla apply`
reads. The same state always produces the same text. This module does no I/O.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Mapping
from typing import Any

import yaml

from ottla.core.security.acl_words import as_json, command
from ottla.core.security.acls import Acl
from ottla.core.text.units import setting_text
from ottla.tools.apply.model import ENTITY_KEYS, SECTIONS, Entity, Settings, State, Subject
from ottla.tools.apply.rights import parse_right
from ottla.tools.apply.yaml_nodes import PASTED_CHARACTERS


class _Dumper(yaml.SafeDumper):
    """Writes text of several lines as a block, and indents lists."""

    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        if not value.replace("\n", "").isprintable() or value.startswith(PASTED_CHARACTERS):
            style = '"'
        elif "\n" in value:
            style = "|" if value == value.strip() else '"'
        return super().represent_scalar(tag, value, style)

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, False)


def export_document(state: State, sections: Collection[str] = SECTIONS) -> dict[str, object]:
    contents = {
        "settings": _export_settings(state.settings),
        "topics": {
            name: _without_empty(
                {
                    "partitions": topic.partitions,
                    "replication-factor": topic.replication_factor,
                    "settings": _export_settings(topic.settings),
                }
            )
            for name, topic in sorted(state.topics.items())
            if name not in state.internal_topics
        },
        "consumer-groups": {
            name: {"settings": _export_settings(overrides)}
            for name, overrides in sorted(state.groups.items())
            if overrides
        },
        "users": {
            name: _without_empty({"groups": sorted(user.groups)})
            for name, user in sorted(state.users.items())
        },
        "rights": [_export_acl(acl) for acl in sorted(state.rights, key=command)],
        "quotas": [
            _export_quota(entity, state.quotas[entity]) for entity in sorted(state.quotas, key=str)
        ],
        "schemas": {
            name: _export_subject(subject) for name, subject in sorted(state.schemas.items())
        },
    }
    document = _without_empty({"cluster-id": state.cluster_id})
    return document | {
        key: contents[key] for key in SECTIONS if key in sections and key in state.sections
    }


def yaml_text(document: dict[str, object]) -> str:
    """Return YAML in which every character that is not printable is an escape."""
    text: str = yaml.dump(
        document,
        Dumper=_Dumper,
        sort_keys=False,
        allow_unicode=True,
        explicit_end=True,
        width=2**30,
    )
    # PyYAML does not escape characters such as U+202E. `_Dumper` has put such values in double
    # quotes, where an escape sequence is valid, so they can be escaped here.
    return re.sub(r"[^\n -~]", _escape_unprintable, text)


def _escape_unprintable(match: re.Match[str]) -> str:
    return match[0] if match[0].isprintable() else ascii(match[0])[1:-1]


def _without_empty(values: Mapping[str, object]) -> dict[str, object]:
    return {key: value for key, value in values.items() if value}


def _export_settings(settings: Settings) -> dict[str, object]:
    return {name: _typed_scalar(setting_text(name, settings[name])) for name in sorted(settings)}


def _typed_scalar(text: str) -> object:
    if re.fullmatch("0|-?[1-9][0-9]{0,18}", text):
        return int(text)
    return {"true": True, "false": False}.get(text, text)


def _export_acl(acl: Acl) -> object:
    """Return an entry as an `ottla acl` line, or as a mapping if no line can express it.

    Other Kafka clients can create ACL entries that the syntax of `ottla acl` cannot express.
    """
    with contextlib.suppress(ValueError):
        if parse_right(command(acl)) == [acl]:
            return command(acl)
    return as_json(acl)


def _export_quota(entity: Entity, limits: Mapping[str, float]) -> dict[str, object]:
    selectors: dict[str, object] = {}
    for kind, name in entity:
        key = ENTITY_KEYS[kind]
        selectors |= {f"any-{key}": True} if name is None else {key: name}
    return selectors | {
        key: int(limit) if limit.is_integer() else limit for key, limit in sorted(limits.items())
    }


def _export_subject(subject: Subject) -> dict[str, object]:
    return _without_empty(
        {
            "type": subject.kind.lower(),
            "compatibility": subject.compatibility,
            "references": {
                reference.name: f"{reference.subject}:{reference.version}"
                if reference.version
                else reference.subject
                for reference in subject.references
            },
            "schema": subject.text,
        }
    )
