"""The fast path of Produce 5 to 13, which creates no request or response objects.

    request                             response
    transactional id · acks · time-out
    topics: name or id · partitions:    the same bytes
      index                             the same bytes
      length · batch                    no error · base offset · append time · log start offset
                                        no record errors or message (from 8)
    no tagged fields                    the same bytes, around a throttle time

The response repeats the request's topics and partition indexes in the same encoding. It is
therefore built by copying the request's bytes between two batches, and inserting each batch's
result. The *generated codec* (the general message classes) decodes requests with any other layout,
and encodes responses with errors. Both paths append through handlers/produce_batches.py.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct
from typing import Final, cast

from broker.api.handlers.produce_batches import BATCHES_WITHOUT_PAUSE_MAX, Batch, PendingProduce
from broker.api.kafka_fields import (
    CLASSIC_ENCODING,
    FAST_DECODE_ERRORS,
    FLEXIBLE_ENCODING,
    read_topic_id,
)
from broker.api.network.exchange import Exchange
from ottla.protocol.messages.produce_request import ProduceRequest, TopicProduceData
lazy from broker.api.network.direct_fetch import DirectRequestContext

VERSIONS: Final = range(5, 14)
_FLEXIBLE_VERSION: Final = 9
_TOPIC_ID_VERSION: Final = 13

_ACKS_AND_TIMEOUT_STRUCT: Final = Struct(">hi")
_PARTITION_INDEX_STRUCT: Final = Struct(">i")
_PARTITION_RESULT_STRUCT: Final = Struct(">2xqqq")
_EMPTY_ERROR_FIELDS_BY_VERSION: Final = {
    **dict.fromkeys(range(5, 8), b""),
    8: CLASSIC_ENCODING.count(0) + CLASSIC_ENCODING.encoded_null_string,
    **dict.fromkeys(
        range(9, 14), FLEXIBLE_ENCODING.count(0) + FLEXIBLE_ENCODING.encoded_null_string
    ),
}
"""The encoded empty record errors and error message of a partition, by version."""
_CLASSIC_RESPONSE_TRAILER: Final = bytes(4)
_FLEXIBLE_RESPONSE_TRAILER: Final = bytes(7)
"""The tagged fields of the last partition and topic, the throttle time, and the last tags."""


class DirectProduce(Exchange):
    """A Produce that is decoded and encoded without the generated codec."""

    _produce: PendingProduce | None = None
    """The append whose acknowledgement this request waits for.

    It is None if the request waits for a future instead.
    """

    def serve(self, shared: DirectRequestContext, body: memoryview) -> bool:
        """Serve the request with this body. Returns False, with nothing changed, if the handler has
        to serve it.
        """
        try:
            produce = self._decode(shared, body)
        except FAST_DECODE_ERRORS:
            return False
        if produce is None:
            return False
        if not produce.try_append_without_waiting():
            # Append the rest in steps, between which other tasks of the event loop can run.
            self.reply = produce.append_rest_cooperatively()
            self.is_done = self.has_response
        elif produce.acks:
            self._produce = produce
            produce.when_done(self._respond)
        else:
            self.is_done = True
        return True

    def _decode(self, shared: DirectRequestContext, body: memoryview) -> PendingProduce | None:
        """Decode and authorize the request.

        Returns None if a part of the request is refused, or if the request must wait until this
        broker has confirmed that it still leads (gate.py).
        """
        services, session, version = shared.services, self.route.session, self.route.version
        fields = FLEXIBLE_ENCODING if version >= _FLEXIBLE_VERSION else CLASSIC_ENCODING
        transactional_id, at = None, len(fields.encoded_null_string)
        if body[:at] != fields.encoded_null_string:
            transactional_id, at = fields.read_text(body, 0)
        acks, timeout_ms = _ACKS_AND_TIMEOUT_STRUCT.unpack_from(body, at)
        at += _ACKS_AND_TIMEOUT_STRUCT.size
        batches, self._bytes_before_batches = _decode_batches(body, at, version)
        if acks != -1 and (transactional_id is not None or acks not in (0, 1)):
            return None
        if acks != -1 and services.confirmation and not services.confirmation.is_confirmed():
            return None
        if services.authorizer.allows_all or self._is_permitted(shared, transactional_id, batches):
            return PendingProduce(
                services, session, version, transactional_id, acks, timeout_ms, batches
            )
        return None

    def _is_permitted(
        self, shared: DirectRequestContext, transactional_id: str | None, batches: Sequence[Batch]
    ) -> bool:
        """Return whether the client may write these batches.

        The authorizer needs a message, so this builds a ProduceRequest with the same topics and
        transactional id, but no records.
        """
        request = ProduceRequest(transactional_id)
        for topic in {batch.topic for batch in batches}:
            if isinstance(topic, str):
                request.topic_data.append(TopicProduceData(name=topic))
            elif topic in shared.services.metadata.state.topics:
                request.topic_data.append(TopicProduceData(topic_id=topic))
            else:
                return False  # the handler waits for the topic's name
        return shared.is_permitted(self.route, request)

    def _respond(self, produce: PendingProduce) -> None:
        """Complete the exchange with the results of its appended batches."""
        self._produce = None
        if produce.has_errors:
            self.complete(produce.response())
            return
        version = self.route.version
        parts: list[bytes] = []
        for bytes_before_batch, batch in zip(
            self._bytes_before_batches, produce.batches, strict=True
        ):
            appended = batch.appended
            result = _PARTITION_RESULT_STRUCT.pack(
                appended.base_offset, appended.log_append_time_ms, appended.log_start_offset
            )
            parts += (bytes_before_batch, result, _EMPTY_ERROR_FIELDS_BY_VERSION[version])
        is_flexible = version >= _FLEXIBLE_VERSION
        parts.append(_FLEXIBLE_RESPONSE_TRAILER if is_flexible else _CLASSIC_RESPONSE_TRAILER)
        self.complete(b"".join(parts))

    def body_with_throttle_time(self) -> bytes:
        body = cast(bytes, self.reply)
        throttle = self.throttle_ms.to_bytes(4)
        tagged_fields_bytes = 1 if self.route.version >= _FLEXIBLE_VERSION else 0
        end = len(body) - tagged_fields_bytes
        return body[: end - len(throttle)] + throttle + body[end:]

    def cancel(self) -> None:
        produce, self._produce = self._produce, None
        if produce is None:
            super().cancel()
        else:
            produce.cancel()
            self.complete(None)


def _decode_batches(body: memoryview, at: int, version: int) -> tuple[list[Batch], list[bytes]]:
    """Return the batches from position `at` on, and the bytes before each.

    Raises one of `FAST_DECODE_ERRORS`.
    """
    fields = FLEXIBLE_ENCODING if version >= _FLEXIBLE_VERSION else CLASSIC_ENCODING
    read_topic = read_topic_id if version >= _TOPIC_ID_VERSION else fields.read_text
    batches: list[Batch] = []
    bytes_before_batches, end = [], at
    topic_count, at = fields.read_count(body, at)
    for _ in range(topic_count):
        topic, at = read_topic(body, at)
        count, at = fields.read_count(body, at)
        if not 0 < count <= BATCHES_WITHOUT_PAUSE_MAX - len(batches):
            raise ValueError("no batches, or too many")
        for _ in range(count):
            bytes_before_batches.append(body[end : at + _PARTITION_INDEX_STRUCT.size].tobytes())
            size, start = fields.read_count(body, at + _PARTITION_INDEX_STRUCT.size)
            end = start + size
            (index,) = _PARTITION_INDEX_STRUCT.unpack_from(body, at)
            batches.append(Batch(topic, index, body[start:end]))
            at = _skip_empty_tags(body, end, fields.no_tags)
        at = _skip_empty_tags(body, at, fields.no_tags)
    if not batches or _skip_empty_tags(body, at, fields.no_tags) != len(body):
        raise ValueError("no batches, or another length")
    return batches, bytes_before_batches


def _skip_empty_tags(body: memoryview, at: int, no_tags: bytes) -> int:
    """Return the position after an empty list of tagged fields.

    Raises ValueError if it is not empty.
    """
    if no_tags and body[at]:
        raise ValueError("tagged fields")
    return at + len(no_tags)
