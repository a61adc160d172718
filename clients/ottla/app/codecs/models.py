"""Validates and writes typed values, with pydantic for pydantic models and otherwise with msgspec.

This module is never the first to import pydantic. An application that has pydantic models has
already imported it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, get_args

import msgspec
from msgspec import inspect as nodes

from ottla.app.errors import type_name
from ottla.record.encoding import is_pydantic as is_pydantic
from ottla.record.encoding import to_json as to_json
from ottla.record.json_writing import json_writer as json_writer
from ottla.record.pydantic_input import PydanticInput, parse_number


@dataclass(frozen=True, slots=True)
class Model:
    """The operations on one type. They raise the errors of their library."""

    from_json: Callable[[bytes], Any]
    from_builtins: Callable[[Any], Any]
    json_schema: Callable[[], dict[str, Any]]


def model_of(kind: Any) -> Model:
    """Return the operations for a type.

    Raises TypeError or NameError if the type, or a type inside it, is not supported.
    """
    if _contains_pydantic_model(kind):
        from pydantic import TypeAdapter

        adapter = TypeAdapter(kind)
        adapter.rebuild()  # reports names that cannot be resolved
        return Model(
            PydanticInput(adapter.core_schema).json_reader(adapter.validator.validate_json),
            adapter.validate_python,
            lambda: _written_schema(kind),
        )
    has_decimal = False
    for part in _walk_type_nodes(nodes.type_info(kind), set()):
        if isinstance(part, nodes.CustomType) and not (part.cls is object or is_pydantic(part.cls)):
            raise TypeError(f"{type_name(part.cls)} has no JSON form")
        if isinstance(part, nodes.CustomType) and is_pydantic(part.cls):
            has_decimal |= _input_of(part.cls).has_decimal
    float_hook = parse_number if has_decimal else None
    return Model(
        msgspec.json.Decoder(kind, dec_hook=_to_pydantic, float_hook=float_hook).decode,
        lambda value: msgspec.convert(value, kind, str_keys=True, dec_hook=_to_pydantic),
        lambda: msgspec.json.schema(kind, schema_hook=_pydantic_schema),
    )


def is_protobuf(kind: object) -> bool:
    """Whether `kind` is a generated Protobuf message."""
    module = sys.modules.get("google.protobuf.message")
    return module is not None and isinstance(kind, type) and issubclass(kind, module.Message)


def _contains_pydantic_model(kind: Any) -> bool:
    if hasattr(kind, "__value__"):  # an alias from `type`, which may be recursive
        return is_pydantic(kind.__value__)
    if type(kind).__module__.startswith("pydantic."):  # a model, or a constraint in Annotated
        return True
    return is_pydantic(kind) or any(map(_contains_pydantic_model, get_args(kind)))


def _walk_type_nodes(node: object, seen: set[int]) -> Iterator[object]:
    if isinstance(node, tuple):
        for item in node:
            yield from _walk_type_nodes(item, seen)
    elif isinstance(node, nodes.Type | nodes.Field) and id(node) not in seen:
        seen.add(id(node))
        yield node
        yield from _walk_type_nodes(msgspec.structs.astuple(node), seen)


def _to_pydantic(kind: Any, value: object) -> Any:
    """Build a pydantic model that is nested in another type. msgspec calls this hook."""
    if kind is object:
        return value
    return kind.__pydantic_validator__.validate_python(_input_of(kind).prepare(value))


@lru_cache(maxsize=1024)
def _input_of(model: Any) -> PydanticInput:
    from pydantic import TypeAdapter

    return PydanticInput(TypeAdapter(model).core_schema)


def _written_schema(kind: Any) -> dict[str, Any]:
    """Return the JSON Schema of what pydantic writes for a type."""
    from pydantic import TypeAdapter
    from pydantic.json_schema import GenerateJsonSchema

    class Generator(GenerateJsonSchema):
        def decimal_schema(self, schema: Any) -> dict[str, Any]:
            # A decimal is written as a string, but other writers of the subject may use a number.
            # A subject that allows both would refuse the narrower schema as incompatible.
            return GenerateJsonSchema().decimal_schema(schema)

    return TypeAdapter(kind).json_schema(mode="serialization", schema_generator=Generator)


def _pydantic_schema(kind: Any) -> dict[str, Any]:
    schema: dict[str, Any] = {} if kind is object else _written_schema(kind)
    if "$defs" in schema:  # its references would not resolve inside another schema
        raise TypeError(f"{type_name(kind)} has nested models; make the outer type a model too")
    return schema
