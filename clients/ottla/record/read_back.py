"""Finds the parts of a pydantic model that the model would read from its JSON as other values.

JSON does not name the member of a union, and pydantic has separate settings for writing and for
reading bytes and times. Only a model with such a union or setting is read back.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable, Iterator
from datetime import date, time, timedelta
from typing import Any, Final, TypeAlias

from ottla.record.pydantic_input import PydanticInput, schema_nodes

Path: TypeAlias = tuple[tuple[object, int | None], ...]
"""The key and the position of each step to a part of a value. A list has no keys, and a set has
neither keys nor positions.
"""

_OTHER_MEMBER: Final = (
    "the model would read this {} as another member of the union; give each member a Literal "
    "field with its own value, as a discriminator"
)
_OTHER_BYTES: Final = (
    "the model would read other bytes; give ser_json_bytes and val_json_bytes the same value"
)
_OTHER_TIME: Final = (
    "the model would read another time; remove ser_json_temporal and val_temporal_unit, or give "
    "both the same unit if that is enough for this type"
)


def misreading_finder(kind: Any) -> Callable[[Any, bytes], tuple[str, Path] | None] | None:
    """Return a function that finds the first problem in a model and its JSON, with its path.

    Returns None if the type needs no check.
    """
    schema = getattr(kind, "__pydantic_core_schema__", None)
    nodes = list(schema_nodes(schema))
    members = _union_members(nodes)
    problems: dict[type, str] = {}
    for config in (node.get("config", {}) for node in nodes):
        if config.get("ser_json_bytes", "utf8") != config.get("val_json_bytes", "utf8"):
            problems |= dict.fromkeys((bytes, bytearray), _OTHER_BYTES)
        if config.get("ser_json_temporal", "iso8601") != "iso8601":
            problems |= dict.fromkeys((date, time, timedelta), _OTHER_TIME)
    if not (members or problems):
        return None
    read = PydanticInput(schema).json_reader(kind.__pydantic_validator__.validate_json)

    def find(value: Any, data: bytes) -> tuple[str, Path] | None:
        try:
            copy = read(data)
        except Exception as error:  # a model may be for writing only, so few errors count
            for found in error.errors() if hasattr(error, "errors") else ():
                for cls, problem in problems.items():
                    if found["type"].startswith(cls.__name__):
                        return problem, tuple((step, None) for step in found["loc"])
            return None
        for path, sent, received in _pairs(value, copy, ()):
            if type(sent) in members and type(received) is not type(sent):
                return _OTHER_MEMBER.format(type(sent).__name__), path
            for cls, problem in problems.items():
                if isinstance(sent, cls) and sent != received:
                    return problem, path
        return None

    return find


def _union_members(nodes: list[dict[str, Any]]) -> set[type]:
    """Return the classes that share a union without a discriminator with another JSON object."""
    definitions = {node["ref"]: node for node in nodes if "ref" in node}

    def objects(schema: Any, seen: frozenset[str]) -> Iterator[Any]:
        """Yield the class of each outermost object in the schema, or None for a dict."""
        if isinstance(schema, list | tuple):
            for part in schema:
                yield from objects(part, seen)
        elif not isinstance(schema, dict):
            return
        elif schema["type"] in ("model", "dataclass"):
            yield schema["cls"]
        elif (name := schema.get("schema_ref", "")) in definitions and name not in seen:
            yield from objects(definitions[name], seen | {name})
        else:
            if schema["type"] in ("dict", "typed-dict", "any"):
                yield None
            choices = schema.get("choices", ())
            parts = [schema.get(key) for key in ("schema", "items_schema", "values_schema")]
            parts += choices.values() if isinstance(choices, dict) else choices
            yield from objects(parts, seen)

    unions = [{*objects(node, frozenset())} for node in nodes if node["type"] == "union"]
    return {cls for union in unions if len(union) > 1 for cls in union if cls}


def _pairs(sent: Any, received: Any, path: Path) -> Iterator[tuple[Path, Any, Any]]:
    """Yield each written part of `sent`, with its path and the same part of `received`."""
    yield path, sent, received
    if isinstance(sent, dict) and isinstance(received, dict):
        for position, (key, other) in enumerate(zip(sent, received, strict=False)):
            if key in received:
                yield from _pairs(sent[key], received[key], (*path, (key, position)))
            else:
                yield path, key, other
    elif isinstance(sent, set | frozenset) and isinstance(received, set | frozenset):
        for item in sent - received:
            for other in received - sent or received:
                yield from _pairs(item, other, (*path, (None, None)))
                break
    elif isinstance(sent, list | tuple | deque) and isinstance(received, list | tuple | deque):
        for position, (item, other) in enumerate(zip(sent, received, strict=False)):
            yield from _pairs(item, other, (*path, (None, position)))
    elif isinstance(sent, type(received)):
        for name in _written_attributes(type(received)):
            parts = getattr(sent, name, None), getattr(received, name, None)
            yield from _pairs(*parts, (*path, (name, None)))


def _written_attributes(cls: Any) -> list[str]:
    if (infos := getattr(cls, "__pydantic_fields__", None)) is not None:
        return [name for name, info in infos.items() if not info.exclude]
    if dataclasses.is_dataclass(cls):
        return [field.name for field in dataclasses.fields(cls)]
    return []
