"""Divides the bytes that an HTTP/2 connection receives into frames.

    a frame (RFC 9113, section 4.1)
     0              3        4        5                    9
    +--------------+--------+--------+--------------------+----- ... -----+
    | length       | type   | flags  | stream             | payload       |
    | uint24       | uint8  | uint8  | uint31             |               |
    +--------------+--------+--------+--------------------+----- ... -----+

A *message* is a gRPC message (messages.py). A received message is copied once, out of the receive
buffer. A message that is larger than this buffer is read directly into a buffer of its own.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, Protocol

import h2.exceptions

from broker.rpc.messages import GRPC_MESSAGE_PREFIX_STRUCT, MessageError
from broker.rpc.stream import Http2Stream

FRAME_HEADER_STRUCT: Final = Struct(">HBBBI")
MESSAGE_FRAME_HEAD_STRUCT: Final = Struct(">IBIBI")
"""The start of a DATA frame with one message: the length and the type in one integer, the flags,
the stream id, and the message's prefix.
"""
DATA, GOAWAY, WINDOW_UPDATE, _LAST_KNOWN_TYPE = 0x0, 0x7, 0x8, 0x9
STREAM_ID_MASK: Final = 0x7FFFFFFF  # the first bit is reserved, and is ignored
END_STREAM, _PADDED = 0x1, 0x8
_PREFACE_BYTES: Final = 24
_BUFFER_BYTES: Final = 64 * 1024
_CONTROL_FRAME_BYTES_MAX: Final = 32 * 1024


class FrameError(Exception):
    """The peer broke the protocol, so the connection cannot continue."""


class FrameHandler(Protocol):
    """The part of a connection (Http2Connection) that its `FrameReader` uses."""

    streams: dict[int, Http2Stream]
    """The running calls, by the id of their stream."""

    def on_preface(self, preface: bytes) -> None:
        """Process the first bytes of a caller, which are not a frame."""
        ...

    def on_control_frame(self, kind: int, stream_id: int, frame: memoryview) -> None:
        """Process a frame of a known type other than DATA. `frame` is borrowed, with its header."""
        ...

    def on_end_stream_data(self, stream_id: int) -> None:
        """Process the end of a DATA frame that has the flag END_STREAM."""
        ...

    def maybe_extend_window(self) -> None: ...
    def refuse_stream(self, stream: Http2Stream, error: MessageError) -> None: ...
    def fail(self, reason: str) -> None: ...


class FrameReader:
    """Owns the receive buffer of a connection, and the position in the frame that is arriving.

    It passes the payload of DATA frames to their streams, and other frames to the handler. The
    handler is an argument, because storing it would form a reference cycle that keeps the buffer
    alive (see `KeepaliveMonitor.stop`).
    """

    __slots__ = (
        "_buffer",
        "_data_left",
        "_ending_stream_id",
        "_filled",
        "_has_advanced",
        "_message_bytes_max",
        "_preface_left",
        "_reads_into_body",
        "_skip_left",
        "consumed_window_bytes",
        "data_stream",
        "is_between_frames",
        "view",
    )

    def __init__(self, message_bytes_max: int, *, expects_preface: bool) -> None:
        self._message_bytes_max = message_bytes_max
        self._buffer = bytearray(_BUFFER_BYTES)
        self.view = memoryview(self._buffer)
        self.is_between_frames = not expects_preface
        """Whether the last read ended between frames. If so, the next read goes into `view`, and
        `receive_whole_message_frames` processes it first.
        """
        self.consumed_window_bytes = 0
        """The bytes of DATA frames since the connection last extended its window."""
        self._filled = 0
        self._preface_left = _PREFACE_BYTES if expects_preface else 0
        self.data_stream: Http2Stream | None = None
        """The stream of the DATA frame that is arriving. None if its call has ended."""
        self._data_left = 0
        """How many bytes of the arriving DATA frame are still missing."""
        self._ending_stream_id: int | None = None
        """The id of the stream, if the arriving DATA frame is the stream's last."""
        self._skip_left = 0
        """Bytes to discard after `_data_left`: padding, or the payload of an unknown frame."""
        self._has_advanced = False
        """Whether the current read contains bytes of a message."""
        self._reads_into_body = False

    def receive_whole_message_frames(self, handler: FrameHandler, end: int) -> int:
        """The fast path: process DATA frames for as long as each contains exactly one whole
        message. Returns the position in the buffer at which `receive_rest` must continue.
        """
        position, unpack_head = 0, MESSAGE_FRAME_HEAD_STRUCT.unpack_from
        while (start := position + MESSAGE_FRAME_HEAD_STRUCT.size) <= end:
            length_and_type, flags, stream_id, is_compressed, size = unpack_head(
                self.view, position
            )
            is_one_message = length_and_type == (GRPC_MESSAGE_PREFIX_STRUCT.size + size) << 8 | DATA
            if not is_one_message or flags or is_compressed or start + size > end:
                break
            stream = handler.streams.get(stream_id)
            if stream is None or not stream.is_between_messages or size > self._message_bytes_max:
                break
            position = start + size
            self.consumed_window_bytes += GRPC_MESSAGE_PREFIX_STRUCT.size + size
            try:
                stream.on_message_received(self.view[start:position].tobytes())
            except MessageError as error:
                handler.refuse_stream(stream, error)
        return position

    def buffer_within_frame(self) -> memoryview:
        """Return the buffer for the next read, if `is_between_frames` is False."""
        stream = self.data_stream
        # Reset the flag, because asyncio may have asked for a buffer without reading into it.
        self._reads_into_body = False
        if stream is not None and self._filled == 0:
            body_buffer = stream.body_buffer()
            if body_buffer is not None and len(body_buffer) >= _BUFFER_BYTES // 4:
                self._reads_into_body = True
                return body_buffer[: self._data_left]
        return self.view[self._filled :]

    def receive_rest(self, handler: FrameHandler, position: int, count: int) -> bool:
        """Process a read of `count` bytes, except for the first `position` bytes of the buffer.

        Returns whether the read contained message bytes while a message is still incomplete. The
        connection reports that as progress.
        """
        self._has_advanced = self._reads_into_body
        try:
            if self._reads_into_body:
                self._reads_into_body = False
                self._received_into_body(handler, count)
            else:
                self._filled += count
                position += self._receive(handler, self.view[position : self._filled])
                incomplete = self._buffer[position : self._filled]
                self._filled = len(incomplete)
                self._buffer[: self._filled] = incomplete
        except h2.exceptions.H2Error as error:
            handler.fail(f"the peer does not speak HTTP/2: {error}")
        except FrameError as error:
            handler.fail(str(error))
        self.is_between_frames = not (
            self._filled or self._data_left or self._skip_left or self._preface_left
        )
        return self._has_advanced and (
            self._data_left > 0
            or not all(stream.is_between_messages for stream in handler.streams.values())
        )

    def _receive(self, handler: FrameHandler, view: memoryview) -> int:
        """Process complete frames and parts of DATA frames. Return the number of their bytes."""
        position, end = 0, len(view)
        if self._preface_left:
            if end < _PREFACE_BYTES:
                return 0
            self._preface_left = 0
            position = _PREFACE_BYTES
            handler.on_preface(bytes(view[:position]))
        while position < end:
            if self._data_left:
                taken = min(self._data_left, end - position)
                self._received_data(handler, view[position : position + taken])
                position += taken
                continue
            if self._skip_left:
                taken = min(self._skip_left, end - position)
                self._skip_left -= taken
            elif not (taken := self._begin_frame(handler, view[position:])):
                break
            position += taken
        handler.maybe_extend_window()
        return position

    def _begin_frame(self, handler: FrameHandler, view: memoryview) -> int:
        """Process the frame at the start of `view`, and return the number of bytes consumed.

        For DATA frames and unknown frames, only the header is consumed, and `_receive` handles the
        payload as it arrives. Returns 0 if more bytes must arrive first.
        """
        if len(view) < FRAME_HEADER_STRUCT.size:
            return 0
        high, low, kind, flags, stream_id = FRAME_HEADER_STRUCT.unpack_from(view)
        length: int = high << 8 | low
        stream_id &= STREAM_ID_MASK
        if kind == DATA and not flags & _PADDED:
            self._begin_data(handler, stream_id, length, flags)
            return FRAME_HEADER_STRUCT.size
        payload = view[FRAME_HEADER_STRUCT.size : FRAME_HEADER_STRUCT.size + length]
        if kind == DATA:  # its first byte is the length of the padding at its end
            if length and not payload:
                return 0
            if not length or payload[0] >= length:
                raise FrameError("a DATA frame is shorter than its padding")
            self._skip_left = payload[0]
            self._begin_data(handler, stream_id, length, flags, padding_bytes=1 + payload[0])
            return FRAME_HEADER_STRUCT.size + 1
        if kind > _LAST_KNOWN_TYPE:
            self._skip_left = length
            return FRAME_HEADER_STRUCT.size
        if length > _CONTROL_FRAME_BYTES_MAX:
            raise FrameError(
                f"a frame of type {kind} has {length} bytes; the limit is "
                f"{_CONTROL_FRAME_BYTES_MAX}"
            )
        if len(payload) < length:
            return 0
        handler.on_control_frame(kind, stream_id, view[: FRAME_HEADER_STRUCT.size + length])
        return FRAME_HEADER_STRUCT.size + length

    def _begin_data(
        self, handler: FrameHandler, stream_id: int, length: int, flags: int, padding_bytes: int = 0
    ) -> None:
        """Begin a DATA frame. Its `length` includes `padding_bytes`."""
        self.consumed_window_bytes += length
        stream = self.data_stream = handler.streams.get(stream_id)
        self._data_left = length - padding_bytes
        self._ending_stream_id = stream_id if flags & END_STREAM else None
        if stream is not None and padding_bytes:
            try:
                stream.on_padding_received(padding_bytes)
            except MessageError as error:
                handler.refuse_stream(stream, error)
        if not self._data_left:
            self._end_data(handler)

    def _received_data(self, handler: FrameHandler, data: memoryview) -> None:
        stream = self.data_stream
        self._has_advanced = True
        self._data_left -= len(data)
        if stream is not None:
            try:
                stream.received(data)
            except MessageError as error:
                handler.refuse_stream(stream, error)
        if not self._data_left:
            self._end_data(handler)

    def _received_into_body(self, handler: FrameHandler, count: int) -> None:
        """Process `count` bytes that were read directly into a message's own buffer."""
        stream = self.data_stream
        assert stream is not None
        self._data_left -= count
        try:
            stream.on_read_into_body_buffer(count)
        except MessageError as error:
            handler.refuse_stream(stream, error)
        if not self._data_left:
            self._end_data(handler)

    def _end_data(self, handler: FrameHandler) -> None:
        self.data_stream = None
        ended_stream_id, self._ending_stream_id = self._ending_stream_id, None
        if ended_stream_id is not None:
            handler.on_end_stream_data(ended_stream_id)
