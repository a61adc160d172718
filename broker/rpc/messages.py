"""Extracts gRPC messages from the bytes of an HTTP/2 stream. It does no I/O.

Each message has a prefix of five bytes (gRPC over HTTP2, "Length-Prefixed-Message"):

    0            1                          5
    +------------+--------------------------+------ ... ------+
    | compressed | length, big-endian       | message         |
    | uint8      | uint32                   |                 |
    +------------+--------------------------+------ ... ------+

Messages are not compressed: record batches already are, and the rest is small.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, TypeAlias

from storage.process.buffers import single_use_buffer

GRPC_MESSAGE_PREFIX_STRUCT: Final = Struct(">BI")
Message: TypeAlias = bytes | memoryview


class MessageError(Exception):
    """The received bytes are not an acceptable message; the text says why."""


class FlowControlError(MessageError):
    """The peer sent more bytes than its window allows, or an invalid window update."""


class MessageReader:
    """Assembles messages from chunks of bytes, which may end anywhere within a message.

    A message above `bytes_max` is refused before memory is allocated for it.
    """

    __slots__ = ("_body", "_bytes_max", "_filled", "_prefix")

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._prefix = bytearray()
        self._body: memoryview | None = None
        self._filled = 0

    @property
    def is_between_messages(self) -> bool:
        return self._body is None and not self._prefix

    def feed(self, data: memoryview) -> list[Message]:
        """Return the messages that `data` completes. Raises MessageError."""
        messages: list[Message] = []
        position, end = 0, len(data)
        while position < end:
            body = self._body
            if body is not None:
                taken = min(len(body) - self._filled, end - position)
                body[self._filled :][:taken] = data[position : position + taken]
                position += taken
                message = self.advance(taken)
                if message is not None:
                    messages.append(message)
                continue
            if self._prefix or end - position < GRPC_MESSAGE_PREFIX_STRUCT.size:
                taken = min(GRPC_MESSAGE_PREFIX_STRUCT.size - len(self._prefix), end - position)
                self._prefix += data[position : position + taken]
                position += taken
                if len(self._prefix) < GRPC_MESSAGE_PREFIX_STRUCT.size:
                    break
                compressed, length = GRPC_MESSAGE_PREFIX_STRUCT.unpack(self._prefix)
                self._prefix.clear()
            else:
                compressed, length = GRPC_MESSAGE_PREFIX_STRUCT.unpack_from(data, position)
                position += GRPC_MESSAGE_PREFIX_STRUCT.size
            if compressed:
                raise MessageError("compressed messages are not supported")
            if length > self._bytes_max:
                raise MessageError(f"a message has {length} bytes; the limit is {self._bytes_max}")
            if end - position >= length:
                messages.append(bytes(data[position : position + length]))
                position += length
            else:
                self._body = single_use_buffer(length)
                self._filled = 0
        return messages

    def body_buffer(self) -> memoryview | None:
        """Return the buffer for the next bytes of an incomplete message; None between messages.

        The caller reads into it, which saves a copy, and then calls `advance`.
        """
        return None if self._body is None else self._body[self._filled :]

    def advance(self, count: int) -> Message | None:
        """Count bytes that were read into `body_buffer()`. Return the message if it is complete."""
        self._filled += count
        body = self._body
        assert body is not None
        if self._filled < len(body):
            return None
        self._body = None
        return body
