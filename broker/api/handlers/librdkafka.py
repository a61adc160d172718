"""Workarounds for known bugs of librdkafka, which would otherwise stall that client.

The workarounds do not apply to other clients.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

lazy from broker.api.security.session import Session

OFFSET_STORED: Final = -1000
"""librdkafka's RD_KAFKA_OFFSET_STORED: "ask the coordinator for the offset"."""
OFFSETS_WAIT_MS: Final = 1_000
TXN_OFFSETS_WAITS_MAX: Final = 60


def is_librdkafka(session: Session) -> bool:
    """Whether the client's ApiVersions named librdkafka, or a library that wraps it."""
    software = session.client_software
    return "rdkafka" in software or software.startswith("confluent-kafka-")


class TxnOffsetsWatchdog:
    """Wakes producers that announced offsets with AddOffsetsToTxn, and never send them.

    librdkafka caches the group's coordinator. If that broker has left the metadata meanwhile, the
    producer waits for a connection that it has discarded, and ignores its time-out (librdkafka
    issues 5456 and 5511). It looks for the coordinator again only when one of its connections opens
    or closes.

    The transaction's coordinator knows whether the offsets were sent, because the group's
    coordinator asks it to verify the transaction when they arrive (KIP-890). If no verification
    arrives within `OFFSETS_WAIT_MS`, this class closes the producer's connection. A producer that
    was only slow connects again, and continues.
    """

    __slots__ = ("_timers",)

    def __init__(self) -> None:
        self._timers: dict[str, asyncio.TimerHandle] = {}
        """The timer of each producer whose offsets are awaited, by transactional id."""

    def expect(
        self,
        transactional_id: str,
        session: Session,
        has_coordinator: Callable[[], bool],
        waits_left: int = TXN_OFFSETS_WAITS_MAX,
    ) -> None:
        """Close the producer's connection unless its offsets arrive in time.

        A producer that reconnects searches for the coordinator only briefly. Closing the connection
        is therefore useless while the group has no coordinator. The close is postponed until
        `has_coordinator` returns True, for at most `waits_left` periods of `OFFSETS_WAIT_MS`.
        """

        def wake() -> None:
            del self._timers[transactional_id]
            if waits_left > 1 and not has_coordinator():
                self.expect(transactional_id, session, has_coordinator, waits_left - 1)
            else:
                session.end(
                    "librdkafka has not sent the offsets of its transaction; a new connection "
                    "makes it look for the group's coordinator again"
                )

        self.forget(transactional_id)
        loop = asyncio.get_running_loop()
        self._timers[transactional_id] = loop.call_later(OFFSETS_WAIT_MS / 1000, wake)

    def forget(self, transactional_id: str) -> None:
        """Stop the timer, because the offsets have reached the group's coordinator."""
        if (timer := self._timers.pop(transactional_id, None)) is not None:
            timer.cancel()
