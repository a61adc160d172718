"""Avro with a schema registry.

If the user passes no reader schema, a value is decoded with the writer's schema, and its fields are
matched by name to the user's Python type. So the name and the namespace of the writer's Avro record
do not matter, except that the name chooses among the models of a union.
"""

from __future__ import annotations

import io
import json
from datetime import date, datetime, time
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from fastavro import _read_py, parse_schema

from ottla.app.codecs.avro_schema import derive_schema
from ottla.app.codecs.avro_values import Values, with_names
from ottla.app.codecs.models import to_builtins

_WRITER_SCHEMAS_MAX: Final = 1_000
_AVRO_NATIVE_TYPES: Final = (bytes, bytearray, datetime, date, time)


class AvroSerde:
    """Reads and writes values of the type `kind`. `schema` is the user's schema text, if any."""

    def __init__(self, kind: Any, schema: str | None, registry: Any) -> None:
        self._kind = kind
        self._schema = schema
        self._registry = registry
        self._values = Values(kind)
        self._deserializer = AvroDeserializer(
            registry, schema, return_record_name=self._values.needs_names
        )
        self._writer_schema = lru_cache(_WRITER_SCHEMAS_MAX)(self._load_writer_schema)
        self._reader_schema: tuple[Any, dict[str, Any]] | None = None
        if schema and self._values.needs_names:
            named: dict[str, Any] = {}
            self._reader_schema = parse_schema(json.loads(schema), named), named

    def read(self, data: bytes, schema_id: int) -> Any:
        """Decode a value, which begins with a magic byte and a schema id of four bytes."""
        schema, named, is_recursive = self._writer_schema(schema_id)
        if is_recursive:
            # A deeply nested value overflows the stack of the compiled reader, which kills the
            # process. So the pure Python reader, which raises RecursionError instead, tries the
            # value first.
            _read_py.schemaless_reader(io.BytesIO(data[5:]), schema)
        value = self._deserializer(data)
        if self._values.needs_names:
            value = with_names(value, *(self._reader_schema or (schema, named)))
        return self._values.from_avro(value)

    def serializer(self, settings: dict[str, Any]) -> Any:
        schema = self._schema or json.dumps(derive_schema(self._kind))
        return AvroSerializer(self._registry, schema, self._to_avro, settings)

    def _to_avro(self, value: Any, _: object) -> Any:
        if self._schema:
            return to_builtins(value, (*_AVRO_NATIVE_TYPES, Decimal))
        return self._values.to_avro(value, to_builtins(value, _AVRO_NATIVE_TYPES))

    def _load_writer_schema(self, schema_id: int) -> tuple[Any, dict[str, Any], bool]:
        """Return the writer's schema, its named types, and whether it is recursive.

        Raises ValueError if the schema cannot be used.
        """
        schema = self._registry.get_schema(schema_id, None, None)
        if schema.schema_type not in (None, "AVRO"):
            raise ValueError(f"its schema has the format {schema.schema_type}")
        named: dict[str, Any] = {}
        parsed = self._parse(schema, named)
        checker = _UnsafeSchemaFinder(named)
        checker.has_bytes(parsed)
        return parsed, named, checker.is_recursive

    def _parse(self, schema: Any, named: dict[str, Any]) -> Any:
        """Parse a schema and its references, and add their named types to `named`."""
        for reference in schema.references or ():
            if reference.name not in named:
                version = self._registry.get_version(reference.subject, reference.version, True)
                self._parse(version.schema, named)
        return parse_schema(json.loads(schema.schema_str), named)


class _UnsafeSchemaFinder:
    """Finds the parts of a schema with which a small value can exhaust the stack or the memory.

    A recursive record allows unlimited nesting. An array whose items take no bytes can declare any
    number of items in a few bytes.
    """

    def __init__(self, named: dict[str, Any]) -> None:
        self.is_recursive = False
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
