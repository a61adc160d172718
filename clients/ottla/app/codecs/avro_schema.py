"""Derives an Avro schema from a Python type. This module does no I/O.

A record has the name of its class and no namespace, so moving the class keeps the schema.

In this file, `named` maps the Avro names that the schema has defined so far to their classes.
`place` describes the current field for error messages.
"""

from __future__ import annotations

import re
from datetime import date, datetime
from enum import Enum, EnumMeta
from typing import Any, Final

from msgspec import inspect as nodes
from msgspec.structs import replace

from ottla.app.codecs.type_nodes import (
    WideUnion,
    fields_of,
    has_serializer,
    is_secret,
    is_text,
    item_of,
    members_of,
    node_of,
    record_class,
)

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
_PLAIN_TYPE_BY_PYDANTIC_NAME: Final = {
    "AwareDatetime": datetime,
    "PastDatetime": datetime,
    "FutureDatetime": datetime,
    "PastDate": date,
    "FutureDate": date,
    "ByteSize": int,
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
SECRET_ADVICE: Final = (
    "is a secret, which every reader of the topic would see; exclude the field, declare it as str "
    "or bytes, or add a field_serializer that returns get_secret_value()"
)


class TextKeyMap(dict[str, Any]):
    """The schema of a dict whose keys are declared as `str`, so no reader converts them back."""


def derive_schema(kind: Any, named: dict[str, Any] | None = None) -> Any:
    """Return the Avro schema of a type as a JSON value, and add its classes to `named`.

    Raises TypeError if a part of the type has no Avro form.
    """
    return _schema_for_type_node(node_of(kind), {} if named is None else named, "the value")


def _schema_for_type_node(node: nodes.Type, named: dict[str, Any], place: str) -> Any:
    """Return the Avro schema of a node in msgspec's description of a type."""
    if type(node) in _AVRO_SCALAR_BY_NODE_TYPE:
        return _AVRO_SCALAR_BY_NODE_TYPE[type(node)]
    match node:
        case nodes.Metadata():
            return _schema_for_type_node(node.type, named, place)
        case nodes.UnionType():
            schemas = [_schema_for_type_node(member, named, place) for member in node.types]
            if isinstance(node, WideUnion):
                _check_distinct(node, schemas, place)
            return _union(schemas)
        case _ if (item := item_of(node)) is not None:
            return {"type": "array", "items": _schema_for_type_node(item, named, place)}
        case nodes.DictType():
            values = _schema_for_type_node(node.value_type, named, place)
            has_text_keys = isinstance(members_of(node.key_type)[0], nodes.StrType)
            return (TextKeyMap if has_text_keys else dict)(type="map", values=values)
        case nodes.LiteralType():
            return _schema_for_constants(node.values, named, place)
        case nodes.EnumType():
            symbols = [member.value for member in node.cls]
            if not all(
                isinstance(symbol, str) and _AVRO_NAME_PATTERN.fullmatch(symbol)
                for symbol in symbols
            ):
                return _schema_for_constants(symbols, named, place)
            enum = {"type": "enum", "name": avro_name(node.cls), "symbols": symbols}
            return enum if _register_name(node.cls, named) else enum["name"]
        case nodes.StructType(array_like=False, tag_field=str(tag)):
            field = nodes.Field(tag, tag, nodes.type_info(type(node.tag)))
            return _record_schema(node.cls, (field, *node.fields), named)
        case _ if (cls := record_class(node)) is not None:
            return _record_schema(cls, fields_of(node), named)
        case nodes.CustomType() if is_text(node.cls):
            return "string"
        case nodes.CustomType() if getattr(node.cls, "__module__", "") == "pydantic.types":
            name = node.cls.__name__
            if name == "NaiveDatetime":
                return {"type": "long", "logicalType": "local-timestamp-micros"}
            if name in _PLAIN_TYPE_BY_PYDANTIC_NAME:
                plain = node_of(_PLAIN_TYPE_BY_PYDANTIC_NAME[name])
                return _schema_for_type_node(plain, named, place)
            if name.startswith("Secret"):
                raise TypeError(f"{place} {SECRET_ADVICE}")
    raise TypeError(
        f"the type of {place} implies no Avro schema; declare it as a scalar, a model, or a list "
        f"or dict of those, or {_PASS_SCHEMA_ADVICE}"
    )


def _schema_for_constants(values: Any, named: dict[str, Any], place: str) -> Any:
    """Return the schema for the values of a `Literal` or an enum, which may differ in type."""
    kinds = [type(value.value if isinstance(value, Enum) else value) for value in values]
    schemas = _union([_schema_for_type_node(node_of(kind), named, place) for kind in kinds])
    return schemas[0] if len(schemas) == 1 else schemas


def _union(schemas: list[Any]) -> list[Any]:
    """Return the flat union of the schemas, without repetitions."""
    result: list[Any] = []
    for schema in schemas:
        for branch in schema if isinstance(schema, list) else [schema]:
            if branch not in result:
                result.append(branch)
    return result


def _check_distinct(union: WideUnion, schemas: list[Any], place: str) -> None:
    """Raise TypeError if a value of one member could be read as another member."""
    owners: dict[str, object] = {}
    for member, schema in zip(union.types, schemas, strict=True):
        cls = getattr(member, "cls", None)
        # Members of one family may share an Avro type, since the value determines the class.
        family: object = id(member)
        forms = {part if isinstance(part, str) else part["type"] for part in _union([schema])}
        if record_class(member) and not isinstance(member, nodes.TypedDictType):
            family, forms = "models", {"map"}
        elif isinstance(member, nodes.TypedDictType):
            forms = {"map"}
        elif isinstance(member, nodes.LiteralType | nodes.StrType | nodes.IntType | nodes.NoneType):
            family = "plain"
        elif getattr(cls, "__module__", "") == "ipaddress":
            family = "addresses"
        elif isinstance(member, nodes.EnumType) and schema != "long":
            forms = {"string"}
        elif isinstance(schema, dict) and schema.get("logicalType", "uuid") != "uuid":
            forms = {"string", "long"}  # fastavro also takes text and numbers for dates and times
        if any(owners.setdefault(form, family) != family for form in forms):
            raise TypeError(
                f"Avro cannot tell the members of the union in {place} apart; keep one of the "
                "similar members, or wrap each in a model of its own"
            )


def _record_schema(cls: Any, fields: tuple[nodes.Field, ...], named: dict[str, Any]) -> Any:
    name = avro_name(cls)
    if not _register_name(cls, named):
        return name
    infos = getattr(cls, "__pydantic_fields__", {})
    written = [
        replace(field, type=_revealed(field.type)) if has_serializer(cls, field.name) else field
        for field in fields
        if not getattr(infos.get(field.name), "exclude", False)
    ]
    return {
        "type": "record",
        "name": name,
        "fields": [_field_schema(field, named, name) for field in written],
    }


def _revealed(node: nodes.Type) -> nodes.Type:
    """Return the node with `str` or `bytes` in place of the secrets that a serializer reveals."""
    match node:
        case nodes.UnionType():
            return replace(node, types=tuple(map(_revealed, node.types)))
        case nodes.CollectionType():
            return replace(node, item_type=_revealed(node.item_type))
        case nodes.DictType():
            return replace(node, value_type=_revealed(node.value_type))
        case nodes.CustomType() if is_secret(node.cls):
            return nodes.BytesType() if node.cls.__name__ == "SecretBytes" else nodes.StrType()
    return node


def _field_schema(field: nodes.Field, named: dict[str, Any], owner: str) -> dict[str, Any]:
    """Return the schema of a field, with its default if Avro can express the default.

    A default makes a new field compatible with earlier versions of the schema.
    """
    schema = _schema_for_type_node(field.type, named, f"{owner}.{field.name}")
    result = {"name": field.encode_name, "type": schema}
    default = field.default.value if isinstance(field.default, Enum) else field.default
    if is_text(type(default)):
        default = str(default)
    if field.default_factory in (list, set, dict) or default == ():
        default = {} if field.default_factory is dict else []
    for member in schema if isinstance(schema, list) else [schema]:
        if isinstance(member, dict):
            kind = member["type"]
        elif member in named:
            kind = "enum" if isinstance(named[member], EnumMeta) else "record"
        else:
            kind = member
        if kind in _AVRO_TYPES_OF_DEFAULT_VALUE.get(type(default), ()):
            # Avro requires a union's default to have the type of its first member.
            if isinstance(schema, list):
                result["type"] = [member, *(other for other in schema if other is not member)]
            return {**result, "default": default}
    return result


def avro_name(cls: Any) -> str:
    """Return the name of a class in a derived schema."""
    return re.sub(r"[^A-Za-z0-9]", "_", cls.__name__)


def _register_name(cls: Any, named: dict[str, Any]) -> bool:
    """Register the name of a class, and return whether the name is new.

    An Avro schema defines a name once, and refers to it afterwards.
    """
    name = avro_name(cls)
    is_new = name not in named
    if named.setdefault(name, cls) != cls:
        raise TypeError(f"two types have the name {name}; rename one, or {_PASS_SCHEMA_ADVICE}")
    return is_new
