"""Converts values between a Python type and its derived Avro schema. This module does no I/O.

For most types, msgspec or pydantic does all the work. The others need a walk over each value:

- Avro and pydantic both choose the member of a union by its fields, which two models may share. So
  the writer names the record, and the reader builds the class of that name.
- A `RootModel` is a record with the field ``root``, but pydantic omits that level.
- pydantic may write a field under one alias, and read it under another.
- fastavro takes a tuple in a union for a pair of a name and a value.
- pydantic does not find an enum's member in a `Literal` by its value.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from typing import Any, Final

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


class NamedRecord(dict[str, Any]):
    """The fields of a decoded record, with the record's name without its namespace."""

    name = ""
    union: Sequence[Any] = ()
    """The members of the writer's union, if the record is one of them."""


class Values:
    """Converts the values of one type.

    The constructor raises TypeError or NameError if the type cannot be read.
    """

    def __init__(self, kind: Any) -> None:
        self._node = node_of(kind)
        places = list(_walk(self._node, set(), "the value"))
        parts = [members_of(node) for node, _ in places]
        try:
            self._validate = model_of(kind).from_builtins
        except TypeError as error:
            self._validate = _fallback_validator(kind, places, error)
        self.needs_names = any(len(_models(members)) > 1 for members in parts)
        """Whether `from_avro` needs each record as a `NamedRecord`."""
        self._needs_walk = self.needs_names or any(map(_is_special, parts))

    def to_avro(self, value: Any, data: Any) -> Any:
        """Return what fastavro writes for `value`, whose builtin form is `data`."""
        return _to_avro(self._node, value, data) if self._needs_walk else data

    def from_avro(self, data: Any) -> Any:
        """Return the typed value for what fastavro has read."""
        if self._needs_walk:
            data = _from_avro(self._node, data)
        return _validated(self._validate, data)


def with_names(data: Any, schema: Any, named: dict[str, Any]) -> Any:
    """Return the result of fastavro's `return_record_name`, with each record as a `NamedRecord`.

    `schema` is the parsed schema of `data`, and `named` has its named types.
    """
    union = schema if isinstance(schema, list) else ()
    if isinstance(data, tuple):
        schema, data = data
    if not isinstance(data, list | dict):
        return data
    if isinstance(schema, list):
        wanted = "array" if isinstance(data, list) else "map"
        schema = next(m for m in schema if isinstance(m, dict) and m["type"] == wanted)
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
    for member in members:
        cls = record_class(member)
        if (
            _is_root_model(cls)
            or (len(members) > 1 and isinstance(member, nodes.TupleType | nodes.VarTupleType))
            or _enum_literals(member)
            or (cls and any(_is_renamed(cls, field) for field in fields_of(member)))
        ):
            return True
    return False


def _to_avro(node: nodes.Type, value: Any, data: Any) -> Any:
    members = members_of(node)
    records = {cls: member for member in members if (cls := record_class(member))}
    cls = next((base for base in type(value).__mro__ if base in records), None)
    if cls is None and len(records) == 1 and isinstance(data, dict):
        cls = next(iter(records))  # a TypedDict, a generic class, or a dict in place of the class
    if cls is not None:
        if _is_root_model(cls) and isinstance(value, cls):
            data = {"root": data}
        if not isinstance(data, dict):  # the user's own serializer has changed the shape
            return data
        record = dict(data)
        for field in fields_of(records[cls]):
            if (key := _dumped_name(cls, field)) in data:
                part = (
                    value.get(key) if isinstance(value, dict) else getattr(value, field.name, None)
                )
                record[field.encode_name] = _to_avro(field.type, part, data[key])
        return (avro_name(cls), record) if len(members) > 1 else record
    for member in members:
        if isinstance(data, list | tuple) and (item := item_of(member)) is not None:
            parts = value if isinstance(value, list | tuple) and len(value) == len(data) else data
            return [_to_avro(item, *pair) for pair in zip(parts, data, strict=True)]
        if isinstance(data, dict) and isinstance(member, nodes.DictType):
            source = value if isinstance(value, dict) and len(value) == len(data) else data
            return {
                key: _to_avro(member.value_type, part, data[key])
                for key, part in zip(data, source.values(), strict=True)
            }
    return data


def _from_avro(node: nodes.Type, data: Any) -> Any:
    members = members_of(node)
    if isinstance(data, NamedRecord) and len(models := _models(members)) > 1:
        for cls, member in models.items():
            if avro_name(cls) == data.name:
                return _validated(_validator(cls), _record_from_avro(member, data))
        # The writer distinguishes this record from our classes, so it is none of them.
        if {*map(avro_name, models)} <= {*map(_short_name, data.union)}:
            raise ValueError(f"the union lacks {data.name}; add a class of that name to it")
        return data  # the writer has other names, so pydantic chooses by the fields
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
    return data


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


def _is_renamed(cls: Any, field: nodes.Field) -> bool:
    name = field.encode_name
    return _dumped_name(cls, field) != name or _read_path(cls, field) != [name]


def _pydantic_field(cls: Any, field: nodes.Field) -> Any:
    return getattr(cls, "__pydantic_fields__", {}).get(field.name)


def _dumped_name(cls: Any, field: nodes.Field) -> str:
    """Return the key of the field in the builtin form of its class."""
    return getattr(_pydantic_field(cls, field), "serialization_alias", None) or field.encode_name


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
