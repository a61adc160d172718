"""The `metadata` and `ruleSet` of a schema version, which Confluent calls a data contract.

The registry only stores the rules, and clients' serializers run them. A new version inherits both
parts from the latest version, and the defaults and overrides in the subject's config are merged in.
Stored metadata and rule sets may be any JSON object, so this module assumes no structure. It does
no I/O.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

lazy from google.protobuf.descriptor_pb2 import FileDescriptorProto

from broker.web.registry.errors import invalid_schema_error
from ottla.schemas.formats import Schema
from ottla.schemas.state import Content, Version

_VERSION_PROPERTY: Final = "confluent:version"
_RESERVED_PROPERTY: Final = "confluent:reserved"
_MODES_BY_RULE_LIST: Final = {
    "domainRules": ("WRITE", "READ", "WRITEREAD"),
    "encodingRules": ("WRITE", "READ", "WRITEREAD"),
    "migrationRules": ("UPGRADE", "DOWNGRADE", "UPDOWN"),
}
_Json = Mapping[str, Any]


def properties_of(metadata: Any) -> dict[str, Any]:
    properties = (metadata or {}).get("properties")
    return properties if isinstance(properties, dict) else {}


def rules_of(rule_set: _Json | None) -> Iterator[tuple[str, _Json]]:
    """Yield each rule as a pair: the name of its list, and the rule."""
    for name in _MODES_BY_RULE_LIST:
        if isinstance(rules := (rule_set or {}).get(name), list):
            yield from ((name, rule if isinstance(rule, dict) else {}) for rule in rules)


def with_inherited_metadata_and_rules(
    given: Content, latest: Version | None, config: _Json, number: int
) -> Content:
    """Return the content of the new version `number`.

    If the given metadata or rule set is None, it is inherited from the latest version.
    """
    inherited = latest.content if latest else given
    metadata = inherited.metadata if given.metadata is None else given.metadata
    rule_set = inherited.rule_set if given.rule_set is None else given.rule_set
    metadata = _merge_defaults_and_overrides(metadata, config, "Metadata")
    if _VERSION_PROPERTY in properties_of(metadata):
        metadata = _merge_layers(metadata, {"properties": {_VERSION_PROPERTY: str(number)}})
    rule_set = _merge_defaults_and_overrides(rule_set, config, "RuleSet")
    return replace(given, metadata=metadata or None, rule_set=rule_set or None)


def metadata_and_rules_match(given: Content, stored: Version, config: _Json) -> bool:
    """Return whether the given metadata and rule set match those of a stored version.

    If the given metadata or rule set is None, that part matches every version. Serializers send
    neither part, and must still find their schema.
    """
    stored_number = properties_of(stored.content.metadata).get(_VERSION_PROPERTY)
    number = str(properties_of(given.metadata).get(_VERSION_PROPERTY, 0))
    if number not in ("0", "-1", str(stored_number), str(stored.version)):
        return False
    for part, given_part, stored_part in (
        ("Metadata", given.metadata, stored.content.metadata),
        ("RuleSet", given.rule_set, stored.content.rule_set),
    ):
        if given_part is None:
            continue
        stored_normalized = _normalize(stored_part)
        accepted = (given_part, _merge_defaults_and_overrides(given_part, config, part))
        if stored_normalized not in map(_normalize, accepted):
            return False
    return True


def check_rules(rule_set: _Json | None) -> None:
    """Check a rule set, as the config `validateRules` demands. Expressions are not checked."""
    names = set()
    for group, rule in rules_of(rule_set):
        name = rule.get("name")
        if not name or not isinstance(name, str) or name in names or not rule.get("type"):
            raise invalid_schema_error(f"each rule in {group} needs a type, and a name of its own")
        if (rule.get("mode") or "WRITEREAD") not in _MODES_BY_RULE_LIST[group]:
            modes = ", ".join(_MODES_BY_RULE_LIST[group])
            raise invalid_schema_error(f"the rule '{name[:200]}' needs one of the modes {modes}")
        names.add(name)


def reserved_field_conflicts(schema: Schema, new: Content, latest: Version | None) -> list[str]:
    """Return the conflicts with reserved field names, for the config `validateFields`."""
    reserved = _reserved_field_names(new)
    used_names = sorted(reserved & _top_level_fields(schema)) if reserved else []
    unreserved_names = sorted(_reserved_field_names(latest.content) - reserved) if latest else []
    return [
        f"{name}: {_RESERVED_PROPERTY} lists this field; use another name" for name in used_names
    ] + [
        f"{name}: the latest version reserves this name; keep it in {_RESERVED_PROPERTY}"
        for name in unreserved_names
    ]


def _reserved_field_names(content: Content) -> set[str]:
    listed = str(properties_of(content.metadata).get(_RESERVED_PROPERTY) or "")
    return {name.strip() for name in listed.split(",")} - {""}


def _top_level_fields(schema: Schema) -> set[str]:
    if schema.kind == "PROTOBUF":
        file = FileDescriptorProto.FromString(base64.b64decode(schema.serialized()))
        return {field.name for message in file.message_type for field in message.field}
    match schema.kind, json.loads(schema.resolved()):
        case "AVRO", {"type": "record", "fields": fields}:
            return {field["name"] for field in fields}
        case "JSON", {"properties": dict(properties)}:
            return {*properties}
    return set()


def _merge_defaults_and_overrides(value: _Json | None, config: _Json, part: str) -> _Json:
    """Merge `value` with the config's defaults and overrides. `part` is "Metadata" or "RuleSet"."""
    return _merge_layers(config.get(f"default{part}"), value, config.get(f"override{part}"))


def _merge_layers(*layers: object) -> _Json:
    """Merge layers.

    A later layer replaces the properties, tags and rules that have the same name.
    """
    merged: dict[str, Any] = {}
    for layer in layers:
        for key, new in layer.items() if isinstance(layer, dict) else ():
            old = merged.get(key)
            if isinstance(old, dict) and isinstance(new, dict):
                merged[key] = old | new
            elif isinstance(old, list) and isinstance(new, list):
                names = {*map(_name, new)}
                merged[key] = [item for item in old if _name(item) not in names] + new
            else:
                merged[key] = old if new is None else new
    return merged


def _name(item: Any) -> str:
    return str(item.get("name", item) if isinstance(item, dict) else item)


def _normalize(value: Any) -> Any:
    """Return `value` without its version, and without the empty fields that only some
    clients send.
    """
    if isinstance(value, list):
        return [*map(_normalize, value)] or None
    if isinstance(value, dict):
        fields = (
            (key, _normalize(item)) for key, item in value.items() if key != _VERSION_PROPERTY
        )
        unset = ("disabled", False)
        return {
            key: item for key, item in fields if item is not None and (key, item) != unset
        } or None
    return value
