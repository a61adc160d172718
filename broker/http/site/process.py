"""Runs the child process that serves the console and the HTTP API. It starts on demand.

The node passes each HTTP request to this *web process* over a socket pair. The process sends
calls back to get data, and finally the response. messages.py defines these messages.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import os
import socket
from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from broker.http.site import messages
from broker.http.site.messages import (
    FRAME_LENGTH_PREFIX_BYTES,
    Cancel,
    Reply,
    Request,
    Respond,
    encode_frame,
)
from broker.http.site.problems import Problem
from ottla import __version__
from ottla.core.system.child_process import python_command

logger = logging.getLogger(__name__)

RESTART_INTERVAL_SECONDS_MIN: Final = 1.0
"""The shortest time between two starts of the process."""
SILENT_SECONDS_MAX: Final = 15.0
"""A process that sends nothing for this long after a `Cancel` is stuck, and is killed."""
FIRST_FRAME_TIMEOUT_SECONDS: Final = 120.0
"""How long a new process may stay silent after a `Cancel`, until it has sent its first frame.

On a busy machine, the start can take longer than `SILENT_SECONDS_MAX`. With that limit, the process
would be killed each time before it is ready.
"""
FRAMES_PER_LOOP_ITERATION: Final = 8
_CHILD_PYTHON_CODE: Final = "from broker.web.main import main; main(sys.argv[1])"
_ALLOCATOR_ENVIRONMENT: Final = {
    "MALLOC_MMAP_THRESHOLD_": "4194304",
    "MALLOC_TRIM_THRESHOLD_": "8388608",
    "MALLOC_ARENA_MAX": "2",
}
"""The settings of glibc's allocator for the web process.

Without the thresholds, glibc returns the buffers of each fetch to the kernel. The page faults of
the next fetch then take a third of a search's time. The number of arenas is limited because each
arena keeps freed memory up to the trim threshold, and the default is eight arenas for each core.
"""
_DECODER: Final = msgspec.msgpack.Decoder(tuple[int, int, messages.WebMessage])

RequestCallQueue = asyncio.Queue[tuple[int, Any] | None]
"""The queue of (call id, call) for one request. It receives None when the process has ended."""


class WebProcess:
    """Runs the process until cancelled, and relays requests to it."""

    def __init__(self, settings: messages.Settings) -> None:
        self._settings = settings
        self._is_requested = asyncio.Event()
        # Resolves to the stream to the process, or to None if the start fails. The attribute is
        # None while no request has asked for a process.
        self._started: asyncio.Future[asyncio.StreamWriter | None] | None = None
        self._inboxes: dict[int, RequestCallQueue] = {}
        self._request_ids = itertools.count(1)
        self._silence_timeout: asyncio.Timeout | None = None
        self.is_ready = False
        """Whether the process runs and has sent its first frame."""

    @property
    def _silent_seconds_max(self) -> float:
        return SILENT_SECONDS_MAX if self.is_ready else FIRST_FRAME_TIMEOUT_SECONDS

    async def relay(
        self,
        request: Request,
        serve: Callable[[Any], Awaitable[Reply]],
        respond: Callable[[Respond], Awaitable[None]],
    ) -> None:
        """Send a request to the web process, and handle its calls until the response is complete.

        `serve` computes the reply to a call, and `respond` sends a part of the response to the
        client.

        Raises Problem 503 if the process ends first.
        """
        if self._started is None:
            self._started = asyncio.get_running_loop().create_future()
            self._is_requested.set()
        writer = await asyncio.shield(self._started)
        request_id = next(self._request_ids)
        inbox = self._inboxes[request_id] = RequestCallQueue()
        tasks: set[asyncio.Task[None]] = set()

        async def send(call_id: int, message: msgspec.Struct) -> None:
            if writer is None or writer.is_closing():
                inbox.put_nowait(None)
                return
            writer.write(encode_frame(request_id, call_id, message))
            with contextlib.suppress(OSError):  # `run` notices the end of the process
                await writer.drain()

        async def reply(call_id: int, call: Any) -> None:
            await send(call_id, await serve(call))

        is_complete = False
        try:
            await send(0, request)
            while (received := await inbox.get()) is not None:
                call_id, call = received
                if isinstance(call, Respond):
                    is_complete = not call.has_more
                    await respond(call)
                    if is_complete:
                        return
                task = asyncio.create_task(reply(call_id, call))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
            raise Problem(
                503,
                "the web process has ended, so the outcome of this request is unknown; the node's "
                "log has the cause",
            )
        finally:
            del self._inboxes[request_id]
            for task in tasks:
                task.cancel()
            if not is_complete and writer is not None and not writer.is_closing():
                writer.write(encode_frame(request_id, 0, Cancel()))
                self._start_silence_timeout()

    async def run(self) -> None:
        """Start the process whenever a request needs it and none is running."""
        loop = asyncio.get_running_loop()
        while True:
            await self._is_requested.wait()
            self._is_requested.clear()
            next_start = loop.time() + RESTART_INTERVAL_SECONDS_MIN
            try:
                await self._run_once()
            except OSError as error:
                logger.error("the web process cannot be started: %s", error)
                self._end_requests()
            await asyncio.sleep(next_start - loop.time())

    async def _run_once(self) -> None:
        """Start the process, and exchange frames with it until it ends or is stuck."""
        node_socket, child_socket = socket.socketpair()
        with node_socket, child_socket:
            process = await asyncio.create_subprocess_exec(
                *python_command(_CHILD_PYTHON_CODE, __version__),
                env={**_ALLOCATOR_ENVIRONMENT, **os.environ},
                stdin=child_socket.fileno(),
                stdout=asyncio.subprocess.DEVNULL,
                stderr=asyncio.subprocess.PIPE,
            )
            child_socket.close()
            assert process.stderr is not None
            stderr_task = asyncio.create_task(_log_child_stderr(process.stderr))
            try:
                await self._exchange_frames(node_socket)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    process.kill()
                await process.wait()
                await stderr_task
        logger.warning(
            "the web process has ended with code %d; the next request starts it again",
            process.returncode,
        )

    async def _exchange_frames(self, connected: socket.socket) -> None:
        reader, writer = await asyncio.open_unix_connection(sock=connected)
        try:
            writer.write(encode_frame(request_id=0, call_id=0, message=self._settings))
            assert self._started is not None
            self._started.set_result(writer)
            async with asyncio.timeout(None) as self._silence_timeout:
                await self._receive(reader, self._silence_timeout)
        except TimeoutError:
            logger.error("the web process has not responded for %g s", self._silent_seconds_max)
        except (OSError, EOFError, msgspec.DecodeError) as error:
            logger.debug("the connection to the web process has ended: %r", error)
        finally:
            writer.transport.abort()
            self._end_requests()

    async def _receive(self, reader: asyncio.StreamReader, silence: asyncio.Timeout) -> None:
        """Put each frame into its request's inbox. Any frame stops the `silence` timeout."""
        for count in itertools.count(1):
            length = int.from_bytes(await reader.readexactly(FRAME_LENGTH_PREFIX_BYTES))
            request_id, call_id, call = _DECODER.decode(await reader.readexactly(length))
            self.is_ready = True
            if silence.when() is not None and not silence.expired():
                silence.reschedule(None)
            if (inbox := self._inboxes.get(request_id)) is not None:
                inbox.put_nowait((call_id, call))
            if count % FRAMES_PER_LOOP_ITERATION == 0:
                await asyncio.sleep(0)

    def _start_silence_timeout(self) -> None:
        if self._silence_timeout is not None and self._silence_timeout.when() is None:
            self._silence_timeout.reschedule(
                asyncio.get_running_loop().time() + self._silent_seconds_max
            )

    def _end_requests(self) -> None:
        """Notify all waiting requests that the process has ended."""
        if self._started is not None and not self._started.done():
            self._started.set_result(None)
        self._started = self._silence_timeout = None
        self.is_ready = False
        for inbox in self._inboxes.values():
            inbox.put_nowait(None)


async def _log_child_stderr(stderr: asyncio.StreamReader) -> None:
    while text := await stderr.read(64 * 1024):
        logger.error("the web process reports: %s", text.decode(errors="replace").strip())
