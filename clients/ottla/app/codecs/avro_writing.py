"""Checks a value against an Avro schema, and prepares it for fastavro. This module does no I/O.

fastavro's writer converts what does not fit: 0.99 becomes 0, and "false" becomes true. It also
takes the first branch of a union that it can convert to. So it receives only checked values, with
times as numbers, and each value of a union as a pair of the branch's name and the value.

pydantic's serializers decide what a model sends, and their result has dicts in place of models. So
the walk has two values: `data` is what to write, and `source` is the object that it came from.

No error quotes a value or a key, because errors are logged.
"""

from __future__ import annotations

import dataclasses
import math
import struct
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact, InvalidOperation
from enum import Enum
from functools import lru_cache
from typing import Any, Final, get_origin, is_typeddict
from uuid import UUID

import msgspec

from ottla.app.codecs.avro_schema import SECRET_ADVICE, TextKeyMap, avro_name
from ottla.app.codecs.type_nodes import has_serializer, is_secret, is_text
from ottla.app.errors import type_name
from ottla.record.encoding import is_pydantic

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TICKS_PER_SECOND: Final = {"millis": 10**3, "micros": 10**6, "nanos": 10**9}
_CLASS_BY_LOGICAL_TYPE: Final[dict[str, type]] = {
    "date": date,
    "time-millis": time,
    "time-micros": time,
    **{f"timestamp-{unit}": datetime for unit in _TICKS_PER_SECOND},
    **{f"local-timestamp-{unit}": datetime for unit in _TICKS_PER_SECOND},
}
_BYTES: Final = (bytes, bytearray, memoryview)
_SEQUENCES: Final = (list, tuple, deque)
_ARRAYS: Final = (*_SEQUENCES, set, frozenset)
_BRANCHES_BY_CLASS: Final[tuple[tuple[Any, tuple[str, ...]], ...]] = (
    (type(None), ("null",)),
    (bool, ("boolean",)),
    (int, ("int", "long")),
    (float, ("double", "float")),
    (str, ("enum", "string", "uuid")),
    (_BYTES, ("fixed", "bytes")),
    (datetime, ("datetime",)),
    (date, ("date",)),
    (time, ("time",)),
    (Decimal, ("decimal", "string")),
    (UUID, ("uuid", "string")),
    (_ARRAYS, ("array",)),
    (Mapping, ("record", "map")),
)
"""For each Python class, the forms of a union's branches that are meant for it, the best first."""


class Misfit(ValueError):
    """A value does not fit its place in the schema."""

    def __init__(self, problem: str, path: str = "") -> None:
        super().__init__(problem)
        self.path = path

    def __str__(self) -> str:
        return f"${self.path}: {self.args[0]}"


class Writer:
    """Prepares values for one schema.

    `named` has the named types of the schema. `classes` has their Python classes if the schema is
    derived, and is None if the schema is the user's.
    """

    def __init__(self, schema: Any, named: dict[str, Any], classes: dict[str, Any] | None) -> None:
        self._schema = schema
        self._named = named
        self._is_derived = classes is not None
        self._classes = {name: _runtime_class(cls) for name, cls in (classes or {}).items()}

    def prepare(self, value: Any) -> Any:
        """Return what fastavro writes for the value. Raises Misfit if it would store another."""
        return self._write(self._schema, value, value)

    def _resolved(self, schema: Any) -> Any:
        if isinstance(schema, str):
            return self._named.get(schema) or {"type": schema}
        return schema

    def _write(self, schema: Any, data: Any, source: Any) -> Any:
        if (plain := _plain_type(data)) is not None:  # most values take this short path
            if schema == plain:
                return data
            if schema in (["null", plain], [plain, "null"]):
                return plain, data
        if isinstance(data, Enum):
            data = data.value
        elif is_pydantic(type(data)):
            source = data
            data = data.__pydantic_serializer__.to_python(data, by_alias=True, warnings=False)
        if isinstance(schema, list):
            return self._union(schema, data, source)
        schema = self._resolved(schema)
        kind = schema["type"]
        if _is_root_model(source):
            if [field["name"] for field in schema.get("fields", ())] == ["root"]:
                return self._record(schema, {"root": data}, source)
            return self._write(schema, data, source.root)
        if kind in ("record", "error"):
            return self._record(schema, data, source)
        if kind == "array":
            return self._array(schema, data, source)
        if kind == "map":
            return self._map(schema, data, source)
        if schema.get("logicalType") in _CLASS_BY_LOGICAL_TYPE:
            data = self._time(schema, data, source)
        return _scalar(schema, data)

    def _union(self, union: list[Any], data: Any, source: Any) -> tuple[str, Any]:
        if data is None and "null" in union:
            return "null", None
        branches = [self._resolved(branch) for branch in union]
        labels = [branch.get("name", branch["type"]) for branch in branches]
        if not self._is_derived:  # fastavro's two ways to name a branch
            label = data.get("-type") if isinstance(data, dict) else None
            if type(data) is tuple and len(data) == 2 and data[0] in labels:
                label, data = data
                source = data
            if isinstance(label, str) and label in labels:
                return label, self._write(branches[labels.index(label)], data, source)
        candidates = _candidates(branches, data, source)
        if not candidates and _is_root_model(source):
            return self._union(union, data, source.root)
        results, errors = [], []
        for branch in candidates or [b for b in branches if b["type"] != "null"] or branches:
            try:
                written = self._write(branch, data, source)
            except Misfit as error:
                errors.append(error)
                continue
            label = branch.get("name", branch["type"])
            if branches[labels.index(label)] != branch:
                raise Misfit(f"the union has two members of the Avro type {label}; keep one")
            results.append((label, written))
            if not (self._is_derived and branch["type"] == "record"):
                break
        if len(results) > 1:
            raise Misfit("the value fits several members of the union; pass one of their classes")
        if not results:
            raise max(errors, key=lambda error: len(error.path))
        return results[0]

    def _record(self, schema: Any, data: Any, source: Any) -> dict[str, Any]:
        if not isinstance(data, Mapping):
            source, data = data, _attributes(data, schema)
        cls: Any = type(source)
        names = _attribute_names(cls)
        declared = self._classes.get(schema["name"])
        if declared is not None and not isinstance(source, (declared, Mapping)):
            raise _expected(schema, source)
        fields = {field["name"]: field for field in schema["fields"]}
        names = names or {}
        if cls is not declared or data.keys() != fields.keys() or _extras(source):
            data = _complete(schema, fields, data, source, names)
        sources = source if isinstance(source, Mapping) else data
        record = {}
        for name, part in data.items():
            attribute = names.get(name)
            origin = getattr(source, attribute, part) if attribute else sources.get(name, part)
            try:
                if attribute and is_secret(type(part)):
                    part = _serialized_secret(source, attribute, part)
                record[name] = self._write(fields[name]["type"], part, origin)
            except Misfit as error:
                error.path = f".{name}{error.path}"
                raise
        return record

    def _array(self, schema: Any, data: Any, source: Any) -> list[Any]:
        if isinstance(data, msgspec.Struct) and data.__struct_config__.array_like:
            data = list(_attributes(data, schema).values())
        if not isinstance(data, _ARRAYS):
            raise _expected(schema, data)
        if not (isinstance(source, _SEQUENCES) and len(source) == len(data)):
            source = data
        items: list[Any] = []
        try:
            for part, origin in zip(data, source, strict=True):
                items.append(self._write(schema["items"], part, origin))
        except Misfit as error:
            error.path = f"[{len(items)}]{error.path}"
            raise
        return items

    def _map(self, schema: Any, data: Any, source: Any) -> dict[str, Any]:
        if not isinstance(data, Mapping):
            if self._is_derived:
                raise _expected(schema, data)
            data = _attributes(data, schema)
        sources = source if isinstance(source, Mapping) else data
        entries = {}
        try:
            for key, part in data.items():
                text = _key_text(key, isinstance(schema, TextKeyMap))
                entries[text] = self._write(schema["values"], part, sources.get(key, part))
        except Misfit as error:
            error.path = f"[...]{error.path}"
            raise
        if len(entries) != len(data):
            raise Misfit("two keys have the same text; use keys of one type")
        return entries

    def _time(self, schema: Any, data: Any, source: Any) -> Any:
        """Return the number for a date or a time."""
        logical = schema["logicalType"]
        if isinstance(data, date | time):
            return _ticks(schema, data)
        if isinstance(source, date | time):  # a serializer has replaced it
            ticks = _ticks(schema, source)
            with suppress(TypeError, ValueError):
                if data == ticks or _ticks(schema, type(source).fromisoformat(data)) == ticks:
                    return ticks
            raise Misfit(
                f"the field's serializer returns a {type_name(type(data))} that is another "
                f"{logical}; give the serializer when_used='json'"
            )
        if self._is_derived:
            raise _expected(schema, data)
        if logical == "date" and isinstance(data, str):
            with suppress(ValueError):
                return _ticks(schema, date.fromisoformat(data))
        return data  # the user's schema states the unit of a number


def _plain_type(data: Any) -> str | None:
    """Return the Avro type that stores this value as it is. Returns None if it needs a check."""
    cls = type(data)
    if cls is str:
        return "string" if data.isascii() else None
    if cls is int:
        return "long" if data.bit_length() < 64 else None
    return "double" if cls is float else "boolean" if cls is bool else None


def _form(schema: Any) -> str:
    """Return the schema's entry in `_BRANCHES_BY_CLASS`."""
    logical = schema.get("logicalType")
    if logical in _CLASS_BY_LOGICAL_TYPE:
        return _CLASS_BY_LOGICAL_TYPE[logical].__name__
    form: str = logical if logical in ("decimal", "uuid") else schema["type"]
    return form


def _candidates(branches: list[Any], data: Any, source: Any) -> list[Any]:
    """Return the branches that are meant for the class of the value, the best first."""
    if isinstance(source, Enum) or _attribute_names(type(source)) is not None:  # type: ignore[arg-type]
        for cls in type(source).__mro__:
            name = avro_name(cls)
            if named := [b for b in branches if b.get("name", "").rpartition(".")[2] == name]:
                return named
    # A serializer that replaces a time with a number must not move it to a branch for numbers.
    for value in (source, data) if isinstance(source, date | time) else (data,):
        forms = next((forms for cls, forms in _BRANCHES_BY_CLASS if isinstance(value, cls)), ())
        if found := [branch for form in forms for branch in branches if _form(branch) == form]:
            return found
    return []


def _scalar(schema: Any, data: Any) -> Any:
    kind, logical = schema["type"], schema.get("logicalType")
    is_number = isinstance(data, int | float | Decimal) and not isinstance(data, bool)
    if kind in ("int", "long") and is_number:
        bits = 32 if kind == "int" else 64
        if data != data or not -(2 ** (bits - 1)) <= data < 2 ** (bits - 1):
            raise Misfit(f"the number does not fit in {bits} bits; declare a Decimal")
        if data != int(data):
            raise Misfit("the number has a fraction; round it, or declare a float or a Decimal")
        return int(data)
    if kind in ("float", "double") and is_number:
        with suppress(OverflowError):
            number = float(data)
            struct.pack("<f" if kind == "float" else "<d", number)
            if not math.isinf(number) or number == data:
                return number
        raise Misfit(f"the number is too large for a {kind}; declare a Decimal")
    if (kind == "null" and data is None) or (kind == "boolean" and isinstance(data, bool)):
        return data
    if kind == "string":
        return _string(schema, data)
    if kind == "enum" and isinstance(data, str):
        if data not in schema["symbols"]:
            raise Misfit(f"the enum {schema['name']} has no such symbol")
        return data
    if kind in ("bytes", "fixed"):
        if logical == "decimal" and is_number and not isinstance(data, float):
            return _decimal_bytes(schema, Decimal(data))
        if isinstance(data, _BYTES):
            data = bytes(data)
            if kind == "fixed" and len(data) != schema["size"]:
                raise Misfit(f"expected {schema['size']} bytes, not {len(data)}")
            return data
    raise _expected(schema, data)


def _string(schema: Any, data: Any) -> str:
    if isinstance(data, str):
        text = str.__str__(data)
    elif isinstance(data, timedelta):
        text = msgspec.to_builtins(data)
    elif isinstance(data, Decimal | UUID) or is_text(type(data)):
        text = str(data)
    else:
        raise _expected(schema, data)
    try:
        text.encode()
        if schema.get("logicalType") == "uuid":
            UUID(text)
    except ValueError:
        raise Misfit(f"the text is not a valid {_form(schema)}") from None
    return text


def _key_text(key: Any, must_be_text: bool) -> str:
    if isinstance(key, Enum):
        key = key.value
    if must_be_text or isinstance(key, str) or is_text(type(key)):
        return _string({"type": "string"}, key)
    try:
        [text] = msgspec.to_builtins({key: None}, str_keys=True)
    except TypeError:
        raise Misfit(f"a {type_name(type(key))} cannot be a key; use str") from None
    return _string({"type": "string"}, text)


def _decimal_bytes(schema: Any, number: Decimal) -> bytes:
    scale, precision = schema.get("scale", 0), schema["precision"]
    exact = Context(prec=precision, traps=[Inexact, InvalidOperation])
    try:
        unscaled = int(exact.quantize(exact.scaleb(number, scale), Decimal(1)))
        return unscaled.to_bytes(schema.get("size", unscaled.bit_length() // 8 + 1), signed=True)
    except ArithmeticError, ValueError:
        raise Misfit(
            f"the decimal allows {precision} digits, {scale} of them after the point; round the "
            "number, or change the schema"
        ) from None


def _ticks(schema: Any, value: Any) -> int:
    """Return Avro's number for a date or a time, rounded down to the schema's unit."""
    logical = schema["logicalType"]
    cls = _CLASS_BY_LOGICAL_TYPE[logical]
    if not isinstance(value, cls) or (cls is date and isinstance(value, datetime)):
        raise _expected(schema, value)
    moment: Any = value
    if cls is date:
        return int(moment.toordinal() - _EPOCH.toordinal())
    if not logical.startswith("timestamp"):
        if moment.tzinfo is not None:
            raise Misfit(f"{logical} has no time zone; remove the zone, or declare a datetime")
        moment = datetime.combine(_EPOCH, moment) if cls is time else moment
        moment = moment.replace(tzinfo=UTC)
    try:
        moment = moment.astimezone(UTC)  # a datetime without a zone counts as local time
    except OverflowError, ValueError, OSError:
        raise Misfit("the time is out of range in UTC; give it the zone UTC") from None
    micros: int = (moment - _EPOCH) // timedelta(microseconds=1)
    return micros * _TICKS_PER_SECOND[logical.rpartition("-")[2]] // 10**6


def _expected(schema: Any, data: Any) -> Misfit:
    if is_secret(type(data)):
        return Misfit(f"the value {SECRET_ADVICE}")
    wanted = schema.get("logicalType") or schema.get("name") or schema["type"]
    given = "None" if data is None else type_name(type(data))
    return Misfit(f"expected {wanted}, not {given}; convert the value, or change the field's type")


def _complete(
    schema: Any, fields: dict[str, Any], data: Any, source: Any, names: dict[str, str]
) -> dict[str, Any]:
    """Return the values of the schema's fields, without those that take the schema's default.

    Raises Misfit if a field of the value would be lost, or a field of the schema has no value.
    """
    cls = type(source)
    infos = getattr(cls, "__pydantic_fields__", {})
    excluded = {name for name, info in infos.items() if info.exclude}
    implied = {"-type", getattr(getattr(cls, "__struct_config__", None), "tag_field", None)}
    for name, info in getattr(cls, "__pydantic_computed_fields__", {}).items():
        implied.add(info.alias or name)
    record = {}
    for key, part in data.items():
        if (name := key if key in fields else names.get(key)) in fields:
            record[name] = part
        elif key not in implied:
            raise _unknown_field(schema, key if key in names else None)
    # pydantic omits the fields that a subclass adds to the declared class.
    for attribute in names.values() if infos or dataclasses.is_dataclass(cls) else ():
        is_known = any(names.get(name) == attribute for name in fields)
        if not (is_known or attribute in excluded or has_serializer(cls, attribute)):
            raise _unknown_field(schema, attribute)
    if any(key not in data for key in _extras(source)):
        raise _unknown_field(schema, None)
    for name, field in fields.items():
        if name in record:
            continue
        attribute = names.get(name, "")
        given = (
            msgspec.UNSET if attribute in excluded else getattr(source, attribute, msgspec.UNSET)
        )
        if given is None or ("default" in field and given == field["default"]):
            record[name] = given
        elif given is not msgspec.UNSET:
            raise Misfit("the model omits this field; use Field(exclude=True)", f".{name}")
        elif "default" not in field:
            if attribute or not (isinstance(field["type"], list) and "null" in field["type"]):
                raise Misfit("the field has no value and no default; set it", f".{name}")
            record[name] = None  # an optional key of a dict
    return record


def _unknown_field(schema: Any, name: str | None) -> Misfit:
    """Return the error for a field that the schema lacks. `name` is None for a key of a dict."""
    known = ", ".join(field["name"] for field in schema["fields"])
    return Misfit(
        f"the value has a field that {schema['name']} lacks; remove the field, or declare a type "
        f"or schema that has it (the fields are: {known})",
        f".{name}" if name else "",
    )


def _extras(source: Any) -> Any:
    return getattr(source, "__pydantic_extra__", None) or ()


def _attributes(value: Any, schema: Any) -> dict[str, Any]:
    """Return the fields of a dataclass, an attrs class or a struct that have a value."""
    cls: Any = type(value)
    if (names := _attribute_names(cls)) is None:
        raise _expected(schema, value)
    data = {}
    if isinstance(value, msgspec.Struct) and (config := value.__struct_config__).tag_field:
        data[config.tag_field] = config.tag
    for name, attribute in names.items():
        if (part := getattr(value, attribute, msgspec.UNSET)) is not msgspec.UNSET:
            data[name] = part
    return data


@lru_cache(maxsize=1024)
def _attribute_names(cls: Any) -> dict[str, str] | None:
    """Return the attribute for each name of a field. Returns None if the class is no model."""
    if issubclass(cls, msgspec.Struct):
        return dict(zip(cls.__struct_encode_fields__, cls.__struct_fields__, strict=True))
    if (infos := getattr(cls, "__pydantic_fields__", None)) is not None:
        aliases = {info.serialization_alias or name: name for name, info in infos.items()}
        return {name: name for name in infos} | aliases
    if dataclasses.is_dataclass(cls):
        return {field.name: field.name for field in dataclasses.fields(cls)}
    if hasattr(cls, "__attrs_attrs__"):
        return {field.name: field.name for field in cls.__attrs_attrs__}
    return None


def _serialized_secret(model: Any, attribute: str, secret: Any) -> Any:
    """Return the result of a secret's serializer that applies only to JSON, or else the secret."""
    if not (is_pydantic(type(model)) and has_serializer(type(model), attribute)):
        return secret
    dump = model.__pydantic_serializer__.to_python
    text = dump(model, mode="json", include={attribute}, by_alias=False).get(attribute)
    if not isinstance(text, str) or text == "*" * 10:
        return secret
    return text.encode() if isinstance(secret.get_secret_value(), bytes) else text


def _is_root_model(value: Any) -> bool:
    return bool(getattr(type(value), "__pydantic_root_model__", False))


def _runtime_class(cls: Any) -> Any:
    """Return the class of a record's instances, without type arguments."""
    generic = getattr(cls, "__pydantic_generic_metadata__", {}).get("origin")
    cls = generic or get_origin(cls) or cls
    return None if is_typeddict(cls) or issubclass(cls, dict) else cls
