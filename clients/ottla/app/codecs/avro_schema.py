"""Derives an Avro schema from a Python type. This module does no I/O.

A record has the name of its class and no namespace, so moving the class keeps the schema.

In this file, `named` maps the Avro names that the schema has defined so far to their classes.
`place` describes the current field for error messages.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import Any, Final

from msgspec import NODEFAULT
from msgspec import inspect as nodes

from ottla.app.codecs.models import is_pydantic

_AVRO_SCALAR_BY_NODE_TYPE: Final[dict[type, Any]] = {
    nodes.NoneType: "null",
    nodes.BoolType: "boolean",
    nodes.IntType: "long",
    nodes.FloatType: "double",
    nodes.StrType: "string",
    nodes.BytesType: "bytes",
    nodes.ByteArrayType: "bytes",
    nodes.DecimalType: "string",  # Avro's decimal needs a scale, which the type does not state
    nodes.TimeDeltaType: "string",
    nodes.UUIDType: {"type": "string", "logicalType": "uuid"},
    nodes.DateType: {"type": "int", "logicalType": "date"},
    nodes.TimeType: {"type": "long", "logicalType": "time-micros"},
    nodes.DateTimeType: {"type": "long", "logicalType": "timestamp-micros"},
}
_AVRO_TYPES_OF_DEFAULT_VALUE: Final[dict[type, tuple[str, ...]]] = {
    type(None): ("null",),
    bool: ("boolean",),
    int: ("long", "double"),
    float: ("double",),
    str: ("string", "enum"),
    list: ("array",),
    dict: ("map",),
}
"""For each Python type of a default value, the Avro types that can have that default."""
_AVRO_NAME_PATTERN: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_PASS_SCHEMA_ADVICE: Final = "pass the schema, as in Avro(schema_text)"


def derive_schema(kind: Any) -> Any:
    """Return the Avro schema of a type as a JSON value.

    Raises TypeError if a part of the type has no Avro form.
    """
    return _schema_for_type_node(nodes.type_info(kind), {}, "the value")


def _schema_for_type_node(node: nodes.Type, named: dict[str, Any], place: str) -> Any:
    """Return the Avro schema of a node in msgspec's description of a type."""
    if type(node) in _AVRO_SCALAR_BY_NODE_TYPE:
        return _AVRO_SCALAR_BY_NODE_TYPE[type(node)]
    match node:
        case nodes.Metadata():
            return _schema_for_type_node(node.type, named, place)
        case nodes.UnionType():
            return [_schema_for_type_node(member, named, place) for member in node.types]
        case nodes.CollectionType():
            return {"type": "array", "items": _schema_for_type_node(node.item_type, named, place)}
        case nodes.DictType():
            return {"type": "map", "values": _schema_for_type_node(node.value_type, named, place)}
        case nodes.LiteralType():
            return _schema_for_type_node(nodes.type_info(type(node.values[0])), named, place)
        case nodes.EnumType():
            symbols = [member.value for member in node.cls]
            if not all(
                isinstance(symbol, str) and _AVRO_NAME_PATTERN.fullmatch(symbol)
                for symbol in symbols
            ):
                return _schema_for_type_node(nodes.type_info(type(symbols[0])), named, place)
            enum = {"type": "enum", "name": _avro_name(node.cls), "symbols": symbols}
            return enum if _register_name(node.cls, named) else enum["name"]
        case nodes.StructType(array_like=False, tag_field=str(tag)):
            field = nodes.Field(tag, tag, nodes.type_info(type(node.tag)))
            return _record_schema(node.cls, (field, *node.fields), named)
        case nodes.DataclassType() | nodes.TypedDictType() | nodes.StructType(array_like=False):
            return _record_schema(node.cls, node.fields, named)
        case nodes.CustomType() if is_pydantic(node.cls):
            return _record_schema(node.cls, _pydantic_fields(node.cls), named)
    raise TypeError(f"the type of {place} implies no Avro schema; {_PASS_SCHEMA_ADVICE}")


def _record_schema(cls: Any, fields: tuple[nodes.Field, ...], named: dict[str, Any]) -> Any:
    name = _avro_name(cls)
    if not _register_name(cls, named):
        return name
    return {
        "type": "record",
        "name": name,
        "fields": [_field_schema(field, named, name) for field in fields],
    }


def _field_schema(field: nodes.Field, named: dict[str, Any], owner: str) -> dict[str, Any]:
    """Return the schema of a field, with its default if Avro can express the default.

    A default makes a new field compatible with earlier versions of the schema.
    """
    schema = _schema_for_type_node(field.type, named, f"{owner}.{field.name}")
    result = {"name": field.encode_name, "type": schema}
    default = field.default.value if isinstance(field.default, Enum) else field.default
    if field.default_factory in (list, set, dict) or default == ():
        default = {} if field.default_factory is dict else []
    for member in schema if isinstance(schema, list) else [schema]:
        if isinstance(member, dict):
            kind = member["type"]
        elif member in named:
            kind = "enum"
        else:
            kind = member
        if kind in _AVRO_TYPES_OF_DEFAULT_VALUE.get(type(default), ()):
            # Avro requires a union's default to have the type of its first member.
            if isinstance(schema, list):
                result["type"] = [member, *(other for other in schema if other is not member)]
            return {**result, "default": default}
    return result


def _pydantic_fields(cls: Any) -> tuple[nodes.Field, ...]:
    return tuple(
        nodes.Field(
            name,
            field.serialization_alias or name,
            nodes.type_info(field.annotation),
            default=field.default,
            default_factory=field.default_factory or NODEFAULT,
        )
        for name, field in cls.model_fields.items()
    )


def _avro_name(cls: Any) -> str:
    return re.sub(r"[^A-Za-z0-9]", "_", cls.__name__)


def _register_name(cls: Any, named: dict[str, Any]) -> bool:
    """Register the name of a class, and return whether the name is new.

    An Avro schema defines a name once, and refers to it afterwards.
    """
    name = _avro_name(cls)
    is_new = name not in named
    if named.setdefault(name, cls) != cls:
        raise TypeError(f"two types have the name {name}; rename one, or {_PASS_SCHEMA_ADVICE}")
    return is_new
