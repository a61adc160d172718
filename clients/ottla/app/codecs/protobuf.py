"""Protobuf with a schema registry. Reading needs only the generated class."""

from __future__ import annotations

from typing import Any

from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer

from ottla.app.codecs.models import is_protobuf


class ProtobufSerde:
    def __init__(self, kind: Any, registry: Any) -> None:
        if not is_protobuf(kind):
            raise TypeError("the type must be a message that protoc has generated")
        self._kind = kind
        self._registry = registry
        self._deserializer = ProtobufDeserializer(kind)

    def read(self, data: bytes, schema_id: int) -> Any:
        return self._deserializer(data)

    def serializer(self, settings: dict[str, Any]) -> Any:
        return ProtobufSerializer(self._kind, self._registry, settings)
