"""Chooses the codec for an annotation or for a value.

A *codec* converts between a record's bytes and the type in a handler's annotation. A *format* is a
marker such as `Avro()` in ``Annotated[T, Avro()]``, which selects an encoding with a schema
registry. Types without a format are encoded as bytes, text, JSON or bare Protobuf.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from ottla.app.codecs import plain
from ottla.app.codecs.framed import Framed
from ottla.app.codecs.registry import Format, SchemaRegistry
from ottla.app.errors import reason, type_name
from ottla.core.errors import ConfigError


@dataclass(frozen=True, slots=True)
class Codec:
    """The functions that decode and encode the values of one annotation.

    Any thread may call them. If `format` is set, `decode` and `encode` may raise `SchemaPending`.
    """

    decode: Callable[[bytes | None], Any]
    """Decodes the value of a record. Raises UndecodableError if the record is invalid."""
    encode: Callable[[Any, str], bytes | None]
    """Encodes a value for a topic. Raises EncodeError if the value cannot be encoded."""
    format: Format | None = None
    parse: Callable[[Any], Any] | None = None
    """The library function that `decode` wraps, for hot loops.

    If it raises, the caller must fall back to `decode`.
    """
    register: Callable[[str], None] = lambda topic: None
    """Obtains the schema id for a topic. Raises SchemaPending or SchemaRefusedError."""


def codec_for(annotation: Any, registry: SchemaRegistry | None = None) -> Codec:
    """Return the codec for a resolved annotation.

    Raises ConfigError if the annotation is not supported.
    """
    registry = registry or SchemaRegistry()
    codec = _build_codec(annotation, registry)
    if codec.format is not None:
        registry.open()
    return codec


def check_annotation(annotation: Any, *, is_written: bool = False) -> None:
    """Raise ConfigError if the annotation is not supported. This needs no registry settings."""
    _build_codec(annotation, SchemaRegistry(), is_written)


def _build_codec(annotation: Any, registry: SchemaRegistry, is_written: bool = False) -> Codec:
    kind, is_optional, format = _split_annotation(annotation)
    try:
        if format is None:
            decode, parse = plain.decoders(kind, is_optional)
            return Codec(decode, plain.encode, parse=parse)
        framed = Framed(kind, is_optional, format, registry)
        if is_written:
            framed.check_writing()
        return Codec(framed.decode, framed.encode, format, register=framed.register)
    except ConfigError:
        raise
    except Exception as error:
        raise ConfigError(
            f"the type {type_name(kind)} is not supported: {reason(error)}; use bytes, str, dict, "
            "or a dataclass, pydantic model or msgspec struct from the top level of a module"
        ) from error


def encode(
    value: Any,
    topic: str = "",
    format: Format | None = None,
    registry: SchemaRegistry | None = None,
) -> bytes | None:
    """Encode a value as bytes.

    Raises EncodeError. With a format, it can also raise ConfigError or SchemaPending.
    """
    if format is None or value is None:
        return plain.encode(value, topic)
    kind: Any = type(value)
    return _cached_codec(kind, format, registry).encode(value, topic)


@lru_cache(maxsize=1024)
def _cached_codec(kind: Any, format: Format, registry: SchemaRegistry | None) -> Codec:
    codec = codec_for(Annotated[kind, format], registry)
    if codec.format is None:
        raise ConfigError(f"a format is Avro(), Protobuf() or JsonSchema(), not {format!r}")
    return codec


def _split_annotation(annotation: Any) -> tuple[Any, bool, Format | None]:
    """Split an annotation into its type, whether it allows None, and its format."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        kind, is_optional, format = _split_annotation(arguments[0])
        for mark in arguments[1:]:
            if isinstance(mark, type) and issubclass(mark, Format):
                mark = mark()
            if isinstance(mark, Format):
                format = mark
            else:
                kind = Annotated[kind, mark]
        return kind, is_optional, format
    if origin in (Union, UnionType):
        kinds, optional_flags, formats = zip(
            *(_split_annotation(member) for member in arguments if member is not NoneType),
            strict=True,
        )
        if len(set(formats)) > 1:
            raise ConfigError(f"the members of {annotation} have different formats; choose one")
        return Union[kinds], NoneType in arguments or any(optional_flags), formats[0]  # noqa: UP007
    for alias_attribute in ("__supertype__", "__value__"):  # NewType, and aliases from `type`
        if origin is None and hasattr(annotation, alias_attribute):
            return _split_annotation(getattr(annotation, alias_attribute))
    if annotation in (Any, object, None, NoneType):
        return Any, True, None
    return annotation, False, None
