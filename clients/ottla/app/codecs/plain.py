"""Values without a schema registry: bytes, UTF-8 text, JSON and bare Protobuf."""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Callable
from typing import Annotated, Any, Literal, get_args, get_origin

from ottla.app.codecs.models import is_protobuf, json_writer, model_of
from ottla.app.errors import EncodeError, UndecodableError, reason, type_name
from ottla.record.encoding import value_bytes


def decoders(
    kind: Any, is_optional: bool
) -> tuple[Callable[[bytes | None], Any], Callable[[Any], Any]]:
    """Return the functions `Codec.decode` and `Codec.parse` for a type.

    Raises TypeError or NameError if the type is not supported.

    Both decode a value. `decode` also handles tombstones, and raises UndecodableError. `parse` is
    the library's faster function, which raises its own errors.
    """
    parse: Callable[[bytes], Any]
    is_json = False
    base = get_args(kind)[0] if get_origin(kind) is Annotated else kind
    if kind in (bytes, bytearray, memoryview):
        parse = kind
    elif kind is str:
        parse = bytes.decode
    elif is_protobuf(base):
        parse = base.FromString
    elif base in (str, bytes) or _is_string_literal(base):
        validate = model_of(kind).from_builtins
        parse = validate if base is bytes else lambda data: validate(data.decode())
    else:
        parse, is_json = model_of(kind | None if is_optional else kind).from_json, True

    def decode(data: bytes | None) -> Any:
        if data is None:
            if is_optional:
                return None
            raise unexpected_tombstone(kind)
        try:
            try:
                return parse(data)
            except Exception:
                if not (is_json and data.startswith(BOM_UTF8)):
                    raise
            return parse(data.removeprefix(BOM_UTF8))
        except Exception as error:  # a validator of the user may raise anything
            text = f"the value is not a valid {type_name(kind)}: {reason(error)}"
            # Confluent's framing begins with a zero byte, and so does a small schema id.
            if data.startswith(b"\0\0"):
                text += "; if it uses a schema registry, annotate it as in Annotated[T, Avro()]"
            raise UndecodableError(text) from error

    return decode, parse


def _is_string_literal(kind: Any) -> bool:
    return get_origin(kind) is Literal and all(type(choice) is str for choice in get_args(kind))


def unexpected_tombstone(kind: object) -> UndecodableError:
    """Return the error for a record without a value."""
    return UndecodableError(
        f"the record is a tombstone; annotate it as '{type_name(kind)} | None' to receive those"
    )


def encode(value: Any, topic: str = "") -> bytes | None:
    """Encode a value in the format that its type implies. None is a tombstone."""
    if value is None or type(value) is bytes:
        return value
    try:
        return value_bytes(value)
    except Exception as error:
        raise unencodable(value, topic, error) from error


def bare_encoder(kind: Any) -> Callable[[Any], bytes | None]:
    """Return a function like `encode` for values of exactly this type.

    The function raises the library's own errors.
    """
    if kind is str:
        return str.encode
    if issubclass(kind, (bytes, bytearray, memoryview)):
        return bytes
    if issubclass(kind, str) or hasattr(kind, "SerializeToString"):
        return encode
    return json_writer(kind)


def unencodable(value: object, topic: str, error: Exception) -> EncodeError:
    """Return the error for a value that a library refuses to write."""
    place = f" for topic {topic}" if topic else ""
    failure = EncodeError(f"cannot encode the {type_name(type(value))}{place}: {reason(error)}")
    failure.kind = type(value)
    return failure
