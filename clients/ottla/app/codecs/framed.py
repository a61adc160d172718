"""Values in Confluent's framing::

    byte 0      0
    bytes 1-4   the id of the writer's schema in the registry, big-endian
    the rest    Avro, JSON, or the index of a Protobuf message and the message

Each format needs optional packages (a pip *extra*), so its module is imported only when the format
is first used.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, Final, Protocol

from ottla.app.codecs.models import is_protobuf
from ottla.app.codecs.plain import unencodable, unexpected_tombstone
from ottla.app.codecs.registry import (
    Avro,
    Format,
    JsonSchema,
    RequestRefused,
    SchemaPending,
    SchemaRegistry,
)
from ottla.app.errors import EncodeError, SchemaRefusedError, UndecodableError, reason, type_name
from ottla.core.errors import ConfigError
from ottla.core.system.installation import install_command

_PREFIX_BYTES: Final = 5
_CACHED_WRITERS_MAX: Final = 10_000


class Serde(Protocol):
    """Reads and writes one type in one format. The methods raise the errors of their libraries."""

    def read(self, data: bytes, schema_id: int) -> Any:
        """Decode a value. `data` includes the prefix."""

    def serializer(self, settings: dict[str, Any]) -> Callable[[Any, Any], bytes | None]:
        """Return a new confluent-kafka serializer."""


class Framed:
    """Encodes and decodes the values of one type in Confluent's framing.

    The constructor raises ConfigError if an extra is missing or the schema is wrong.
    """

    def __init__(
        self, kind: Any, is_optional: bool, format: Format, registry: SchemaRegistry
    ) -> None:
        self._kind = kind
        self._is_optional = is_optional
        self._format = format
        self._registry = registry
        self._reset_caches()

    def _reset_caches(self) -> None:
        """Create the readers and writers, which cache the ids of one generation of the registry."""
        generation = self._registry.generation
        self._serde = _create_serde(self._kind, self._format, self._registry)
        # A serializer remembers only one schema id, so each topic needs its own.
        self._writer = lru_cache(_CACHED_WRITERS_MAX)(self._new_writer)
        self._generation = generation

    def check_writing(self) -> None:
        """Raise ConfigError if there is no schema to write with."""
        try:
            self._new_writer("")
        except Exception as error:
            raise ConfigError(f"cannot write {type_name(self._kind)}: {reason(error)}") from error

    def decode(self, data: bytes | None) -> Any:
        if data is None:
            if self._is_optional:
                return None
            raise unexpected_tombstone(self._kind)
        schema_id = int.from_bytes(data[1:_PREFIX_BYTES], signed=True)
        if len(data) < _PREFIX_BYTES or data[0] != 0 or schema_id < 0:
            raise UndecodableError(
                "the value does not begin with a schema id; its producer must use a schema "
                "registry, for example with format= in app.send"
            )
        if self._generation != self._registry.generation:
            self._reset_caches()
        try:
            return self._serde.read(data, schema_id)
        except SchemaPending:
            raise
        except Exception as error:
            raise UndecodableError(
                f"the value with schema id {schema_id} is not a valid {type_name(self._kind)} "
                f"in {type(self._format).__name__}: {reason(error)}"
            ) from error

    def encode(self, value: Any, topic: str) -> bytes | None:
        if self._generation != self._registry.generation:
            self._reset_caches()
        try:
            return self._writer(topic)(value)
        except SchemaPending:
            raise
        except RequestRefused as error:
            raise SchemaRefusedError(
                f"cannot encode the {type_name(self._kind)} for topic {topic}: {error}; "
                + self._refusal_advice(str(error)),
                partial(self.register, topic),
            ) from None
        except Exception as error:
            raise unencodable(value, topic, error) from error

    def register(self, topic: str) -> None:
        """Obtain the id of the writer's schema. Raises SchemaPending or SchemaRefusedError."""
        # A serializer asks the registry before it looks at the value, so any value serves.
        try:
            self.encode(self._kind() if is_protobuf(self._kind) else object(), topic)
        except SchemaRefusedError:
            raise
        except EncodeError:
            pass

    def _refusal_advice(self, refusal: str) -> str:
        if not self._format.register:
            return "register the schema with 'ottla schema register', or remove register=False"
        if self._format == Avro(subject=self._format.subject) and "default" in refusal.lower():
            return (
                "in Python, a new field needs a constant default such as None, and not a "
                "default_factory that computes one"
            )
        return "correct the type, or change the subject's settings in the registry"

    def _new_writer(self, topic: str) -> Callable[[Any], bytes | None]:
        from confluent_kafka.serialization import MessageField, SerializationContext

        subject = self._format.subject or f"{topic}-value"
        context = SerializationContext(topic, MessageField.VALUE)
        serializer = self._serde.serializer(
            {
                "auto.register.schemas": self._format.register,
                "subject.name.strategy": lambda *_: subject,
            }
        )
        return lambda value: serializer(value, context)


def _create_serde(kind: Any, format: Format, registry: SchemaRegistry) -> Serde:
    extra = "protobuf"
    try:
        if isinstance(format, Avro):
            extra = "avro"
            from ottla.app.codecs.avro import AvroSerde

            return AvroSerde(kind, format.schema, registry)
        if isinstance(format, JsonSchema):
            extra = "json-schema"
            from ottla.app.codecs.json_schema import JsonSerde

            return JsonSerde(kind, format.schema, registry)
        from ottla.app.codecs.protobuf import ProtobufSerde

        return ProtobufSerde(kind, registry)
    except ImportError as error:
        raise ConfigError(
            f"{type(format).__name__} needs more packages ({error}); install them with: "
            + install_command(extra)
        ) from error
    except Exception as error:
        raise ConfigError(
            f"cannot use {type(format).__name__} for {type_name(kind)}: {reason(error)}"
        ) from error
