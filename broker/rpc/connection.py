"""One HTTP/2 connection between nodes, on the event loop. Both the client and the server use it.

The connection carries gRPC *calls*, each on one HTTP/2 stream. The *calling end* is the client, and
the *listening end* is the server. A `FrameReader` divides the received bytes into frames.

The library h2 handles the rare frames: settings, headers, pings and the states of streams. This
module handles DATA and WINDOW_UPDATE itself, because every message needs them and they dominate the
cost of replication. Frames of unknown types are dropped. A GOAWAY without an error is also kept
from h2, which would afterwards reject the frames of the calls that are still running.

On a slow network link, one large message can take longer to arrive than any timeout. While its
bytes arrive, the connection therefore reports progress to the streams (`Http2Stream.on_transit`).
The listening end also reports the progress to the sender, with a *receipt*: a ping that has the
payload `_RECEIPT_PING_PAYLOAD`. Other frames do not count as progress, because a proxy sends them
even if the node behind it is dead.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence
from struct import Struct
from typing import Final, cast

import h2.config
import h2.connection
import h2.errors
import h2.events
import h2.exceptions
import h2.settings

from broker.rpc.frames import (
    DATA,
    END_STREAM,
    FRAME_HEADER_STRUCT,
    GOAWAY,
    MESSAGE_FRAME_HEAD_STRUCT,
    STREAM_ID_MASK,
    WINDOW_UPDATE,
    FrameError,
    FrameReader,
)
from broker.rpc.messages import GRPC_MESSAGE_PREFIX_STRUCT, FlowControlError, MessageError
from broker.rpc.proof import PeerCertificate
from broker.rpc.silence import TICK_MS, KeepaliveMonitor, RoundTripTimeMonitor, set_socket_options
from broker.rpc.status import Headers, failure_reason
from broker.rpc.stream import Http2Stream, StreamClosed
from broker.tls.peers import close_when_peer_revoked
from ottla.core.system.operating_system import read_tcp_state
from storage.vfs import Buffer

logger = logging.getLogger(__name__)

_JOIN_PARTS_BELOW_BYTES: Final = 4 * 1024
"""A message's parts are joined if their average size is below this. With TLS, each part takes at
least one TLS record, so many small parts would be expensive.
"""
_WINDOW_UPDATE_STRUCT: Final = Struct(">HBBBII")
_GOAWAY_STRUCT: Final = Struct(">II")
"""The fields of GOAWAY: the last stream that the peer processes, and an error code. Text for
debugging may follow.
"""
_RECEIPT_PING_PAYLOAD: Final = b"arriving"
_NO_MORE_CALLS_MESSAGE: Final = "the peer accepts no more calls on this connection"

# HTTP/2's limit. Large frames are harmless, because a frame is never buffered as a whole.
_DATA_FRAME_BYTES_MAX: Final = (1 << 24) - 1
_WINDOW_BYTES_MAX: Final = (1 << 31) - 1
_INITIAL_WINDOW_BYTES: Final = 65_535
_HEADER_LIST_BYTES_MAX: Final = 16 * 1024
"""The most bytes in all headers of a call, decompressed. Each header counts its name, its value and
32 bytes (RFC 9113).
"""
STREAMS_MAX: Final = 100
"""The most concurrent calls of one peer."""
_WRITE_BUFFER_BYTES: Final = 1024 * 1024
_SETTINGS_SECONDS_MAX: Final = 10.0
"""How long a new connection may take to send its SETTINGS frame.

A client that is not a node may never send one.
"""
_IDLE_SECONDS_MAX: Final = 600.0
"""How long the listening end keeps a connection without calls. The caller can connect again."""


class _H2Connection(h2.connection.H2Connection):
    MAX_CLOSED_STREAMS = 10 * STREAMS_MAX
    """How many closed streams h2 remembers, to tolerate frames that were in transit at a reset. Its
    default of 65,536 lets each connection grow by 10 MiB.
    """

    def receive_frame(self, data: bytes) -> list[h2.events.Event]:
        """Pass a frame to h2, and return its events.

        The header content-length, which a proxy may add, is ignored: h2 sees no DATA to compare it
        with.
        """
        events = self.receive_data(data)
        for event in events:
            if isinstance(event, h2.events.RequestReceived | h2.events.ResponseReceived):
                self.streams[event.stream_id]._expected_content_length = None
        return events


class Http2Connection(asyncio.BufferedProtocol):
    """The asyncio protocol of a connection. It owns the streams, the windows and h2's state.

    `on_call` receives the stream and the headers of each call that the peer begins. It is None on
    the calling end. `on_lost` is called when the connection has ended.
    """

    def __init__(
        self,
        *,
        window_bytes: int,
        message_bytes_max: int,
        on_call: Callable[[Http2Connection, Http2Stream, Headers], None] | None = None,
        on_lost: Callable[[Http2Connection], None] | None = None,
    ) -> None:
        self.send_window = _INITIAL_WINDOW_BYTES
        self.frame_bytes_max = 16_384
        self.is_writable = True
        self._window_bytes = window_bytes
        self._message_bytes_max = message_bytes_max
        self._on_call = on_call
        self._on_lost = on_lost
        self._is_client = on_call is None
        self._h2 = _H2Connection(
            h2.config.H2Configuration(client_side=self._is_client, header_encoding="latin-1")
        )
        self.streams: dict[int, Http2Stream] = {}
        self._initial_send_window = _INITIAL_WINDOW_BYTES
        """The send window with which a new stream begins."""
        self._transport: asyncio.Transport | None = None
        self._drained: asyncio.Future[None] | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._silence = KeepaliveMonitor(
            self._ping, self._abort_on_peer_silence, self._has_bytes_in_transit
        )
        self._round_trip_watch = RoundTripTimeMonitor()
        self._tcp_arrival_count = 0
        self._next_transit_at = 0.0
        self._is_draining = False
        """Whether the peer has sent GOAWAY. The connection then closes after its last call."""
        self._frames = FrameReader(message_bytes_max, expects_preface=not self._is_client)

    # ---- calls

    @property
    def peer(self) -> str:
        """The other end's address, for logs."""
        name = None if self._transport is None else self._transport.get_extra_info("peername")
        return f"{name[0]}:{name[1]}" if isinstance(name, tuple) else "?"

    @property
    def peer_certificate(self) -> PeerCertificate | None:
        """The certificate that the peer has proved to own, as `ssl.SSLSocket.getpeercert` returns
        it; None without TLS."""
        transport = self._transport
        return None if transport is None else transport.get_extra_info("peercert")

    def open(self, headers: Headers) -> Http2Stream:
        """Begin a call. Raises StreamClosed if the connection cannot start a call."""
        if self._transport is None or self._transport.is_closing():
            raise StreamClosed("the connection was closed")
        if self._is_draining:
            raise StreamClosed(_NO_MORE_CALLS_MESSAGE)
        try:
            stream_id = self._h2.get_next_available_stream_id()
            self._h2.send_headers(stream_id, headers)
        except h2.exceptions.H2Error as error:
            raise StreamClosed(f"the connection cannot start a call: {error}") from None
        self._flush()
        return self._add_stream(stream_id)

    def send_headers(self, stream: Http2Stream, headers: Headers, *, end: bool = False) -> None:
        """Send the headers of a response. With `end`, send its trailers and end the call."""
        if stream.is_over:
            return
        with contextlib.suppress(h2.exceptions.H2Error):
            self._h2.send_headers(stream.stream_id, headers, end_stream=end)
            if end:
                # Tell the caller to send no more, because the handler has finished.
                self._h2.reset_stream(stream.stream_id, h2.errors.ErrorCodes.NO_ERROR)
        self._flush()
        if end:
            self._end_stream(stream, "the response was sent")

    def ping(self, stream: Http2Stream, on_pong: Callable[[], None]) -> None:
        """Send a ping, and call `on_pong` when the next response to a ping arrives.

        The callback is stored per stream, because a proxy may put the calls of several nodes on one
        connection.
        """
        stream.on_pong = on_pong
        self._ping()

    def close(self) -> None:
        """Close the connection. Running calls end, and no new ones are accepted."""
        transport = self._transport
        if transport is not None and not transport.is_closing():
            with contextlib.suppress(h2.exceptions.H2Error):
                self._h2.close_connection()
            self._flush()
            transport.close()

    def detach(self) -> asyncio.Transport | None:
        """Hand over the transport, and discard all later output.

        Returns None if the transport is already detached. The new owner calls `connection_lost`.
        """
        transport, self._transport = self._transport, None
        return transport

    # ---- for its streams

    def try_write_message(self, stream_id: int, size: int, parts: Sequence[Buffer]) -> bool:
        """Send a message as one DATA frame, if the limits allow that.

        Return whether it was sent.
        """
        if not self.is_writable or size > min(self.send_window, self.frame_bytes_max):
            return False
        self.send_window -= size
        message_size = size - GRPC_MESSAGE_PREFIX_STRUCT.size
        head = MESSAGE_FRAME_HEAD_STRUCT.pack(size << 8 | DATA, 0, stream_id, 0, message_size)
        if self._transport is not None and not self._transport.is_closing():
            if size < len(parts) * _JOIN_PARTS_BELOW_BYTES:
                self._transport.write(b"".join((head, *parts)))
            else:
                self._transport.writelines((head, *parts))
        return True

    def write_data(self, stream_id: int, data: Buffer) -> None:
        size = len(data)
        self.send_window -= size
        if self._transport is not None and not self._transport.is_closing():
            head = FRAME_HEADER_STRUCT.pack(size >> 8, size & 0xFF, DATA, 0, stream_id)
            self._transport.writelines((head, data))

    def grant(self, stream_id: int, count: int) -> None:
        """Send a WINDOW_UPDATE that lets the peer send `count` more bytes.

        Stream 0 is the connection.
        """
        if stream_id == 0 or stream_id in self.streams:
            self._write(_WINDOW_UPDATE_STRUCT.pack(0, 4, WINDOW_UPDATE, 0, stream_id, count))
        self.maybe_extend_window()

    def reset(self, stream_id: int, code: int = h2.errors.ErrorCodes.CANCEL) -> None:
        with contextlib.suppress(h2.exceptions.H2Error):
            self._h2.reset_stream(stream_id, code)
        self._flush()
        self._remove_stream(stream_id)

    async def drained(self) -> None:
        """Wait until the transport accepts more data or is closed."""
        while self._drained is not None:
            await asyncio.shield(self._drained)

    # ---- asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=_WRITE_BUFFER_BYTES)
        close_when_peer_revoked(transport, self._abort_on_revoked_certificate)
        set_socket_options(self._transport.get_extra_info("socket"))
        self._h2.local_settings = h2.settings.Settings(
            client=self._is_client,
            initial_values={
                h2.settings.SettingCodes.ENABLE_PUSH: 0,
                h2.settings.SettingCodes.MAX_CONCURRENT_STREAMS: STREAMS_MAX,
                h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: self._window_bytes,
                h2.settings.SettingCodes.MAX_FRAME_SIZE: _DATA_FRAME_BYTES_MAX,
                h2.settings.SettingCodes.MAX_HEADER_LIST_SIZE: _HEADER_LIST_BYTES_MAX,
            },
        )
        # h2 applies a setting to its decoder only when the setting changes on an open connection.
        self._h2.decoder.max_header_list_size = _HEADER_LIST_BYTES_MAX
        self._h2.initiate_connection()
        self._flush()
        # Open the connection's window fully. Memory stays bounded, because each stream has its own
        # window and the number of streams is limited.
        self.grant(0, _WINDOW_BYTES_MAX - _INITIAL_WINDOW_BYTES)
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(
            _SETTINGS_SECONDS_MAX, self.fail, "the peer sent no settings in time"
        )
        if self._is_client:
            self._silence.start()

    def connection_lost(self, error: Exception | None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._silence.stop()
        self._round_trip_watch.stop()
        self._wake_drain_waiters()
        reason = f"the connection was lost: {error}" if error else "the connection was closed"
        streams, self.streams = self.streams, {}
        for stream in streams.values():
            stream.end(reason)
        if self._on_lost is not None:
            self._on_lost(self)

    def pause_writing(self) -> None:
        self.is_writable = False
        self._drained = asyncio.get_running_loop().create_future()

    def resume_writing(self) -> None:
        self._wake_drain_waiters()

    def get_buffer(self, _hint: int) -> memoryview:
        frames = self._frames
        return frames.view if frames.is_between_frames else frames.buffer_within_frame()

    def buffer_updated(self, count: int) -> None:
        self._silence.heard = True
        frames = self._frames
        position = (
            frames.receive_whole_message_frames(self, count) if frames.is_between_frames else 0
        )
        if position < count and frames.receive_rest(self, position, count):
            self._report_transfer_progress()

    # ---- FrameHandler

    def on_preface(self, preface: bytes) -> None:
        self._handle_events(self._h2.receive_data(preface))

    def on_control_frame(self, kind: int, stream_id: int, frame: memoryview) -> None:
        if kind == WINDOW_UPDATE:
            self._on_window_update(stream_id, frame[FRAME_HEADER_STRUCT.size :])
        elif kind == GOAWAY:
            self._on_goaway(stream_id, frame[FRAME_HEADER_STRUCT.size :])
        else:
            self._handle_events(self._h2.receive_frame(bytes(frame)))

    def on_end_stream_data(self, stream_id: int) -> None:
        # h2 has not seen the frame. It only needs to know that the stream has ended.
        frame = FRAME_HEADER_STRUCT.pack(0, 0, DATA, END_STREAM, stream_id)
        self._handle_events(self._h2.receive_data(frame))

    def maybe_extend_window(self) -> None:
        """Extend the connection's window if the peer has used a quarter of it.

        The windows of the streams are far smaller. It is therefore enough to check this when one
        of them is extended, and when a call begins.
        """
        if self._frames.consumed_window_bytes > _WINDOW_BYTES_MAX // 4:
            count, self._frames.consumed_window_bytes = self._frames.consumed_window_bytes, 0
            self.grant(0, count)

    def refuse_stream(self, stream: Http2Stream, error: MessageError) -> None:
        """End one call because the peer has sent something invalid on it."""
        code = (
            h2.errors.ErrorCodes.FLOW_CONTROL_ERROR
            if isinstance(error, FlowControlError)
            else h2.errors.ErrorCodes.CANCEL
        )
        logger.warning("ending a call of %s: %s", self.peer, error)
        self.reset(stream.stream_id, code)
        self._end_stream(stream, str(error))

    def fail(self, reason: str) -> None:
        """Close the connection and end its calls with `reason`."""
        streams, self.streams = self.streams, {}
        self._frames.data_stream = None
        for stream in streams.values():
            stream.end(reason)
        if not self._is_client:
            logger.info("closing the connection of %s: %s", self.peer, reason)
        self.close()

    # ---- receiving

    def _has_bytes_in_transit(self) -> bool:
        """Return whether the kernel has received new bytes that this process could not read yet.

        That happens if an earlier packet was lost, or if a TLS record is incomplete.
        """
        if self._transport is None or self._transport.is_closing():
            return False
        if (tcp_socket := self._transport.get_extra_info("socket")) is None:
            return False
        previous_count, self._tcp_arrival_count = (
            self._tcp_arrival_count,
            read_tcp_state(tcp_socket).arrival_counter,
        )
        if self._tcp_arrival_count == previous_count or self._silence.heard:
            return False
        self._report_transfer_progress()
        return True

    def _report_transfer_progress(self) -> None:
        """Report progress to the streams, at most once per tick.

        The listening end also sends a receipt.
        """
        now = asyncio.get_running_loop().time()
        if now < self._next_transit_at:
            return
        self._next_transit_at = now + TICK_MS / 1000
        if not self._is_client:
            self._ping(_RECEIPT_PING_PAYLOAD)
        for stream in self.streams.values():
            if stream.on_transit is not None:
                stream.on_transit()

    def _on_window_update(self, stream_id: int, payload: memoryview) -> None:
        if len(payload) != 4:
            raise FrameError(f"a WINDOW_UPDATE frame has {len(payload)} bytes instead of 4")
        count = int.from_bytes(payload, "big") & 0x7FFFFFFF
        if stream_id == 0:
            self.send_window += count
            if not count or self.send_window > _WINDOW_BYTES_MAX:
                raise FrameError("a window update is 0 or too large")
            for stream in self.streams.values():
                stream.on_send_window_opened()
            return
        target = self.streams.get(stream_id)
        if target is None:
            return
        target.send_window += count
        if not count or target.send_window > _WINDOW_BYTES_MAX:
            self.refuse_stream(target, FlowControlError("a window update is 0 or too large"))
        else:
            target.on_send_window_opened()

    def _on_goaway(self, stream_id: int, payload: memoryview) -> None:
        """Process a GOAWAY frame.

        If it has no error code, the calls that the peer has accepted continue (RFC 9113, 6.8).
        """
        if stream_id or len(payload) < _GOAWAY_STRUCT.size:
            raise FrameError("a GOAWAY frame is too short, or names a stream")
        last_stream_id, code = _GOAWAY_STRUCT.unpack_from(payload)
        if code:
            raise FrameError(f"the peer closed the connection ({_error_code_name(code)})")
        self._is_draining = True
        if not self.streams:
            self.close()
        elif self._is_client:
            for stream in [*self.streams.values()]:
                if stream.stream_id > last_stream_id & STREAM_ID_MASK:
                    self._end_stream(stream, _NO_MORE_CALLS_MESSAGE)

    def _handle_events(self, events: list[h2.events.Event]) -> None:
        for event in events:
            match event:
                case h2.events.RequestReceived(stream_id=int(stream_id), headers=headers):
                    if self._on_call is not None:
                        text = cast(Headers, headers)
                        self._on_call(self, self._add_stream(stream_id), text)
                case h2.events.ResponseReceived() | h2.events.TrailersReceived():
                    self._on_response(event)
                case h2.events.StreamEnded(stream_id=int(stream_id)):
                    self._on_peer_end_stream(stream_id)
                case h2.events.StreamReset(stream_id=int(stream_id), error_code=code):
                    self._end_stream_by_id(
                        stream_id, f"the peer reset the call ({_error_code_name(code)})"
                    )
                case h2.events.RemoteSettingsChanged():
                    self._settings_changed()
                case h2.events.PingReceived(ping_data=payload) if payload == _RECEIPT_PING_PAYLOAD:
                    self._report_transfer_progress()
                case h2.events.PingAckReceived():
                    for stream in [*self.streams.values()]:
                        stream.on_pong_received()
        self._flush()

    def _on_response(self, event: h2.events.ResponseReceived | h2.events.TrailersReceived) -> None:
        """Process the headers or trailers of a response. An error in them ends the call."""
        stream = self.streams.get(event.stream_id or 0)
        if stream is None:
            return
        problem = failure_reason(cast(Headers, event.headers or []))
        if problem is not None:
            self._end_stream(stream, problem)

    def _on_peer_end_stream(self, stream_id: int) -> None:
        stream = self.streams.get(stream_id)
        if stream is None:
            return
        if self._is_client:
            self._end_stream(stream, "the peer ended the call")
        else:
            stream.on_peer_half_close("the peer has no more to send")

    def _settings_changed(self) -> None:
        """Apply the peer's frame size and initial window, also to the running calls."""
        self._reset_idle_deadline()
        settings = self._h2.remote_settings
        self.frame_bytes_max = settings.max_frame_size
        change = settings.initial_window_size - self._initial_send_window
        self._initial_send_window += change
        for stream in self.streams.values():
            stream.send_window += change
            stream.on_send_window_opened()

    # ---- the beginning and end of streams and of the connection

    def _add_stream(self, stream_id: int) -> Http2Stream:
        stream = self.streams[stream_id] = Http2Stream(
            stream_id,
            self,
            send_window=self._initial_send_window,
            window_bytes=self._window_bytes,
            message_bytes_max=self._message_bytes_max,
        )
        self._reset_idle_deadline()
        if self._transport is not None:
            self._round_trip_watch.start(self._transport)
        return stream

    def _reset_idle_deadline(self) -> None:
        """Start the idle deadline of the listening end, or stop it while there are calls."""
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
        if not self.streams and not self._is_client:
            loop = asyncio.get_running_loop()
            self._deadline = loop.call_later(
                _IDLE_SECONDS_MAX, self.fail, f"no call for {_IDLE_SECONDS_MAX:.0f} s"
            )

    def _end_stream_by_id(self, stream_id: int, reason: str) -> None:
        stream = self.streams.get(stream_id)
        if stream is not None:
            self._end_stream(stream, reason)

    def _end_stream(self, stream: Http2Stream, reason: str) -> None:
        self._remove_stream(stream.stream_id)
        stream.end(reason)

    def _remove_stream(self, stream_id: int) -> None:
        stream = self.streams.pop(stream_id, None)
        if stream is not None and self._frames.data_stream is stream:
            self._frames.data_stream = None  # drop the rest of its frame
        if not self.streams and self._transport is not None:
            self._reset_idle_deadline()
            self._round_trip_watch.stop()
            if self._is_draining:
                self.close()

    def _ping(self, payload: bytes = bytes(8)) -> None:
        """Send a ping, to which a live peer responds. h2 responds to the peer's own pings."""
        with contextlib.suppress(h2.exceptions.H2Error):
            self._h2.ping(payload)
        self._flush()

    def _abort_on_peer_silence(self) -> None:
        """Close the connection of a silent peer at once, without sending what is buffered."""
        self.fail("the connection is silent")
        if self._transport is not None:
            self._transport.abort()

    def _abort_on_revoked_certificate(self) -> None:
        self.fail("the peer's certificate is revoked")
        if self._transport is not None:
            self._transport.abort()

    def _wake_drain_waiters(self) -> None:
        """Mark the connection as writable, and wake the callers of `drained`."""
        self.is_writable = True
        drained, self._drained = self._drained, None
        if drained is not None and not drained.done():
            drained.set_result(None)

    # ---- sending

    def _flush(self) -> None:
        self._write(self._h2.data_to_send())

    def _write(self, data: bytes) -> None:
        if data and self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)


def _error_code_name(code: object) -> str:
    return next(
        (known_code.name for known_code in h2.errors.ErrorCodes if known_code == code),
        f"error {code}",
    )
