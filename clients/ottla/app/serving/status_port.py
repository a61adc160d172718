"""Serves /metrics and /health. It uses threads, so it responds while a handler blocks the loop."""

from __future__ import annotations

import logging
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any, Final

from prometheus_client import MetricsHandler

from ottla.core.addresses import Address
from ottla.core.errors import ConfigError

logger = logging.getLogger("ottla.app")

CONNECTIONS_MAX: Final = 32
_CLIENT_TIMEOUT_SECONDS: Final = 5.0
_POLL_SECONDS: Final = 0.1


@contextmanager
def status_port(
    address: Address, healthy: Callable[[], bool], **checks: Callable[[], bool]
) -> Iterator[Address]:
    """Serve during the block, and yield the bound address.

    Each of the `checks` is served as /health/NAME. Raises ConfigError if the address cannot be
    bound.
    """
    paths = {"/health": healthy} | {f"/health/{name}": check for name, check in checks.items()}
    try:
        server = _Server(address, paths)
    except (OSError, OverflowError) as error:
        reason = getattr(error, "strerror", error)
        raise ConfigError(
            f"cannot serve metrics and health at {address}: {reason}; choose another port or host"
        ) from None
    with server:
        threading.Thread(
            target=server.serve_forever, args=(_POLL_SECONDS,), name="ottla-status", daemon=True
        ).start()
        try:
            yield Address(address.host, server.socket.getsockname()[1])
        finally:
            server.shutdown()


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 2 * CONNECTIONS_MAX

    def __init__(self, address: Address, checks: dict[str, Callable[[], bool]]) -> None:
        self.address_family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
        self.checks = checks
        self._slots = threading.Semaphore(CONNECTIONS_MAX)
        super().__init__(address, _Handler)

    def verify_request(self, request: Any, client_address: Any) -> bool:
        return self._slots.acquire(blocking=False)

    def finish_request(self, request: Any, client_address: Any) -> None:
        try:
            super().finish_request(request, client_address)
        except OSError as error:
            logger.debug("a client of the metrics port left: %s", error)
        finally:
            self._slots.release()


class _Handler(MetricsHandler):
    server: _Server
    timeout = _CLIENT_TIMEOUT_SECONDS

    def do_GET(self) -> None:  # noqa: N802
        path = self.path.partition("?")[0]
        if path == "/metrics":
            super().do_GET()
        elif path not in self.server.checks:
            paths = ", ".join(self.server.checks)
            self._respond(HTTPStatus.NOT_FOUND, f"this port serves /metrics, {paths}\n".encode())
        elif self.server.checks[path]():
            self._respond(HTTPStatus.OK, b"ok\n")
        else:
            self._respond(HTTPStatus.SERVICE_UNAVAILABLE, b"not healthy\n")

    def _respond(self, status: HTTPStatus, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
