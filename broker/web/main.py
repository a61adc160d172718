"""The entry point of the web process, which serves the console, HTTP API and schema registry.

A node starts this child process on demand, and passes it HTTP requests over a socket
(broker/http/site/messages.py). Each request is served in a thread, which asks the node for data
over the same socket.
"""

from __future__ import annotations

import contextlib
import gc
import logging
import os
import signal
import socket
import sys
import threading
from functools import partial
from typing import Final

import msgspec

from broker.http.routes import CONSOLE_PATH, is_schema_registry_path
from broker.http.site import messages
from broker.http.site.messages import (
    FRAME_LENGTH_PREFIX_BYTES,
    Cancel,
    Reply,
    Request,
    Settings,
    encode_frame,
)
from broker.http.site.problems import Problem
from broker.ports.fair_share import fair_share_owner
from broker.web.api.app import Api
from broker.web.console.app import Console
from broker.web.exchange import Exchange, RequestCancelled, problem_response
from broker.web.records.writing import IdempotentRecordWriter
from broker.web.registry.app import SchemaRegistryApp
from broker.web.registry.replica import RegistryStateCopy
from broker.web.threads import FairThreadPool
from ottla import __version__
from ottla.core.system.operating_system import set_process_name
from storage.process.memory_use import process_bytes

logger = logging.getLogger(__name__)

THREADS_PER_USER_MAX: Final = 256
"""The most threads for one user.

Record readers and console pages have lower limits of their own, so that threads remain for other
requests.
"""
PRODUCE_REQUESTS_PER_USER_MAX: Final = 64
"""The most requests of one user that produce at once.

Each thread needs its own Kafka client, whose first request makes about eight calls to the node.
With more threads, a burst of requests would take longer, and produce attempts would time out.
"""
_PRODUCE_PATH_SUFFIXES: Final = ("/records", "/batches")
GIL_SWITCH_SECONDS: Final = 0.001
"""The interpreter's thread switch interval.

It bounds how long a CPU-bound search holds the GIL while another request is ready to continue.
"""
GC_AFTER_GROWTH_BYTES: Final = 16 * 1024 * 1024
"""If the process has grown by this much, the end of a request starts a garbage collection."""
_NICENESS: Final = 5
_DECODER: Final = msgspec.msgpack.Decoder(tuple[int, int, messages.NodeMessage])


class WebProcessServer:
    """Serves the node at the other end of a socket."""

    def __init__(self, node: socket.socket) -> None:
        self._node = node
        self._frames = node.makefile("rb")
        self._send_lock = threading.Lock()
        self._exchanges: dict[int, Exchange] = {}
        self._baseline_memory_bytes = 0
        """The least memory of the process since the last collection."""
        settings = self._receive()[2]
        assert isinstance(settings, Settings)
        writer = IdempotentRecordWriter()
        self._api = Api(settings, writer)
        self._registry = SchemaRegistryApp(RegistryStateCopy())
        self._console = Console(settings, writer, self._registry.serve)

    def run(self) -> None:
        """Serve the node's requests. Raises EOFError or OSError when the node has ended."""
        threads, writers = (
            FairThreadPool(THREADS_PER_USER_MAX),
            FairThreadPool(PRODUCE_REQUESTS_PER_USER_MAX),
        )
        while True:
            request_id, call_id, message = self._receive()
            if isinstance(message, Request):
                self._exchanges[request_id] = Exchange(request_id, message, self._send)
                owner = fair_share_owner(message.principal, message.host)
                pool = writers if _is_produce(message) else threads
                pool.submit(owner, partial(self._serve, request_id))
            elif (exchange := self._exchanges.get(request_id)) is not None:
                # Any other message is a `Cancel`, which is passed on as None.
                exchange.on_reply(call_id, message if isinstance(message, Reply) else None)
            if isinstance(message, Cancel):
                self._send(encode_frame(request_id, 0, message))

    def _receive(self) -> tuple[int, int, messages.NodeMessage]:
        length = int.from_bytes(self._frames.read(FRAME_LENGTH_PREFIX_BYTES))
        frame = self._frames.read(length)
        if not length or len(frame) < length:
            raise EOFError
        return _DECODER.decode(frame)

    def _send(self, frame: bytearray) -> None:
        with self._send_lock, contextlib.suppress(OSError):  # `run` notices the end of the node
            self._node.sendall(frame)

    def _serve(self, request_id: int) -> None:
        exchange = self._exchanges[request_id]
        request = exchange.request
        with contextlib.suppress(RequestCancelled):
            try:
                if is_schema_registry_path(request.path):
                    self._registry.serve(exchange)
                elif request.path.startswith(CONSOLE_PATH):
                    self._console.serve(exchange)
                else:
                    self._api.serve(exchange)
            except Exception:
                logger.exception("%s %r failed", request.method, request.path)
                failure = Problem(500, "the request failed; the node's log has the cause")
                exchange.respond(problem_response(failure))
            finally:
                del self._exchanges[request_id]
                exchange.close()
        if not _is_produce(request):
            self._collect_garbage_if_grown()

    def _collect_garbage_if_grown(self) -> None:
        """Collect garbage if the process has grown by more than GC_AFTER_GROWTH_BYTES.

        Templates and readers leave records in reference cycles. Python triggers its own collections
        by the number of objects and not by their size, so a few large records could stay in memory
        for a long time.
        """
        used_bytes = process_bytes(os.getpid())
        if used_bytes > self._baseline_memory_bytes + GC_AFTER_GROWTH_BYTES:
            gc.collect()
            self._baseline_memory_bytes = process_bytes(os.getpid())
        else:
            self._baseline_memory_bytes = min(self._baseline_memory_bytes, used_bytes)


def _is_produce(request: Request) -> bool:
    return request.method == "POST" and request.path.endswith(_PRODUCE_PATH_SUFFIXES)


def main(node_version: str) -> None:
    if node_version != __version__:
        sys.exit(f"the node runs {node_version}, but {__version__} is installed; restart the node")
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the node ends this process when it stops
    set_process_name("ottla-web")
    os.nice(_NICENESS)
    sys.setswitchinterval(GIL_SWITCH_SECONDS)
    logging.basicConfig(format="%(name)s: %(message)s")  # the node logs the standard error
    with contextlib.suppress(EOFError, OSError):
        server = WebProcessServer(socket.socket(fileno=sys.stdin.fileno()))
        gc.freeze()
        server.run()
    os._exit(0)  # without a wait for the threads
