"""Reads schema tables: one text file per API, described in ../README.md.

    request FetchRequest key=1 versions=0-18 flexible=12+
      MaxWaitMs   int32         0+
      Topics      []FetchTopic  0+
        Topic     string        0-12  ignorable

Versions are written `3`, `3-7` or `3+` (up to the message's last). Lines that are indented below a
field are the fields of its structure. An unindented line `struct Name versions` begins a structure
that several fields use.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, cast

FIXED_CODES = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "uint32": "I",
    "int64": "q",
    "float64": "d",
    "uuid": "16s",
}
"""Types of fixed size, with their codes in Python's struct module."""
FIXED_SIZES = {
    "bool": 1,
    "int8": 1,
    "int16": 2,
    "uint16": 2,
    "int32": 4,
    "uint32": 4,
    "int64": 8,
    "float64": 8,
    "uuid": 16,
}
SIZED_TYPES = ("string", "bytes", "records")
"""The types whose values begin with a length."""

ENTITY_TYPES = ("topicName", "groupId", "transactionalId", "producerId", "brokerId")
"""What a field can name, as `entityType` in Kafka's message definitions."""

Kind = Literal["request", "response", "header", "data"]


class SchemaError(Exception):
    """A schema table that does not follow its format; the message names file and line."""


@dataclass(frozen=True, slots=True)
class Versions:
    """An inclusive range; empty when low > high."""

    low: int
    high: int

    def __contains__(self, version: int) -> bool:
        return self.low <= version <= self.high

    def __bool__(self) -> bool:
        return self.low <= self.high

    def __and__(self, other: Versions) -> Versions:
        return Versions(max(self.low, other.low), min(self.high, other.high))

    def covers(self, other: Versions) -> bool:
        return self.low <= other.low and other.high <= self.high


@dataclass(frozen=True, slots=True)
class Field:
    """One field of a message, parsed from one line of a schema table."""

    name: str
    type: str
    """The field's type, or the type of its elements if `array` is true."""
    array: bool
    versions: Versions
    nullable: Versions
    """The versions in which the field may be null."""
    default: str | None
    """The default as the table writes it, or None if the type's zero value is the default."""
    tag: int | None
    ignorable: bool
    """Whether encoding may drop the field's value in a version that lacks the field."""
    flexible: bool
    """Whether the field has a compact length in flexible versions. A request header's client id
    does not.
    """
    entity: str | None
    """One of ENTITY_TYPES, or None."""
    last: bool = False
    """Whether the generated dataclass lists this field after all others, whatever its position on
    the wire. The other fields then keep the constructor positions that they had in earlier
    releases.
    """

    @property
    def attribute(self) -> str:
        return snake_case(self.name)

    @property
    def fixed(self) -> bool:
        """Whether the field has a fixed size on the wire."""
        return not self.array and self.type in FIXED_CODES

    @property
    def structure(self) -> bool:
        """Whether the (element) type is a structure of the same message."""
        return self.type not in FIXED_CODES and self.type not in SIZED_TYPES


@dataclass(slots=True)
class Structure:
    """A message's root or a nested structure."""

    name: str
    versions: Versions
    """The smallest range that covers all versions in which the structure occurs."""
    fields: list[Field] = field(default_factory=list)

    @property
    def arguments(self) -> list[Field]:
        """The fields in the order of the class. `fields` has the order on the wire."""
        return sorted(self.fields, key=lambda schema_field: schema_field.last)


@dataclass(slots=True)
class MessageSchema:
    """One message: its structures in the order of their first line, the root first."""

    kind: Kind
    name: str
    key: int | None
    """The API key, or None if the message has none."""
    versions: Versions
    flexible_from: int | None
    structures: dict[str, Structure]
    source: str
    """The table's file name."""

    @property
    def root(self) -> Structure:
        return self.structures[self.name]

    @property
    def module(self) -> str:
        return snake_case(self.name)


def snake_case(name: str) -> str:
    """Convert `TopicId` to `topic_id`, and `V3AndBelowTopics` to `v3_and_below_topics`."""
    return re.sub(r"(?<=[a-z0-9])([A-Z])", r"_\1", name).lower()


def load_schemas(folder: Path) -> list[MessageSchema]:
    """Return the messages of all tables in `folder`, sorted by file name."""
    return [
        message
        for path in sorted(folder.glob("*.schema"))
        for message in parse_schemas(path.read_text("utf-8"), path.name)
    ]


def parse_schemas(text: str, source: str) -> list[MessageSchema]:
    """Parse the messages of one table. Raises a SchemaError that names the wrong line."""
    messages: list[MessageSchema] = []
    open_structures: list[
        tuple[int, Structure]
    ] = []  # (indentation of its fields, structure), outermost first
    previous_field: Field | None = None
    for number, line in enumerate(text.splitlines(), 1):
        content = line.partition("#")[0]
        words = content.split()
        if not words:
            continue
        indent = len(content) - len(content.lstrip())
        try:
            if indent == 0 and words[0] == "struct":
                structure = Structure(words[1], _parse_versions(words[2], messages[-1].versions))
                messages[-1].structures[words[1]] = structure
                open_structures = [(2, structure)]
            elif indent == 0:
                messages.append(_parse_message(words, source))
                open_structures = [(2, messages[-1].root)]
            else:
                if indent > open_structures[-1][0]:
                    if previous_field is None or not previous_field.structure:
                        raise ValueError("only a structure has fields of its own")
                    structure = Structure(previous_field.type, previous_field.versions)
                    if previous_field.type in messages[-1].structures:
                        raise ValueError(f"{previous_field.type} is defined twice")
                    messages[-1].structures[previous_field.type] = structure
                    open_structures.append((indent, structure))
                while indent < open_structures[-1][0]:
                    open_structures.pop()
                if indent != open_structures[-1][0]:
                    raise ValueError("this indentation belongs to no structure")
                previous_field = _parse_field(words, messages[-1].versions)
                open_structures[-1][1].fields.append(previous_field)
        except (ValueError, IndexError, KeyError) as error:
            raise SchemaError(f"{source}, line {number}: {error}") from error
    for message in messages:
        _resolve_structure_versions(message)
    return messages


def _parse_message(words: list[str], source: str) -> MessageSchema:
    kind, name, *rest = words
    if kind not in ("request", "response", "header", "data"):
        raise ValueError(f"{kind!r} starts no message")
    options = dict(word.split("=", 1) for word in rest)
    versions = _parse_versions(options["versions"], None)
    flexible = options["flexible"]
    return MessageSchema(
        kind=cast(Kind, kind),
        name=name,
        key=int(options["key"]) if "key" in options else None,
        versions=versions,
        flexible_from=None if flexible == "none" else _parse_versions(flexible, versions).low,
        structures={name: Structure(name, versions)},
        source=source,
    )


def _parse_versions(text: str, all_versions: Versions | None) -> Versions:
    if text.endswith("+"):
        if all_versions is None:
            raise ValueError("a message's versions need an end")
        return Versions(int(text[:-1]), all_versions.high)
    low, _, high = text.partition("-")
    return Versions(int(low), int(high or low))


def _parse_field(words: list[str], all_versions: Versions) -> Field:
    name, type_name, versions_text, *attributes = words
    versions = _parse_versions(versions_text, all_versions)
    options: dict[str, str] = {}
    for attribute in attributes:
        key, _, value = attribute.partition("=")
        if key not in ("null", "default", "tag", "ignorable", "flexible", "entity", "last"):
            raise ValueError(f"unknown attribute {attribute!r}")
        options[key] = value
    entity = options.get("entity")
    if entity is not None and entity not in ENTITY_TYPES:
        raise ValueError(f"unknown entity {entity!r}")
    null = options.get("null")
    if null is None:
        # The range is empty, so no version allows null.
        nullable = Versions(1, 0)
    else:
        nullable = _parse_versions(null, all_versions) & versions if null else versions
    return Field(
        name=name,
        type=type_name.removeprefix("[]"),
        array=type_name.startswith("[]"),
        versions=versions,
        nullable=nullable,
        default=options.get("default"),
        tag=int(options["tag"]) if "tag" in options else None,
        ignorable="ignorable" in options,
        flexible=options.get("flexible") != "none",
        entity=entity,
        last="last" in options,
    )


def _resolve_structure_versions(message: MessageSchema) -> None:
    """Set each structure's versions to the range that covers all its uses, and check
    the message.
    """
    uses: dict[str, Versions] = {message.name: message.versions}
    pending = [message.name]
    while pending:
        name = pending.pop()
        for schema_field in message.structures[name].fields:
            where = f"{message.source}: {name}.{schema_field.name}"
            if schema_field.tag is not None and (
                message.flexible_from is None or schema_field.versions.low < message.flexible_from
            ):
                raise SchemaError(f"{where}: tagged before the first flexible version")
            if not schema_field.structure:
                continue
            if schema_field.type not in message.structures:
                raise SchemaError(f"{where}: unknown type {schema_field.type}")
            used_versions = schema_field.versions & uses[name]
            earlier_versions = uses.get(schema_field.type)
            covering_versions = (
                used_versions
                if earlier_versions is None
                else Versions(
                    min(earlier_versions.low, used_versions.low),
                    max(earlier_versions.high, used_versions.high),
                )
            )
            if covering_versions != earlier_versions:
                uses[schema_field.type] = covering_versions
                pending.append(schema_field.type)
    for structure in message.structures.values():
        structure.versions = uses[structure.name]
