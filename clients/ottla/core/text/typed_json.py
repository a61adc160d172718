"""Converts between dataclasses and JSON, and checks the types of all values.

The supported types are `bool`, `int`, `float`, `str`, dataclasses, ``tuple[T, ...]`` and unions.
Decoding ignores the fields that a dataclass does not have.
"""

from __future__ import annotations

import json
from dataclasses import fields, is_dataclass
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, get_args, get_origin, get_type_hints

from ottla.core.errors import DecodeError


def as_json(value: Any) -> dict[str, Any]:
    """Return the fields of a dataclass. This can serve as `default` of `json.dumps`."""
    return {field.name: getattr(value, field.name) for field in fields(value)}


def from_json[T](kind: type[T], value: Any) -> T:
    """Build a value of the type `kind` from parsed JSON. Raises DecodeError."""
    try:
        decoded: T = _decode_value(kind, value)
    except (TypeError, UnicodeError) as error:
        raise DecodeError(f"not a valid {getattr(kind, '__name__', kind)}: {error}") from error
    return decoded


def _decode_value(kind: Any, value: Any) -> Any:
    if isinstance(kind, UnionType):
        options = get_args(kind)
        if type(value) in options:
            return _decode_value(type(value), value)
        return _decode_value([option for option in options if option is not NoneType][-1], value)
    if get_origin(kind) is tuple and isinstance(value, list):
        return tuple(_decode_value(get_args(kind)[0], item) for item in value)
    if isinstance(kind, type) and is_dataclass(kind) and isinstance(value, dict):
        types = _types_of_fields(kind)
        return kind(
            **{name: _decode_value(types[name], value[name]) for name in types.keys() & value}
        )
    if type(value) is not kind:
        raise TypeError(f"expected {kind.__name__}, not {type(value).__name__}")
    if isinstance(value, str):
        value.encode()  # JSON admits half of a surrogate pair
    return value


_types_of_fields: Final = cache(get_type_hints)


def encode_without_defaults(value: Any) -> str:
    """Return a dataclass as JSON, without fields that have their default. All fields need a
    default.
    """
    values, defaults = as_json(value), as_json(type(value)())
    changed = {name: field for name, field in values.items() if field != defaults[name]}
    return json.dumps(changed, default=as_json)
