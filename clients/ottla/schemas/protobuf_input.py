"""Prepares a user's JSON for Protobuf's parser, which would silently change some values. Pure.

That parser rounds numbers and durations, skips what is not base64, reads `true` as an enum, and
keeps only the last of two spellings of a field or a key. It also stores null as 0 or false. This
module rejects such input first, and the faults that the parser would report without their path.
"""

from __future__ import annotations

import base64
import math
import re
from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from ottla.schemas.formats import InvalidValue
from ottla.schemas.json_numbers import normalized, to_binary
from ottla.schemas.json_source import excerpt
from ottla.schemas.protobuf_compatibility import is_map_entry

_ANY_TYPE: Final = "google.protobuf.Any"
_WRAPPERS_FILE: Final = "google/protobuf/wrappers.proto"
_FREE_FORM_TYPES: Final = {f"google.protobuf.{name}" for name in ("Struct", "Value", "ListValue")}
_STRING_FORMATS: Final = {
    "google.protobuf.Duration": (r"[-+]?\d+(\.\d{0,9}0*)?s", "1.000000001s"),
    "google.protobuf.Timestamp": (
        r"[-\d]+T[:\d]+(\.\d{0,9})?(Z|[-+]([01]?\d|2[0-3]):[0-5]\d)",
        "2026-03-04T10:20:30.123456789Z",
    ),
    "google.protobuf.FieldMask": (r".*", "id,customer.firstName"),
}
"""The pattern and an example of each message whose JSON is a string."""
_BASE64_PATTERN: Final = re.compile(r"[-_+/A-Za-z0-9\r\n]*+=*\s*")
_NULL_TYPE: Final = "google.protobuf.NullValue"
_INTEGER_RANGES: Final = {
    FieldDescriptor.CPPTYPE_ENUM: (-(2**31), 2**31),
    FieldDescriptor.CPPTYPE_INT32: (-(2**31), 2**31),
    FieldDescriptor.CPPTYPE_INT64: (-(2**63), 2**63),
    FieldDescriptor.CPPTYPE_UINT32: (0, 2**32),
    FieldDescriptor.CPPTYPE_UINT64: (0, 2**64),
}
"""The lowest value (inclusive) and the highest value (exclusive) of each type."""

FindType = Callable[[str], Descriptor]
"""A function that returns the message type for the "@type" of an Any."""


def prepare_message(value: Any, kind: Descriptor, path: str, find: FindType) -> Any:
    """Return the value in a form that the parser does not change. Raises InvalidValue."""
    if kind.file.name == _WRAPPERS_FILE:
        return _prepare_single_value(value, kind.fields_by_name["value"], path, find)
    if kind.full_name in _FREE_FORM_TYPES:
        return _prepare_free_form(value, path)
    if kind.full_name in _STRING_FORMATS:
        pattern, example = _STRING_FORMATS[kind.full_name]
        if not isinstance(value, str) or not re.fullmatch(pattern, value):
            raise InvalidValue(
                f'{path}: expected a {kind.name} such as "{example}", not {excerpt(value)}'
            )
        return value
    if not isinstance(value, dict):
        raise InvalidValue(f"{path}: expected an object for {kind.name}, not {excerpt(value)}")
    if kind.full_name == _ANY_TYPE:
        return _prepare_any(value, path, find)
    fields = {**kind.fields_by_name, **{field.json_name: field for field in kind.fields}}
    result, name_by_number = dict(value), dict[int, str]()
    for name, inner in value.items():
        if field := fields.get(name) or _find_extension(kind, name):
            if (first_name := name_by_number.setdefault(field.number, name)) != name:
                raise InvalidValue(f'{path}: "{first_name}" and "{name}" are one field; remove one')
            if inner is not None:
                result[name] = _prepare_field(inner, field, f"{path}.{name}", find)
            elif not (field.has_presence or field.is_repeated or _is_null_type(field)):
                raise InvalidValue(
                    f"{path}.{name}: the field cannot store null, so a reader would get its "
                    'default; leave the field out, or declare it "optional"'
                )
    return result


def _is_null_type(field: Any) -> bool:
    return bool(field.enum_type) and field.enum_type.full_name == _NULL_TYPE


def _find_extension(kind: Descriptor, name: str) -> Any:
    for full_name in (name[1:-1], name[1:-1].rpartition(".")[0]):
        with suppress(KeyError):
            return kind.file.pool.FindExtensionByName(full_name)
    return None


def _prepare_any(value: dict[str, Any], path: str, find: FindType) -> Any:
    if not isinstance(url := value.get("@type"), str):
        return value
    kind, content = find(url), {name: member for name, member in value.items() if name != "@type"}
    if kind.file.name != _WRAPPERS_FILE and kind.full_name not in (
        _ANY_TYPE,
        *_FREE_FORM_TYPES,
        *_STRING_FORMATS,
    ):
        return value | prepare_message(content, kind, path, find)
    if set(content) != {"value"}:
        raise InvalidValue(
            f"{path}: {excerpt(url)} is a well-known type or is not in the schema, "
            'so it needs "value" and no other field'
        )
    return value | {"value": prepare_message(value["value"], kind, path, find)}


def _prepare_field(value: Any, field: Any, path: str, find: FindType) -> Any:
    if field.message_type and is_map_entry(field.message_type):
        if not isinstance(value, dict):
            raise InvalidValue(f"{path}: expected an object, not {excerpt(value)}")
        key_field, value_field = field.message_type.fields
        entries = {
            str(_prepare_single_value(key, key_field, path, find)): _prepare_single_value(
                entry, value_field, f"{path}[{key}]", find
            )
            for key, entry in value.items()
        }
        if len(entries) < len(value):
            raise InvalidValue(f"{path}: two keys are the same number; remove one")
        return entries
    if not field.is_repeated:
        return _prepare_single_value(value, field, path, find)
    if not isinstance(value, list):
        raise InvalidValue(f"{path}: expected an array, not {excerpt(value)}")
    return [
        _prepare_single_value(item, field, f"{path}[{index}]", find)
        for index, item in enumerate(value)
    ]


def _prepare_single_value(value: Any, field: Any, path: str, find: FindType) -> Any:
    if field.message_type:
        return prepare_message(value, field.message_type, path, find)
    match field.type:
        case FieldDescriptor.TYPE_STRING if not isinstance(value, str):
            raise InvalidValue(f"{path}: expected a string, not {excerpt(value)}")
        case FieldDescriptor.TYPE_STRING | FieldDescriptor.TYPE_BOOL:
            return value
        case FieldDescriptor.TYPE_BYTES:
            if not isinstance(value, str) or not _is_base64(value):
                raise InvalidValue(f"{path}: expected bytes in base64, not {excerpt(value)}")
            return value
        case FieldDescriptor.TYPE_FLOAT:
            return _prepare_float(value, "float", path)
        case FieldDescriptor.TYPE_DOUBLE:
            return _prepare_float(value, "double", path)
        case FieldDescriptor.TYPE_ENUM if isinstance(value, str) and value.isidentifier():
            return value
        case FieldDescriptor.TYPE_ENUM if _is_null_type(field):
            value = 0 if value is None else value  # the parser refuses null in a list or a map
    low, high = _INTEGER_RANGES[field.cpp_type]
    with suppress(ValueError, ArithmeticError):
        if low <= (number := normalized(value)) < high and number == int(number):
            return int(number)
    raise InvalidValue(f"{path}: expected an integer in the field's range, not {excerpt(value)}")


def _is_base64(text: str) -> bool:
    """Return whether the text is base64 whose decoding drops no bits, as that of "hi" would."""
    if not _BASE64_PATTERN.fullmatch(text):
        return False
    digits = "".join(text.split()).rstrip("=").replace("-", "+").replace("_", "/")
    last = digits[len(digits) // 4 * 4 :]
    padded = last + "=" * (-len(last) % 4)
    return len(last) != 1 and base64.b64encode(base64.b64decode(padded)).decode() == padded


def _prepare_float(value: Any, kind: str, path: str) -> float | str:
    try:
        number = to_binary(value, kind)
    except ValueError as error:
        raise InvalidValue(f"{path}: {error}") from None
    return number if math.isfinite(number) else str(Decimal(number))


def _prepare_free_form(value: Any, path: str) -> Any:
    if isinstance(value, dict):
        return {
            name: _prepare_free_form(member, f"{path}.{name}") for name, member in value.items()
        }
    if isinstance(value, list):
        return [_prepare_free_form(item, f"{path}[{index}]") for index, item in enumerate(value)]
    if type(value) in (int, float, Decimal):
        value = _prepare_float(value, "double", path)
        if isinstance(value, str):
            raise InvalidValue(f"{path}: a Value cannot be {value}; write it as a string")
    return value
