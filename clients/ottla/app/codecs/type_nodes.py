"""Describes a Python type for Avro, as a tree of msgspec's type nodes.

msgspec refuses some types that pydantic accepts, such as a union of models. This module builds
their nodes itself. A type that neither describes becomes a `CustomType`.
"""

from __future__ import annotations

import dataclasses
from collections import abc
from enum import Enum
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from pathlib import PurePath
from types import UnionType
from typing import Annotated, Any, Final, Literal, Union, get_args, get_origin, get_type_hints

from msgspec import NODEFAULT
from msgspec import inspect as nodes

from ottla.record.encoding import is_pydantic

_TEXT_CLASSES: Final = (PurePath, IPv4Address, IPv6Address, IPv4Network, IPv6Network)
_PYDANTIC_TEXT_MODULES: Final = ("pydantic.networks", "pydantic_core")
_PYDANTIC_TEXT_SUFFIXES: Final = ("Url", "Email", "EmailStr", "Address", "Interface", "Network")
_ARRAY_ORIGINS: Final = (list, set, frozenset, abc.Sequence, abc.MutableSequence, abc.Set)
_MAP_ORIGINS: Final = (dict, abc.Mapping, abc.MutableMapping)


class WideUnion(nodes.UnionType):
    """A union that msgspec refuses, so nothing has checked that its members can be told apart."""


def node_of(kind: Any, aliases: tuple[Any, ...] = ()) -> nodes.Type:
    """Return the node of a type. `aliases` are the type aliases that enclose it."""
    try:
        return _without_metadata(nodes.type_info(kind))
    except TypeError, NameError, RecursionError:
        pass
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        return node_of(arguments[0], aliases)
    if isinstance(kind, type) and issubclass(kind, Enum):  # its values differ in type
        return nodes.EnumType(kind)
    if origin is Literal:
        return nodes.LiteralType(arguments)
    for attribute in ("__supertype__", "__value__"):  # NewType, and aliases from `type`
        if origin is None and hasattr(kind, attribute) and kind not in aliases:
            return node_of(getattr(kind, attribute), (*aliases, kind))
    parts = tuple(node_of(part, aliases) for part in arguments if part is not ...)
    if origin in (Union, UnionType):
        return union_of(parts)
    if origin in _ARRAY_ORIGINS:
        return nodes.ListType(parts[0])
    if origin is tuple:
        return nodes.VarTupleType(parts[0]) if ... in arguments else nodes.TupleType(parts)
    if origin in _MAP_ORIGINS:
        return nodes.DictType(parts[0], parts[1])
    return nodes.CustomType(kind)


def union_of(parts: tuple[nodes.Type, ...]) -> nodes.Type:
    """Return the flat union of the nodes, or the only node if all are the same."""
    members: list[nodes.Type] = []
    for part in parts:
        for member in members_of(part):
            # Comparing the nodes of recursive records would never end.
            identity = record_class(member) or member
            if all(identity != (record_class(other) or other) for other in members):
                members.append(member)
    return members[0] if len(members) == 1 else WideUnion(tuple(members))


def members_of(node: nodes.Type) -> list[nodes.Type]:
    """Return the members of a union, or else the node itself."""
    node = _without_metadata(node)
    if isinstance(node, nodes.UnionType):
        return [member for part in node.types for member in members_of(part)]
    return [node]


def item_of(node: nodes.Type) -> nodes.Type | None:
    """Return the node of an array's items. Returns None if the type is no array."""
    if isinstance(node, nodes.TupleType) and node.item_types:
        return union_of(node.item_types)
    return node.item_type if isinstance(node, nodes.CollectionType) else None


def record_class(node: nodes.Type) -> Any:
    """Return the class of a type that becomes an Avro record. Returns None for other types."""
    match node:
        case nodes.DataclassType() | nodes.TypedDictType() | nodes.StructType(array_like=False):
            return node.cls
        case nodes.CustomType() if is_pydantic(node.cls) or dataclasses.is_dataclass(node.cls):
            return node.cls
    return None


def fields_of(node: Any) -> tuple[nodes.Field, ...]:
    """Return the fields of a node that has a `record_class`."""
    return _class_fields(node.cls) if isinstance(node, nodes.CustomType) else node.fields


def is_text(kind: Any) -> bool:
    """Return whether this is a class of URLs, addresses or paths, which are written as text."""
    return isinstance(kind, type) and any(
        base in _TEXT_CLASSES
        or (
            base.__module__.startswith(_PYDANTIC_TEXT_MODULES)
            and base.__name__.endswith(_PYDANTIC_TEXT_SUFFIXES)
        )
        for base in kind.__mro__
    )


def is_secret(kind: Any) -> bool:
    """Return whether this is one of pydantic's secrets, such as `SecretStr`."""
    return hasattr(kind, "get_secret_value")


def has_serializer(cls: Any, name: str) -> bool:
    """Return whether the user has given pydantic a serializer that covers this field."""
    info = getattr(cls, "__pydantic_fields__", {}).get(name)
    if info is None:
        return False
    decorators = cls.__pydantic_decorators__
    return (
        bool(decorators.model_serializers)
        or any({name, "*"} & {*each.info.fields} for each in decorators.field_serializers.values())
        or any(map(_contains_serializer, (info.annotation, *info.metadata)))
    )


def _contains_serializer(kind: Any) -> bool:
    is_serializer = type(kind).__name__ in ("PlainSerializer", "WrapSerializer")
    return is_serializer or any(map(_contains_serializer, get_args(kind)))


def _without_metadata(node: nodes.Type) -> nodes.Type:
    return node.type if isinstance(node, nodes.Metadata) else node


@lru_cache(maxsize=1024)
def _class_fields(cls: Any) -> tuple[nodes.Field, ...]:
    if dataclasses.is_dataclass(cls):
        hints = get_type_hints(cls)
        return tuple(
            _field(field.name, field.name, hints[field.name], field)
            for field in dataclasses.fields(cls)
        )
    cls.model_rebuild(raise_errors=False)  # resolves the names of models that are defined later
    return tuple(
        _field(name, field.serialization_alias or name, field.annotation, field)
        for name, field in cls.model_fields.items()
    )


def _field(name: str, written_name: str, kind: Any, source: Any) -> nodes.Field:
    factory = source.default_factory or NODEFAULT
    return nodes.Field(
        name, written_name, node_of(kind), default=source.default, default_factory=factory
    )
