"""The types of an Avro schema (specification 1.12) with their names resolved, and their text. Pure.

This module uses no Avro library, so `ottla` decodes Avro without optional dependencies. The parser
accepts every schema with which data can be decoded. `AvroSchema.check` applies the other rules of
the specification.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from ottla.schemas.formats import NESTING_MAX, InvalidSchema
from ottla.schemas.json_source import dump, excerpt, load

PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
NAME_CHARACTERS_MAX: Final = 1_000
"""The longest full name.

A namespace is written once, but each type and alias repeats it in memory.
"""
DECIMAL_BYTES_MAX: Final = 64
SCALE_MAX: Final = 160
_CONTENT_ATTRIBUTE_BY_TYPE: Final = {"record": "fields", "enum": "symbols", "fixed": "size"}
_ITEM_ATTRIBUTE: Final = {"array": "items", "map": "values"}
_JSON_TYPE_NAMES: Final = {str: "a string", list: "an array", int: "an integer"}


@dataclass(slots=True, eq=False, repr=False)
class Type:
    """One Avro type, with its references to named types resolved."""

    kind: str
    """The name of a primitive, or `record`, `enum`, `fixed`, `array`, `map` or `union`."""
    source: dict[str, Any]
    """The JSON object that defines the type."""
    full_name: str = ""
    aliases: tuple[str, ...] = ()
    """The type's aliases, as full names."""
    fields: list[Field] = field(default_factory=list)
    symbols: dict[str, int] = field(default_factory=dict)
    parts: list[Type] = field(default_factory=list)
    """The branches of a union, or the one type in an array or a map."""
    depth: int = 1
    """The levels of nested types, including this one."""

    @property
    def name(self) -> str:
        return self.full_name.rpartition(".")[2]

    def __str__(self) -> str:
        if self.kind == "union":
            names = [branch.name or branch.kind for branch in self.parts[:8]]
            return f"[{', '.join(names)}{', …' * (len(self.parts) > 8)}]"
        return f"{self.kind} {self.name}".rstrip()


@dataclass(slots=True, eq=False, repr=False)
class Field:
    name: str
    type: Type
    aliases: tuple[str, ...]
    source: dict[str, Any]


class Resolved(NamedTuple):
    root: Type
    defined: list[Type]
    """The named types that the text itself defines."""
    misplaced: list[str]
    """An error message for each attribute that has no effect, because it stands beside a nested
    type or a reference to a named type.
    """


def resolve(text: str, referenced: Iterable[str] = ()) -> Resolved:
    """Parse a schema, and resolve its names with the `referenced` schemas. Raises InvalidSchema."""
    resolver = _Resolver()
    for source in (*referenced, text):
        resolver.defined, resolver.misplaced = [], []
        root = resolver.type(load(source, comments=True), "", "the schema")
    return Resolved(root, resolver.defined, resolver.misplaced)


class _Resolver:
    """Builds types from JSON, and remembers the named types for later references."""

    def __init__(self) -> None:
        self.named: dict[str, Type] = {}
        self.defined: list[Type] = []
        self.misplaced: list[str] = []

    def type(self, node: Any, namespace: str, where: str) -> Type:
        """Return the type that the JSON `node` describes. `where` locates it in error messages."""
        if isinstance(node, list):
            new_type = Type(
                "union", {}, parts=[self.type(branch, namespace, where) for branch in node]
            )
        else:
            node = {"type": node} if isinstance(node, str) else node
            if isinstance(node, dict) and isinstance(node.get("type"), dict | list):
                self._note_misplaced_attribute(node, where)
                return self.type(node["type"], namespace, where)
            kind = _required_attribute(node, "type", str, where)
            if kind in PRIMITIVES:
                return Type(kind, node)
            if kind in _ITEM_ATTRIBUTE:
                item = _required_attribute(node, _ITEM_ATTRIBUTE[kind], object, where)
                new_type = Type(kind, node, parts=[self.type(item, namespace, where)])
            elif kind in _CONTENT_ATTRIBUTE_BY_TYPE or kind == "error":
                new_type = self._define(node, namespace, where)
            elif named_type := self.named.get(f"{namespace}.{kind}") or self.named.get(kind):
                self._note_misplaced_attribute(node, where)
                return named_type
            else:
                raise InvalidSchema(
                    f"{where}: there is no type {excerpt(kind)}; "
                    "define it before its first use, or add a reference to its subject"
                )
        inner_types = [*new_type.parts, *(member.type for member in new_type.fields)]
        new_type.depth = 1 + max((part.depth for part in inner_types), default=0)
        if new_type.depth > NESTING_MAX:
            raise InvalidSchema(f"{where}: types are nested more than {NESTING_MAX} levels deep")
        return new_type

    def _note_misplaced_attribute(self, node: dict[str, Any], where: str) -> None:
        if others := [name for name in node if name != "type"]:
            self.misplaced.append(
                f"{where[:200]}: {excerpt(others[0])} has no effect beside a nested or named type; "
                "move it to the field, or into the definition of the type"
            )

    def _define(self, node: dict[str, Any], namespace: str, where: str) -> Type:
        """Build and register a named type: a record, an enum or a fixed."""
        kind = "record" if node["type"] == "error" else node["type"]
        name = _required_attribute(node, "name", str, where)
        if node.get("namespace") is not None:
            namespace = _required_attribute(node, "namespace", str, where)
        named_type = Type(kind, node, _qualified_name(name, namespace))
        namespace, _, where = named_type.full_name.rpartition(".")
        named_type.aliases = tuple(
            _qualified_name(alias, namespace) for alias in _string_list(node, "aliases", where)
        )
        # Register the type before parsing its fields, which may refer to it.
        self.named[named_type.full_name] = named_type
        self.defined.append(named_type)
        content = _required_attribute(
            node, _CONTENT_ATTRIBUTE_BY_TYPE[kind], int if kind == "fixed" else list, where
        )
        if kind == "enum":
            symbols = _string_list(node, "symbols", where)
            named_type.symbols = {symbol: index for index, symbol in enumerate(symbols)}
        elif kind == "record":
            for field_source in content:
                name = _required_attribute(field_source, "name", str, f"a field of {where}")
                path = f"{where}.{name}"
                field_type = self.type(
                    _required_attribute(field_source, "type", object, path), namespace, path
                )
                named_type.fields.append(
                    Field(
                        name, field_type, _string_list(field_source, "aliases", path), field_source
                    )
                )
        return named_type


def _required_attribute(node: Any, name: str, expected: type, where: str) -> Any:
    if not isinstance(node, dict):
        raise InvalidSchema(f'{where}: expected an object with "{name}", not {excerpt(node)}')
    if name not in node:
        raise InvalidSchema(f'{where}: "{name}" is missing')
    if expected not in (object, type(node[name])):
        wanted = _JSON_TYPE_NAMES[expected]
        raise InvalidSchema(f'{where}: "{name}" must be {wanted}, not {excerpt(node[name])}')
    return node[name]


def _string_list(node: dict[str, Any], name: str, where: str) -> tuple[str, ...]:
    names = node.get(name) or []
    if not isinstance(names, list) or not all(isinstance(entry, str) for entry in names):
        raise InvalidSchema(f'{where}: "{name}" must be an array of strings')
    return tuple(names)


def _qualified_name(name: str, namespace: str) -> str:
    full_name = (name if "." in name else f"{namespace}.{name}").removeprefix(".")
    if not 0 < len(full_name) <= NAME_CHARACTERS_MAX:
        raise InvalidSchema(
            f"the name {excerpt(full_name)} must have 1 to {NAME_CHARACTERS_MAX:,} characters"
        )
    return full_name


def text_of(root: Type, defined: Iterable[Type], *, normalize: bool, resolved: bool = False) -> str:
    """Return compact JSON in the order of Avro's Java library, as Confluent's registry stores it.

    The named types in `defined` are written in full, and other named types only by name. With
    `resolved`, all named types are written in full.
    """
    defined_types = set(defined)
    written: set[Type] = set()

    def other_attributes(source: dict[str, Any], *reserved: str) -> dict[str, Any]:
        rest = {key: value for key, value in source.items() if key not in reserved}
        return json.loads(dump(rest, sort=True)) if normalize and rest else rest

    def aliases(names: Iterable[str]) -> dict[str, Any]:
        listed = sorted(set(names)) if normalize else list(dict.fromkeys(names))
        return {"aliases": listed} if listed else {}

    def doc(source: dict[str, Any]) -> dict[str, Any]:
        return {} if source.get("doc") is None else {"doc": source["doc"]}

    def field_json(member: Field, namespace: str) -> dict[str, Any]:
        node = {"name": member.name, "type": type_json(member.type, namespace)} | doc(member.source)
        if "default" in member.source:
            node |= other_attributes({"default": member.source["default"]})
        if member.source.get("order", "ascending") != "ascending":
            node["order"] = member.source["order"]
        rest = other_attributes(member.source, "name", "type", "doc", "default", "order", "aliases")
        return node | aliases(member.aliases) | rest

    def type_json(avro_type: Type, outer: str) -> Any:
        if avro_type.kind == "union":
            return [type_json(part, outer) for part in avro_type.parts]
        node: dict[str, Any] = {"type": avro_type.source["type"]}
        if not avro_type.full_name:
            if avro_type.parts:
                node[_ITEM_ATTRIBUTE[avro_type.kind]] = type_json(avro_type.parts[0], outer)
            node |= other_attributes(avro_type.source, *node)
            return node if len(node) > 1 else avro_type.kind
        namespace = avro_type.full_name.rpartition(".")[0]
        if avro_type in written or not (resolved or avro_type in defined_types):
            return avro_type.name if namespace == outer else avro_type.full_name
        written.add(avro_type)
        node["name"] = avro_type.name
        if namespace != outer:
            node["namespace"] = namespace
        node |= doc(avro_type.source)
        if avro_type.kind == "record":
            node["fields"] = [field_json(member, namespace) for member in avro_type.fields]
        else:
            node[_CONTENT_ATTRIBUTE_BY_TYPE[avro_type.kind]] = avro_type.source[
                _CONTENT_ATTRIBUTE_BY_TYPE[avro_type.kind]
            ]
        node |= other_attributes(avro_type.source, *node, "namespace", "doc", "aliases")
        return node | aliases(_relative_name(alias, namespace) for alias in avro_type.aliases)

    return dump(type_json(root, ""))


def _relative_name(full_name: str, namespace: str) -> str:
    prefix, _, name = full_name.rpartition(".")
    return name if prefix == namespace else f"{prefix}.{name}"
