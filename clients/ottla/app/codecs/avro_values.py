"""Builds the value of a Python type from what fastavro has read. This module does no I/O.

For most types, msgspec or pydantic does all the work. The others need a walk over each value:

- pydantic and msgspec choose a class by its fields, which two records may share. So the reader
  builds the class with the record's name, and refuses a record that is another member of a union.
- A `RootModel` is a record with the field ``root``, but pydantic omits that level.
- pydantic may write a field under one alias, and read it under another.
- pydantic does not find an enum's member in a `Literal` by its value.
- Text for `bytes` is UTF-8 in Avro, but base64 in msgspec. Text for `int | Decimal` is a decimal.
- pydantic guesses the unit of a number that it receives for a date or a time.
- A `str` may have been written as bytes or a UUID. Only a refused value needs this walk.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any, Final
from uuid import UUID

from msgspec import MsgspecError
from msgspec import inspect as nodes

from ottla.app.codecs.avro_schema import avro_name
from ottla.app.codecs.models import is_pydantic, model_of
from ottla.app.codecs.type_nodes import (
    WideUnion,
    fields_of,
    item_of,
    members_of,
    node_of,
    record_class,
)

_STRICT_MODE_ERRORS: Final = frozenset(
    {"is_instance_of", "dataclass_exact_type", "time_delta_type", "string_sub_type"}
    | {"set_type", "frozen_set_type", "tuple_type"}
)
"""The errors of pydantic's strict mode for the classes that Avro has no type for."""
_ROOT_PLACE: Final = "the value"
_BYTES: Final = (nodes.BytesType, nodes.ByteArrayType, nodes.MemoryViewType)
_NUMBERS: Final = (nodes.IntType, nodes.FloatType, nodes.BoolType)
_NEVER_TEXT: Final = (*_NUMBERS, nodes.NoneType, nodes.CollectionType, nodes.DictType)
_TIME_BY_NODE_TYPE: Final[dict[type, type]] = {
    nodes.DateTimeType: datetime,
    nodes.DateType: date,
    nodes.TimeType: time,
    nodes.TimeDeltaType: timedelta,
}
_CONVERTED_TIMES: Final = (
    "date",
    *(
        f"{kind}-{unit}"
        for kind in ("time", "timestamp", "local-timestamp")
        for unit in ("millis", "micros")
    ),
)
"""The logical types for which fastavro returns a date or a time instead of the number."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_MS_MAX: Final = 253_402_300_800_000
"""The end of the year 9999. A larger number is no `datetime` in seconds or in milliseconds."""


class NamedRecord(dict[str, Any]):
    """The fields of a decoded record, with the record's name without its namespace."""

    name = ""
    union: Sequence[Any] = ()
    """The members of the writer's union, if the record is one of them."""


class Values:
    """Builds the values of one type.

    The constructor raises TypeError or NameError if the type cannot be read.
    """

    def __init__(self, kind: Any) -> None:
        self._node = node_of(kind)
        places = list(_walk(self._node, set(), _ROOT_PLACE))
        parts = [members_of(node) for node, _ in places]
        try:
            self._validate = model_of(kind).from_builtins
        except TypeError as error:
            self._validate = _fallback_validator(kind, places, error)
        self.needs_names = any(len(_models(members)) > 1 for members in parts)
        """Whether `from_avro` needs each record as a `NamedRecord`."""
        self.has_classes = any(record_class(member) for members in parts for member in members)
        self._needs_walk = any(map(_is_special, parts))
        self._time_fields = {name for node, name in places if _time_class(members_of(node))}

    def from_avro(self, data: Any, has_names: bool, numbers: Mapping[str, set[str]]) -> Any:
        """Return the typed value. `has_names` is whether each record is a `NamedRecord`.

        `numbers` is the result of `numbers_by_field` for the writer's schema.
        """
        needs_walk = has_names or self._needs_walk
        for place in self._time_fields:
            written = numbers.get(place.rpartition(".")[2])
            if written and not written <= {"int", "long", "float", "double"}:
                raise ValueError(f"{place} is written as {max(written)}; declare it as an int")
            needs_walk = needs_walk or written != set()
        if not needs_walk:
            with suppress(ValueError, MsgspecError):
                return _validated(self._validate, data)
        return _validated(self._validate, _from_avro(self._node, data))


def numbers_by_field(schema: Any, named: dict[str, Any]) -> dict[str, set[str]]:
    """Return the types that fastavro reads as bare numbers, for each name of a schema's fields.

    `schema` is a parsed schema, and `named` has its named types.
    """

    def numbers(part: Any) -> set[str]:
        match part:
            case list():
                return set().union(*map(numbers, part))
            case {"logicalType": logical} if logical in _CONVERTED_TIMES:
                return set()
            case {"logicalType": "timestamp-nanos" | "local-timestamp-nanos" as logical}:
                return {logical}
            case {"items": inner} | {"values": inner} | {"type": inner}:
                return numbers(inner)
        return {part} if part in ("int", "long", "float", "double") else set()

    found = {_ROOT_PLACE: numbers(schema)}
    for record in named.values():
        for field in record.get("fields", ()):
            found.setdefault(field["name"], set()).update(numbers(field["type"]))
    return found


def with_names(data: Any, schema: Any, named: dict[str, Any]) -> Any:
    """Return the result of fastavro's `return_record_name`, with each record as a `NamedRecord`.

    `schema` is the parsed schema of `data`, and `named` has its named types.
    """
    union = schema if isinstance(schema, list) else ()
    name = None
    if isinstance(data, tuple):
        name, data = data
    if not isinstance(data, list | dict):
        return data
    if union:
        schema = named.get(name or "") or _branch_of(data, name, union, named)
    if isinstance(schema, str):
        schema = named[schema]
    if isinstance(data, list):
        return [with_names(item, schema["items"], named) for item in data]
    if "values" in schema:
        return {key: with_names(item, schema["values"], named) for key, item in data.items()}
    record = NamedRecord(
        (field["name"], with_names(data[field["name"]], field["type"], named))
        for field in schema["fields"]
    )
    record.name, record.union = _short_name(schema), union
    return record


def _branch_of(data: Any, name: str | None, union: Any, named: dict[str, Any]) -> Any:
    """Return the branch of a union that a list or a dict was read with.

    With a reader's schema, `name` is the writer's name, or None if the writer has no union here.
    """
    branches = [named.get(branch, {}) if isinstance(branch, str) else branch for branch in union]
    kind = "array" if isinstance(data, list) else "map"
    found = [branch for branch in branches if name is None and branch.get("type") == kind]
    found = found or [
        branch
        for branch in branches
        if "fields" in branch and {field["name"] for field in branch["fields"]} == data.keys()
    ]
    if name is not None and len(found) > 1:
        found = [
            branch
            for branch in found
            if _short_name(name) in map(_short_name, (branch, *branch.get("aliases", ())))
        ]
    if len(found) != 1:
        raise ValueError("the record fits several members of the reader's union; remove the schema")
    return found[0]


def _short_name(schema: Any) -> str:
    """Return the name of a parsed schema, or of a reference to one, without its namespace."""
    name: str = schema if isinstance(schema, str) else schema.get("name", "")
    return name.rpartition(".")[2]


def _walk(node: nodes.Type, seen: set[Any], place: str) -> Iterator[tuple[nodes.Type, str]]:
    """Yield `node` and each type inside it, with the name of its field."""
    yield node, place
    for member in members_of(node):
        if (item := item_of(member)) is not None:
            yield from _walk(item, seen, place)
        elif isinstance(member, nodes.DictType):
            yield from _walk(member.value_type, seen, place)
        elif (cls := record_class(member)) is not None and cls not in seen:
            seen.add(cls)
            for field in fields_of(member):
                yield from _walk(field.type, seen, f"{avro_name(cls)}.{field.name}")


def _fallback_validator(
    kind: Any, places: list[tuple[nodes.Type, str]], refusal: TypeError
) -> Callable[..., Any]:
    """Return pydantic's validator for a type that msgspec refuses, if it has pydantic's types.

    Otherwise raise TypeError with the field that msgspec refuses.
    """
    classes = [getattr(member, "cls", None) for node, _ in places for member in members_of(node)]
    if any(is_pydantic(c) or getattr(c, "__module__", "").startswith("pydantic.") for c in classes):
        with suppress(TypeError, RuntimeError):  # the base class of pydantic's errors varies
            return _validator(kind)
    for node, place in places:
        if isinstance(node, WideUnion) or any(
            isinstance(member, nodes.CustomType) and not record_class(member)
            for member in members_of(node)
        ):
            raise TypeError(
                f"the type of {place} cannot be read ({refusal}); declare a simpler type, or use "
                "pydantic models for the classes"
            ) from refusal
    raise refusal


def _is_special(members: list[nodes.Type]) -> bool:
    text = _text_member(members)
    if isinstance(text, _BYTES) or (
        isinstance(text, nodes.DecimalType) and any(isinstance(m, _NUMBERS) for m in members)
    ):
        return True
    for member in members:
        cls = record_class(member)
        if (
            _is_root_model(cls)
            or _enum_literals(member)
            or (cls and any(_read_path(cls, f) != [f.encode_name] for f in fields_of(member)))
        ):
            return True
    return False


def _text_member(members: list[nodes.Type]) -> nodes.Type | None:
    """Return the only member that Avro's text or bytes can be for. Otherwise return None."""
    found = [m for m in members if not (isinstance(m, _NEVER_TEXT) or record_class(m))]
    return found[0] if len(found) == 1 else None


def _resolved_text(member: nodes.Type | None, data: str | bytes | UUID) -> Any:
    """Convert between text and bytes as Avro's schema resolution does, and build a decimal."""
    with suppress(UnicodeError, ArithmeticError):  # the validator reports the field
        if isinstance(member, nodes.StrType):
            return data.decode() if isinstance(data, bytes) else str(data)
        if isinstance(member, _BYTES) and not isinstance(data, bytes):
            return str(data).encode()
        if isinstance(member, nodes.DecimalType) and isinstance(data, str):
            return Decimal(data)
    return data


def _time_class(members: list[nodes.Type]) -> type | None:
    """Return the class of a date or time among the members, unless one of them is for numbers."""
    if any(isinstance(m, nodes.IntType | nodes.FloatType | nodes.AnyType) for m in members):
        return None
    for member in members:
        cls = _TIME_BY_NODE_TYPE.get(type(member))
        custom: Any = getattr(member, "cls", None)
        if getattr(custom, "__module__", "") == "pydantic.types":
            name = custom.__name__  # such as AwareDatetime or PastDate
            cls = datetime if name.endswith("Datetime") else date if name.endswith("Date") else None
        if cls is not None:
            return cls
    return None


def _time_of_number(cls: type, number: float) -> datetime:
    """Read a number as the `timestamp-micros` that a `datetime` has in a derived schema.

    The writer has named no unit. Raises ValueError if the number could be a time in another unit.
    """
    if cls is datetime and type(number) is int and (number == 0 or abs(number) >= _EPOCH_MS_MAX):
        with suppress(OverflowError):  # nanoseconds
            return _EPOCH + timedelta(microseconds=number)
    raise ValueError(
        f"a {cls.__name__} is written as a number of an unknown unit; declare the field as "
        f"'int | {cls.__name__}', and convert the number"
    )


def _from_avro(node: nodes.Type, data: Any) -> Any:
    members = members_of(node)
    if isinstance(data, NamedRecord):
        has_choice = len(_models(members)) > 1
        members = _members_for(data, members)
        if has_choice:
            models = _models(members)
            if len(models) != 1:
                return data  # the writer has other names, so pydantic chooses by the fields
            [(cls, member)] = models.items()
            if len(members) == 1:
                return _validated(_validator(cls), _record_from_avro(member, data))
    for member in members:
        if isinstance(data, list) and (item := item_of(member)) is not None:
            return [_from_avro(item, part) for part in data]
        if isinstance(data, dict) and isinstance(member, nodes.DictType):
            return {key: _from_avro(member.value_type, part) for key, part in data.items()}
        if isinstance(data, dict) and record_class(member):
            return _record_from_avro(member, data)
        for choice in _enum_literals(member):
            if choice.value == data:
                return choice
    if isinstance(data, str | bytes | UUID):
        return _resolved_text(_text_member(members), data)
    if type(data) in (int, float) and (time_class := _time_class(members)):
        return _time_of_number(time_class, data)
    return data


def _members_for(record: NamedRecord, members: list[nodes.Type]) -> list[nodes.Type]:
    """Return the members that may be this record.

    A class with the name of another member of the writer's union is not this record. Raises
    ValueError if that applies to every class.
    """
    others = {*map(_short_name, record.union)} - {record.name}
    possible: list[nodes.Type] = []
    has_refused = False
    for member in members:
        if (cls := record_class(member)) is None:
            if isinstance(member, nodes.DictType | nodes.AnyType):
                possible.append(member)
            continue
        if avro_name(cls) == record.name:
            return [member]
        names = map(avro_name, (cls, *getattr(cls, "__mro__", ())))
        if next((name for name in names if name in others or name == record.name), "") in others:
            has_refused = True
        else:
            possible.append(member)
    if has_refused and not possible:
        raise ValueError(f"the union lacks {record.name}; add a class of that name to the type")
    return possible


def _record_from_avro(node: nodes.Type, data: dict[str, Any]) -> Any:
    cls, fields = record_class(node), fields_of(node)
    if _is_root_model(cls):  # another writer may have written the root without a record
        return _from_avro(fields[0].type, data["root"] if data.keys() == {"root"} else data)
    record: dict[Any, Any] = dict(data)
    for field in fields:
        *parents, last = path = _read_path(cls, field)
        if not parents and last in data:
            record[last] = _from_avro(field.type, data[last])
        elif field.encode_name in data and path[0] not in data:
            del record[field.encode_name]
            place = record
            for parent in parents:
                place = place.setdefault(parent, {})
            place[last] = _from_avro(field.type, data[field.encode_name])
    return record


def _validated(validate: Callable[..., Any], data: Any) -> Any:
    """Validate `data`. Strict mode is relaxed if it only demands classes that Avro cannot carry."""
    try:
        return validate(data)
    except ValueError as error:
        errors = error.errors() if hasattr(error, "errors") else ()
        if not errors or not all(
            found["type"] in _STRICT_MODE_ERRORS or found["loc"][-1:] == ("[key]",)
            for found in errors
        ):
            raise
    return validate(data, strict=False)


@lru_cache(maxsize=1024)
def _validator(cls: Any) -> Callable[..., Any]:
    from pydantic import TypeAdapter  # the type has parts that need pydantic

    return TypeAdapter(cls).validate_python


def _models(members: list[nodes.Type]) -> dict[Any, nodes.Type]:
    """Return the members that are pydantic models or dataclasses, by their class."""
    return {
        cls: member
        for member in members
        if is_pydantic(cls := record_class(member)) or dataclasses.is_dataclass(cls)
    }


def _enum_literals(node: nodes.Type) -> list[Enum]:
    values: tuple[Any, ...] = node.values if isinstance(node, nodes.LiteralType) else ()
    return [value for value in values if isinstance(value, Enum)]


def _is_root_model(cls: Any) -> bool:
    return bool(getattr(cls, "__pydantic_root_model__", False))


def _pydantic_field(cls: Any, field: nodes.Field) -> Any:
    return getattr(cls, "__pydantic_fields__", {}).get(field.name)


def _read_path(cls: Any, field: nodes.Field) -> list[Any]:
    """Return the keys under which the class's validator looks for the field, outermost first."""
    if (info := _pydantic_field(cls, field)) is None:
        return [field.encode_name]
    alias = info.validation_alias
    if alias is None or getattr(cls, "model_config", {}).get("validate_by_alias") is False:
        return [field.name]
    choices = getattr(alias, "choices", [alias])
    alias = field.encode_name if field.encode_name in choices else choices[0]
    return list(getattr(alias, "path", [alias]))
