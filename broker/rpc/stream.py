"""One HTTP/2 stream that carries the gRPC messages of one call, with flow control.

Both the client and the server use it. connection.py passes it the bytes that arrive.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import NoReturn, Protocol

from broker.rpc.messages import GRPC_MESSAGE_PREFIX_STRUCT, FlowControlError, Message, MessageReader
from storage.vfs import Buffer


class StreamClosed(Exception):
    """The other end closed the stream, refused it or went away; the text says which."""


class StreamConnection(Protocol):
    """The part of a connection (Http2Connection) that its streams use."""

    send_window: int
    """Bytes that all streams together may send."""
    frame_bytes_max: int
    is_writable: bool

    def try_write_message(self, stream_id: int, size: int, parts: Sequence[Buffer]) -> bool:
        """Send a message as one DATA frame, and return whether it was sent.

        Returns False if the window, the frame size or the write buffer does not allow that. `size`
        includes the prefix.
        """
        ...

    def write_data(self, stream_id: int, data: Buffer) -> None:
        """Send a part of a message as a DATA frame. `data` is not copied."""
        ...

    def grant(self, stream_id: int, count: int) -> None: ...
    def reset(self, stream_id: int) -> None: ...
    async def drained(self) -> None: ...


class Http2Stream:
    """Reads and writes the messages of one call.

    At most one task reads, and one writes.

    `window_bytes` limits the bytes that the peer has sent and that the reader has not read. One
    incomplete message may be buffered in addition.
    """

    __slots__ = (
        "_connection",
        "_consumed_window_bytes",
        "_end_reason",
        "_incoming",
        "_incoming_end_reason",
        "_reader",
        "_receive",
        "_unread_bytes",
        "_waiting_reader",
        "_waiting_writer",
        "_window_bytes",
        "_window_update_bytes_min",
        "is_between_messages",
        "on_end",
        "on_pong",
        "on_transit",
        "send_window",
        "stream_id",
    )

    def __init__(
        self,
        stream_id: int,
        connection: StreamConnection,
        *,
        send_window: int,
        window_bytes: int,
        message_bytes_max: int,
    ) -> None:
        self.stream_id = stream_id
        self.send_window = send_window
        """Bytes that this stream may send. Below zero if the peer has reduced its window."""
        self.on_end: Callable[[], object] | None = None
        """Called once when the call is over, but not when only the peer stops sending."""
        self.on_pong: Callable[[], object] | None = None
        """Called once, at the next response to a ping on the connection."""
        self.on_transit: Callable[[], object] | None = None
        """Called a few times a second while parts of an incomplete message arrive on the
        connection. Code that waits for messages with a timeout must restart the timeout then, or a
        slow network would look like a dead peer.
        """
        self.is_between_messages = True
        self._connection = connection
        self._window_bytes = window_bytes
        self._window_update_bytes_min = window_bytes // 2
        self._consumed_window_bytes = 0
        self._unread_bytes = 0
        self._reader = MessageReader(message_bytes_max)
        self._incoming: deque[Message] = deque()
        self._receive: Callable[[Message], object] | None = None
        self._incoming_end_reason: str | None = None
        self._end_reason: str | None = None
        self._waiting_reader: asyncio.Future[None] | None = None
        self._waiting_writer: asyncio.Future[None] | None = None

    # ---- for the user of the call

    @property
    def is_over(self) -> bool:
        return self._end_reason is not None

    async def read(self) -> Message:
        """Return the next message.

        Raises StreamClosed if the call has ended and all messages are read.
        """
        while not self._incoming:
            if self._incoming_end_reason is not None:
                raise StreamClosed(self._incoming_end_reason)
            self._waiting_reader = asyncio.get_running_loop().create_future()
            await self._waiting_reader
        message = self._incoming.popleft()
        self._unread_bytes -= len(message)
        if self._consumed_window_bytes and self._end_reason is None:
            self._maybe_extend_window()
        return message

    async def read_with_callback(self, receive: Callable[[Message], object]) -> NoReturn:
        """Pass each message to `receive`, until `receive` or `read` raises.

        The connection calls `receive` itself when a message arrives, which saves one iteration of
        the event loop.
        """
        self._receive = receive
        try:
            while True:
                receive(await self.read())
        finally:
            self._receive = None

    async def write(self, *parts: Buffer) -> None:
        """Send one message, which consists of `parts`, and wait until the connection accepts more.

        Raises StreamClosed if the call has ended.
        """
        if self._end_reason is None and not self._connection.is_writable:
            await self._connection.drained()
        if not self.try_write(parts):
            prefix = GRPC_MESSAGE_PREFIX_STRUCT.pack(0, sum(map(len, parts)))
            await self._write_in_parts(memoryview(b"".join((prefix, *parts))))
        elif not self._connection.is_writable:
            await self._connection.drained()

    def try_write(self, parts: Sequence[Buffer]) -> bool:
        """Send one message if the call is open and flow control allows sending it whole, without
        waiting.

        Returns whether the message was sent.
        """
        size = GRPC_MESSAGE_PREFIX_STRUCT.size + sum(map(len, parts))
        if self._end_reason is not None or size > self.send_window:
            return False
        if is_sent := self._connection.try_write_message(self.stream_id, size, parts):
            self.send_window -= size
        return is_sent

    def cancel(self) -> None:
        """End the call at both ends at once."""
        if self._end_reason is None:
            self._connection.reset(self.stream_id)
            self.end("this node cancelled the call")

    async def _write_in_parts(self, rest: memoryview) -> None:
        """Send a message in several DATA frames, and wait whenever a window is used up."""
        connection = self._connection
        while rest:
            if self._end_reason is not None:
                raise StreamClosed(self._end_reason)
            size = min(
                self.send_window, connection.send_window, connection.frame_bytes_max, len(rest)
            )
            if size > 0:
                self.send_window -= size
                connection.write_data(self.stream_id, rest[:size])
                rest = rest[size:]
                await connection.drained()
            else:
                self._waiting_writer = asyncio.get_running_loop().create_future()
                await self._waiting_writer

    # ---- for the connection

    def body_buffer(self) -> memoryview | None:
        """Return the buffer for the next bytes of an incomplete message; None between messages."""
        return self._reader.body_buffer()

    def on_read_into_body_buffer(self, count: int) -> None:
        """Process `count` bytes that were read into `body_buffer()`.

        Raises MessageError if the peer exceeds its window.
        """
        self._consume_window(count)
        message = self._reader.advance(count)
        if message is not None:
            self.is_between_messages = True
            self._deliver(message)
        self._maybe_extend_window()

    def received(self, data: memoryview) -> None:
        """Process received bytes.

        Raises MessageError if they are not valid messages, or if the peer exceeds its window.
        """
        self._consume_window(len(data))
        for message in self._reader.feed(data):
            self._deliver(message)
        self.is_between_messages = self._reader.is_between_messages
        self._maybe_extend_window()

    def on_message_received(self, message: bytes) -> None:
        """Process a whole message without its prefix. The stream must be between messages.

        Raises FlowControlError if the peer exceeds its window.
        """
        self._consumed_window_bytes += GRPC_MESSAGE_PREFIX_STRUCT.size + len(message)
        if self._consumed_window_bytes < self._window_update_bytes_min:
            self._deliver(message)
        else:
            self._check_window()
            self._deliver(message)
            self._maybe_extend_window()

    def on_padding_received(self, count: int) -> None:
        """Count padding against the window.

        Raises FlowControlError if the peer exceeds the window.
        """
        self._consume_window(count)
        self._maybe_extend_window()

    def on_pong_received(self) -> None:
        on_pong, self.on_pong = self.on_pong, None
        if on_pong is not None:
            on_pong()

    def on_send_window_opened(self) -> None:
        """Resume writing, because the peer accepts more on this stream or on the connection."""
        if self._waiting_writer is not None and not self._waiting_writer.done():
            self._waiting_writer.set_result(None)

    def on_peer_half_close(self, reason: str) -> None:
        """Note that the peer sends no more. This end may still send."""
        if self._incoming_end_reason is None:
            self._incoming_end_reason = reason
            self._wake_reader()

    def end(self, reason: str) -> None:
        """End the call. Messages that have arrived can still be read."""
        if self._end_reason is None:
            self._end_reason = reason
            self.on_peer_half_close(reason)
            self.on_send_window_opened()
            if self.on_end is not None:
                self.on_end()

    def _consume_window(self, count: int) -> None:
        self._consumed_window_bytes += count
        self._check_window()

    def _check_window(self) -> None:
        if self._consumed_window_bytes > self._window_bytes:
            raise FlowControlError("the peer sent more bytes than its window allows")

    def _deliver(self, message: Message) -> None:
        """Pass a message directly to a waiting `read_with_callback`, or else queue it
        for `read`.
        """
        reader = self._waiting_reader
        if self._receive is None or reader is None or reader.done():
            self._unread_bytes += len(message)
            self._incoming.append(message)
            self._wake_reader()
            return
        try:
            self._receive(message)
        except Exception as error:
            reader.set_exception(error)

    def _wake_reader(self) -> None:
        if self._waiting_reader is not None and not self._waiting_reader.done():
            self._waiting_reader.set_result(None)

    def _maybe_extend_window(self) -> None:
        """Extend the peer's window, unless too many of its messages are unread."""
        if self._consumed_window_bytes >= self._window_update_bytes_min > self._unread_bytes:
            self._connection.grant(self.stream_id, self._consumed_window_bytes)
            self._consumed_window_bytes = 0
