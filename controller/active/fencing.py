"""Dials a broker to find out whether it is dead, silent or running.

When a process dies, its kernel refuses connections at once. A refused connection is therefore
enough proof to fence the broker without waiting for the lease. Anything else (silence, no route, a
connection) proves nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
from asyncio import open_connection
from collections.abc import Callable, Coroutine
from typing import Final, TypeAlias

ConnectionRefusedProbe: TypeAlias = Callable[[str, int], Coroutine[object, object, bool]]
"""A function that returns whether (host, port) refuses connections."""
ProcessRespondsProbe: TypeAlias = Callable[[str, int], Coroutine[object, object, bool]]
"""A function that returns whether a running process serves (host, port)."""

REDIAL_PAUSES_MS: Final = (0, 20, 80, 200, 400)
"""The pause before each attempt to dial a broker whose session was reset.

There are several attempts, because a dying process may accept connections for a moment after its
stream has ended.
"""


def make_refusal_probe(timeout_ms: int) -> ConnectionRefusedProbe:
    """Return a function that reports whether (host, port) refuses a connection.

    It waits at most `timeout_ms`, and a time-out does not count as a refusal.
    """

    async def dial(host: str, port: int) -> bool:
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                _, writer = await open_connection(host, port)
        except ConnectionRefusedError:
            return True
        except OSError, TimeoutError:
            return False
        writer.close()
        return False

    return dial


async def process_responds(host: str, port: int) -> bool:
    """Return whether a process serves (host, port). If the peer is silent, wait until cancelled.

    The kernel of a paused process accepts a connection too. Only a running process sends something,
    or closes the connection after the caller has closed its own half.
    """
    try:
        reader, writer = await open_connection(host, port)
    except OSError:
        return False
    with contextlib.closing(writer), contextlib.suppress(OSError):
        if not writer.is_closing():
            writer.write_eof()
        await reader.read(1)
    return True
