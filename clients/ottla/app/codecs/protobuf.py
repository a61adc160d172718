"""Protobuf with a schema registry.

The bytes of a message do not name it, and most messages parse as any other. So a reader looks the
message up in the writer's schema, and refuses one that is not its own.
"""

from __future__ import annotations

import base64
import io
from functools import lru_cache
from typing import Any, Final

from confluent_kafka.schema_registry.common.serde import SchemaId
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from ottla.app.codecs.models import is_protobuf

_WRITER_MESSAGES_MAX: Final = 1_000


class ProtobufSerde:
    """Reads and writes the generated message `kind`."""

    def __init__(self, kind: Any, registry: Any) -> None:
        if not is_protobuf(kind):
            raise TypeError("the type must be a message that protoc has generated")
        self._kind = kind
        self._registry = registry
        self._other_message = lru_cache(_WRITER_MESSAGES_MAX)(self._find_other_message)

    def read(self, data: bytes, schema_id: int) -> Any:
        prefix = SchemaId("PROTOBUF")
        payload = prefix.from_bytes(io.BytesIO(data))
        if other := self._other_message(schema_id, tuple(prefix.message_indexes or [0])):
            raise ValueError(f"it is {other}")
        return self._kind.FromString(payload.read())

    def serializer(self, settings: dict[str, Any]) -> Any:
        return ProtobufSerializer(self._kind, self._registry, settings)

    def _find_other_message(self, schema_id: int, indexes: tuple[int, ...]) -> str | None:
        """Describe the writer's message. Returns None if it is the reader's own.

        A reader may have its copy of the message in another package. Such a copy has the same name,
        and the same name and type for each field number that both have.
        """
        schema = self._registry.get_schema(schema_id, None, "serialized")
        if schema.schema_type != "PROTOBUF":
            return f"in the format {schema.schema_type or 'AVRO'}"
        file = FileDescriptorProto.FromString(base64.b64decode(schema.schema_str, validate=True))
        messages, names = file.message_type, []
        for index in indexes:
            if not 0 <= index < len(messages):
                return "a message that its schema does not define"
            message = messages[index]
            messages = message.nested_type
            names.append(message.name)
        own, name = self._kind.DESCRIPTOR, ".".join(names)
        is_copy = name == own.full_name.removeprefix(f"{own.file.package}.") and (
            file.package == own.file.package
            or all(
                (field.name, field.type) == (known.name, known.type)
                for field in message.field
                if (known := own.fields_by_number.get(field.number))
            )
        )
        return None if is_copy else f"the message {file.package}.{name}".replace(" .", " ")
