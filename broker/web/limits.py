"""What all requests of the console and the HTTP API may hold together. Limits are inclusive."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Final

from starlette.requests import Request

from broker.web.problems import Problem

BODY_BYTES_MAX: Final = 2 * 1024 * 1024
ALL_BODIES_BYTES_MAX: Final = 64 * 1024 * 1024
READERS_MAX: Final = 128
"""Requests of the HTTP API that read records. Each holds one decompressed batch, and one
response of each broker."""
PAGES_MAX: Final = 16
"""Pages of the console that are being made."""


class Room:
    """A number of places. A request that finds none is refused with 503."""

    def __init__(self, size: int, what: str) -> None:
        self._free = size
        self._refusal = f"the broker serves {size} {what} already; try again, or ask another broker"

    @contextlib.contextmanager
    def taken(self, count: int = 1) -> Iterator[None]:
        if count > self._free:
            raise Problem(503, self._refusal)
        self._free -= count
        try:
            yield
        finally:
            self._free += count


@contextlib.asynccontextmanager
async def body_of(request: Request, room: Room, bytes_max: int) -> AsyncIterator[bytes]:
    """Receive the body, which occupies `room` until the block ends. Problem 413, 415 or 503."""
    if request.headers.get("content-encoding", "identity").lower() != "identity":
        raise Problem(415, "send the body without a Content-Encoding")
    too_large = f"the body exceeds {bytes_max} bytes; send less at a time"
    if int(request.headers.get("content-length", "0")) > bytes_max:  # h11 has checked the digits
        raise Problem(413, too_large)
    with contextlib.ExitStack() as stack:
        body = bytearray()
        taken_bytes = 0
        async for piece in request.stream():
            body += piece
            if len(body) > bytes_max:
                raise Problem(413, too_large)
            if len(body) > taken_bytes:
                more = len(body) - taken_bytes + 4096  # so that tiny pieces take few entries
                stack.enter_context(room.taken(more))
                taken_bytes += more
        received = bytes(body)
        del body
        yield received
