"""Avro with a schema registry.

If the user passes no reader schema, a value is decoded with the writer's schema, and its fields are
matched by name to the user's Python type. So the name and the namespace of the writer's Avro record
do not matter, except in a union: there the name chooses among the user's models, and a model never
reads a record if the writer's union has another record of the model's name.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from fastavro import parse_schema

from ottla.app.codecs.avro_schema import derive_schema
from ottla.app.codecs.avro_values import Values, numbers_by_field, with_names
from ottla.app.codecs.avro_writing import Writer
from ottla.schemas.avro_decoding import Reader, check_depth, compile_reader
from ottla.schemas.avro_types import resolve

_WRITER_SCHEMAS_MAX: Final = 1_000


@dataclass(frozen=True, slots=True)
class _WriterSchema:
    parsed: Any
    named: dict[str, Any]
    depth_reader: Reader | None
    """Reads a value to check its depth. None if the schema is not recursive."""
    has_bytes: bool
    """Whether a value occupies at least one byte."""
    has_union_of_records: bool
    numbers: dict[str, set[str]]
    """The result of `numbers_by_field`."""


class AvroSerde:
    """Reads and writes values of the type `kind`. `schema` is the user's schema text, if any."""

    def __init__(self, kind: Any, schema: str | None, registry: Any) -> None:
        self._kind = kind
        self._schema = schema
        self._registry = registry
        self._values = Values(kind)
        self._deserializer = AvroDeserializer(registry, schema)
        self._naming_deserializer = AvroDeserializer(registry, schema, return_record_name=True)
        self._writer_schema = lru_cache(_WRITER_SCHEMAS_MAX)(self._load_writer_schema)
        self._reader_schema: tuple[Any, dict[str, Any]] | None = None
        if schema:
            named: dict[str, Any] = {}
            self._reader_schema = parse_schema(json.loads(schema), named), named

    def read(self, data: bytes, schema_id: int) -> Any:
        """Decode a value, which begins with a magic byte and a schema id of four bytes."""
        writer = self._writer_schema(schema_id)
        if len(data) == 5 and writer.parsed in ("bytes", {"type": "bytes"}):
            return self._values.from_avro(b"", has_names=False, numbers=writer.numbers)
        if not writer.has_bytes:
            data += b"\0"  # confluent-kafka refuses an empty value, and ignores bytes after a value
        if writer.depth_reader is not None:
            # A deeply nested value overflows the stack of the compiled reader, which kills the
            # process.
            check_depth(data[5:], writer.depth_reader)
        values = self._values
        schema, named = self._reader_schema or (writer.parsed, writer.named)
        has_union = writer.has_union_of_records or isinstance(schema, list)
        if not (values.needs_names or (has_union and values.has_classes)):
            return values.from_avro(
                self._deserializer(data), has_names=False, numbers=writer.numbers
            )
        value = self._naming_deserializer(data)
        if isinstance(value, dict) and "name" in writer.parsed:
            value = writer.parsed["name"], value  # fastavro names only the members of a union
        value = with_names(value, schema, named)
        return values.from_avro(value, has_names=True, numbers=writer.numbers)

    def serializer(self, settings: dict[str, Any]) -> Any:
        if self._reader_schema:
            text, writer = self._schema, Writer(*self._reader_schema, classes=None)
        else:
            classes: dict[str, Any] = {}
            schema = derive_schema(self._kind, classes)
            text, writer = json.dumps(schema), Writer(schema, _named_types(schema), classes)
        return AvroSerializer(
            self._registry, text, lambda value, _: writer.prepare(value), settings
        )

    def _load_writer_schema(self, schema_id: int) -> _WriterSchema:
        """Return the writer's schema with this id.

        Raises ValueError if the schema cannot be used.
        """
        schema = self._registry.get_schema(schema_id, None, None)
        if schema.schema_type not in (None, "AVRO"):
            raise ValueError(f"its schema has the format {schema.schema_type}")
        named: dict[str, Any] = {}
        texts: list[str] = []
        parsed = self._parse(schema, named, texts)
        checker = _UnsafeSchemaFinder(named)
        has_bytes = checker.has_bytes(parsed)
        reader = None
        if checker.is_recursive:
            reader = compile_reader(resolve(texts[-1], texts[:-1]).root)
        numbers = numbers_by_field(parsed, named)
        return _WriterSchema(
            parsed, named, reader, has_bytes, checker.has_union_of_records, numbers
        )

    def _parse(self, schema: Any, named: dict[str, Any], texts: list[str]) -> Any:
        """Parse a schema and its references, and add their named types to `named`.

        Their texts are appended to `texts`, each after the texts to which it refers.
        """
        for reference in schema.references or ():
            if reference.name not in named:
                version = self._registry.get_version(reference.subject, reference.version, True)
                self._parse(version.schema, named, texts)
        texts.append(schema.schema_str)
        return parse_schema(json.loads(schema.schema_str), named)


def _named_types(schema: Any) -> dict[str, Any]:
    """Return the named types of a derived schema. fastavro's parser would return copies."""
    match schema:
        case list():
            return {name: part for item in schema for name, part in _named_types(item).items()}
        case {"name": name}:
            types = [field["type"] for field in schema.get("fields", ())]
            return {name: schema, **_named_types(types)}
        case {"items": inner} | {"values": inner}:
            return _named_types(inner)
    return {}


class _UnsafeSchemaFinder:
    """Finds the parts of a schema with which a small value can exhaust the stack or the memory.

    A recursive record allows unlimited nesting. An array whose items take no bytes can declare any
    number of items in a few bytes.
    """

    def __init__(self, named: dict[str, Any]) -> None:
        self.is_recursive = False
        self.has_union_of_records = False
        self._named = named
        self._records: dict[str, bool | None] = {}  # None while the record is being visited

    def has_bytes(self, schema: Any) -> bool:
        """Check all parts, and return whether a value occupies at least one byte."""
        match schema:
            case str() if schema in self._named:
                return self.has_bytes(self._named[schema])
            case "null" | {"type": "null"} | {"type": "fixed", "size": 0}:
                return False
            case list():
                for member in schema:
                    self.has_bytes(member)
                members = [self._named.get(m, {}) if isinstance(m, str) else m for m in schema]
                self.has_union_of_records |= sum("fields" in member for member in members) > 1
            case {"type": "map", "values": values}:
                self.has_bytes(values)
            case {"type": "array", "items": items} if not self.has_bytes(items):
                raise ValueError("its schema has an array of empty items, which has no size limit")
            case {"name": name, "fields": fields}:
                if name not in self._records:
                    self._records[name] = None
                    self._records[name] = sum(self.has_bytes(field["type"]) for field in fields) > 0
                self.is_recursive |= self._records[name] is None
                return self._records[name] is not False
        return True
