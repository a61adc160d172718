"""Encodes a value while the schema registry is unavailable, and adds its schema id later.

The outbox uses this to store an event in the database during an outage of the registry, and to
publish the event with the ids of the cluster that receives it. Only the schema id in the value's
prefix depends on the registry. `encode_deferred` writes the id 0, and records as JSON the registry
requests that the serializer tried to make. Any process can later send these requests with
`complete`, without knowing the Python type of the value.
"""

from __future__ import annotations

from functools import lru_cache, partialmethod
from types import SimpleNamespace
from typing import Annotated, Any, Final, TypeAlias

from ottla.app.codecs.choice import Codec, codec_for
from ottla.app.codecs.registry import Format, SchemaRegistry

Requests: TypeAlias = list[dict[str, Any]]
"""The recorded registry requests, each with `action`, `subject` and `schema`.

The imports of a schema come before the schema.
"""
_REGISTRY_METHOD_BY_ACTION: Final = {
    "register": "register_schema_full_response",
    "look_up": "lookup_schema",
}


class _RecordingRegistry(SchemaRegistry):
    """A registry that records each request instead of sending it, and responds with the id 0."""

    def __init__(self) -> None:
        super().__init__()
        self.requests: Requests = []

    def open(self) -> None:
        pass

    def _record_request(self, action: str, subject: str, schema: Any, **_: object) -> Any:
        request = {"action": action, "subject": subject, "schema": schema.to_dict()}
        if request not in self.requests:
            self.requests.append(request)
        return SimpleNamespace(schema_id=0, guid=None, version=0)

    lookup_schema = partialmethod(_record_request, "look_up")
    register_schema = register_schema_full_response = partialmethod(_record_request, "register")


def encode_deferred(value: object, topic: str, format: Format) -> tuple[bytes | None, Requests]:
    """Encode a value with the schema id 0, and return it with the requests that find the real id.

    Raises EncodeError if the value does not fit its schema.
    """
    kind: Any = type(value)
    codec, requests = _codec_and_request_log(kind, topic, format)
    return codec.encode(value, topic), requests


def requests_for(value: object, topic: str, format: Format) -> Requests:
    """Return the requests that find the schema id of a value."""
    kind: Any = type(value)
    return _codec_and_request_log(kind, topic, format)[1]


def complete(data: bytes, requests: Requests, registry: SchemaRegistry) -> bytes:
    """Send the recorded requests, and return the value with its real schema id.

    Raises SchemaPending, or LookupError if the registry rejects the schema.
    """
    from confluent_kafka.schema_registry import Schema

    registry.open()
    registered: dict[str, Any] = {}
    for request in requests:
        references = [
            {**reference, "version": registered[reference["subject"]].version}
            for reference in request["schema"].get("references", ())
        ]
        schema = Schema.from_dict({**request["schema"], "references": references})
        send = getattr(registry, _REGISTRY_METHOD_BY_ACTION[request["action"]])
        registered[request["subject"]] = send(request["subject"], schema, normalize_schemas=False)
    schema_id: int = registered[requests[-1]["subject"]].schema_id
    # The schema id occupies the four bytes after the magic byte.
    return data[:1] + schema_id.to_bytes(4) + data[5:]


@lru_cache(maxsize=1024)
def _codec_and_request_log(kind: Any, topic: str, format: Format) -> tuple[Codec, Requests]:
    """Return a codec, and the list in which its requests are recorded.

    The two are cached together, since a serializer makes its requests only for the first value of a
    topic.
    """
    recorder = _RecordingRegistry()
    codec = codec_for(Annotated[kind, format], recorder)
    codec.register(topic)
    return codec, recorder.requests
