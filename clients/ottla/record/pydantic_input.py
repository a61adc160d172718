"""Prepares JSON for a pydantic type, so that the type reads the value that was written.

pydantic differs from its own output and from msgspec in three ways:

- It writes a field under its serialization alias, but reads it under its validation alias.
- It writes computed fields, which a model that forbids other fields refuses to read.
- It reads a JSON number for a `Decimal` through a float, which keeps only about 16 digits.

A type without such fields reads its input unprepared, at no cost.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any, Final, NamedTuple

_LONG_NUMBER: Final = rb"[0-9][0-9.]{15}|[0-9][eE][-+]?[0-9]{3}"
_RECORDS: Final = ("model-fields", "typed-dict", "dataclass-args")
_ARRAYS: Final = ("list", "set", "frozenset", "tuple", "generator", "deque")
_WRAPPED: Final = ("schema", "json_schema", "lax_schema")


class _LongNumber(float):
    """A JSON number that has more digits than a float. `text` has them all."""

    text: str


def parse_number(text: str) -> float:
    """Parse a JSON number so that `PydanticInput.prepare` can restore its digits."""
    number = float(text)
    if repr(number) == text or Decimal(repr(number)) == Decimal(text):
        return number
    long = _LongNumber(number)
    long.text = text
    return long


def schema_nodes(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield each node of a pydantic core schema."""
    if isinstance(schema, dict):
        is_node = isinstance(schema.get("type"), str)
        if is_node:
            yield schema
        for name, part in schema.items():
            if not (is_node and name in ("default", "metadata")):
                yield from schema_nodes(part)
    elif isinstance(schema, list | tuple):
        for part in schema:
            yield from schema_nodes(part)


def fields_of(node: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a model, a dataclass or a TypedDict in a core schema, by name."""
    fields = node["fields"]
    return fields if isinstance(fields, dict) else {field["name"]: field for field in fields}


class _Field(NamedTuple):
    written: str
    read: list[list[Any]]
    """The paths at which pydantic looks for the field."""
    schema: dict[str, Any]


class _Record(NamedTuple):
    fields: list[_Field]
    computed: list[str]
    """The computed fields, if the model would refuse them or keep them as extra fields."""
    ignores_extra: bool


class PydanticInput:
    """Prepares the input of one type. `schema` is the type's core schema."""

    def __init__(self, schema: Any) -> None:
        nodes = list(schema_nodes(schema))
        self._schema = schema
        self._definitions = {node["ref"]: node for node in nodes if "ref" in node}
        self._records: dict[int, _Record] = {}
        for node in nodes:  # a model comes before its fields, and has their configuration
            if node["type"] in ("model", "dataclass", "typed-dict"):
                for inner in self._members(node):
                    if inner["type"] in _RECORDS and not node.get("root_model"):
                        self._records[id(inner)] = _record_of(inner, node.get("config", {}))
        self._names = {
            name
            for record in self._records.values()
            for name in record.computed
            + [field.written for field in record.fields if [field.written] not in field.read]
        }
        self.has_decimal = any(node["type"] == "decimal" for node in nodes)

    def json_reader(self, validate: Callable[[Any], Any]) -> Callable[[bytes], Any]:
        """Return a function that prepares JSON if necessary, and passes it to `validate`."""
        traces = [re.escape(name.encode()) for name in self._names]
        traces += [rb"\\"] * bool(self._names) + [_LONG_NUMBER] * self.has_decimal
        if not traces:
            return validate
        has_trace = re.compile(b"|".join(traces)).search
        parse = json.JSONDecoder(parse_float=parse_number).decode

        def read(data: bytes) -> Any:
            if not has_trace(data):
                return validate(data)
            value = parse(data.decode())
            prepared = self.prepare(value)
            return validate(data if prepared == value else json.dumps(prepared))

        return read

    def prepare(self, value: Any) -> Any:
        """Return parsed JSON with the names that the type reads, and long decimals as text."""
        return self._prepare(value, self._schema) if self._names or self.has_decimal else value

    def _prepare(self, value: Any, schema: dict[str, Any] | None) -> Any:
        if schema is None or not isinstance(value, (dict, list, _LongNumber)):
            return value
        members = list(self._members(schema))
        if isinstance(value, _LongNumber):
            kinds = {member["type"] for member in members}
            if "decimal" not in kinds or kinds & {"float", "any"}:
                return value
            if "str" in kinds:
                raise ValueError("a long number for 'Decimal | str' would lose digits; use Decimal")
            return value.text
        if isinstance(value, list):
            for member in members:
                if member["type"] in _ARRAYS:
                    items = member.get("items_schema") or None
                    items = items if isinstance(items, list) else [items]
                    last = len(items) - 1
                    return [self._prepare(v, items[min(i, last)]) for i, v in enumerate(value)]
            return value
        if records := [self._records[id(m)] for m in members if id(m) in self._records]:
            if len(records) > 1:
                records.sort(key=lambda record: self._misfit(value, record))
            return self._prepare_record(value, records[0])
        for member in members:
            if member["type"].endswith("dict"):
                return {k: self._prepare(v, member.get("values_schema")) for k, v in value.items()}
        return value

    def _prepare_record(self, value: dict[str, Any], record: _Record) -> dict[str, Any]:
        written_names = {field.written for field in record.fields}
        prepared = {key: item for key, item in value.items() if key not in record.computed}
        placed = []
        for written, read, schema in record.fields:
            # A name under which another field is written belongs to that field.
            taken = written_names - {written} if written in value else ()
            if path := next((p for p in read if p[0] not in taken and _get(value, p)), None):
                placed.append((path, self._prepare(_get(value, path)[0], schema)))
            elif written in value:
                placed.append((read[0], self._prepare(value[written], schema)))
                if not record.ignores_extra:
                    prepared.pop(written, None)
        for path, item in placed:
            prepared = _with(prepared, path, item)
        return prepared

    def _misfit(self, value: dict[str, Any], record: _Record) -> tuple[int, int, int]:
        """Rank a member of a union by its wrong tags, its missing fields and its unknown keys."""
        wrong = missing = 0
        known = set(record.computed)
        for written, read, schema in record.fields:
            found = [item for path in (*read, [written]) for item in _get(value, path)]
            known.update([written], (path[0] for path in read))
            missing += not found and schema["type"] != "default"
            tags = [member.get("expected") for member in self._members(schema)]
            wrong += bool(found) and all(
                tag and found[0] not in [getattr(t, "value", t) for t in tag] for tag in tags
            )
        return wrong, missing, len(value.keys() - known)

    def _members(self, schema: dict[str, Any]) -> Iterator[dict[str, Any]]:
        """Yield the alternatives of a schema, without wrappers such as defaults and validators."""
        if schema["type"] == "definition-ref":
            yield from self._members(self._definitions[schema["schema_ref"]])
        elif choices := schema.get("choices"):
            for choice in choices.values() if isinstance(choices, dict) else choices:
                yield from self._members(choice[0] if isinstance(choice, tuple) else choice)
        elif schema["type"] == "chain":
            yield from self._members(schema["steps"][0])
        elif inner := next((schema[key] for key in _WRAPPED if key in schema), None):
            yield from self._members(inner)
        else:
            yield schema


def _record_of(node: dict[str, Any], config: dict[str, Any]) -> _Record:
    fields = []
    for name, field in fields_of(node).items():
        alias = field.get("validation_alias", name)
        read = [[alias]] if isinstance(alias, str) else alias
        read = read if isinstance(read[0], list) else [read]
        if config.get("validate_by_alias") is False:
            read = [[name]]
        elif config.get("validate_by_name") or config.get("populate_by_name"):
            read = [*read, [name]]
        fields.append(_Field(field.get("serialization_alias", name), read, field["schema"]))
    extra = node.get("extra_behavior") or config.get("extra_fields_behavior") or "ignore"
    computed = [f.get("alias", f["property_name"]) for f in node.get("computed_fields", ())]
    return _Record(fields, [] if extra == "ignore" else computed, extra == "ignore")


def _get(value: Any, path: list[Any]) -> list[Any]:
    """Return a list with the item at a path. The list is empty if there is no such item."""
    try:
        for step in path:
            value = value[step]
    except LookupError, TypeError:
        return []
    return [value]


def _with(value: Any, path: list[Any], item: Any) -> Any:
    """Return a copy of a value that has the item at the path."""
    if not path:
        return item
    step = path[0]
    copy: Any
    if isinstance(step, str):
        copy = dict(value) if isinstance(value, dict) else {}
        copy.setdefault(step, None)
    else:
        copy = list(value) if isinstance(value, list) else []
        copy += [None] * (max(step + 1, -step) - len(copy))
    copy[step] = _with(copy[step], path[1:], item)
    return copy
