"""Keeps the sends of an event loop to one topic in the order of their calls.

A producer keeps the order of its records. But before a record enters the producer, its send may
wait for a schema id, for the cluster's id or for the check of a tombstone. So each send has a
*turn* in a *line*, from its call until its record is queued. Only the first turn proceeds.

Each loop has its own lines, and `send_sync` has none. A blocking call that waited for a task could
block the loop of that task.
"""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import Final, Self
from weakref import WeakValueDictionary

from confluent_kafka import KafkaError

from ottla.app.errors import SendError

_WAITING_SENDS_MAX: Final = 100_000
"""The longest line. It equals the default of librdkafka's `queue.buffering.max.messages`."""
QUEUE_FULL_REASON: Final = "too many records wait for the cluster; await earlier sends first"


@dataclass(slots=True, weakref_slot=True)
class _Line:
    turns: deque[Turn] = field(default_factory=deque)
    moved: asyncio.Event | None = None
    """Wakes all waiting sends when the first turn ends.

    If only the next send woke, a line would lose one send per iteration of the loop. On a busy
    loop, it would never empty.
    """


class Turn:
    """The place of one send in its line, for the duration of a ``with`` block or until `end`."""

    def __init__(self, line: _Line, topic: str) -> None:
        self._line = line
        self._topic = topic
        self._has_ended = False

    def __enter__(self) -> Self:
        if len(self._line.turns) >= _WAITING_SENDS_MAX:
            raise SendError(f"cannot send to topic {self._topic}: {QUEUE_FULL_REASON}")
        self._line.turns.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    @property
    def is_first(self) -> bool:
        """Whether all earlier turns of the line have ended."""
        return self._line.turns[0] is self

    async def wait(self, seconds_max: float | None) -> None:
        """Wait until this turn is the first. Raises SendError after `seconds_max`."""
        try:
            async with asyncio.timeout(seconds_max):
                while not self.is_first:
                    self._line.moved = self._line.moved or asyncio.Event()
                    await self._line.moved.wait()
        except TimeoutError:
            raise SendError(
                f"cannot send to topic {self._topic}: an earlier send to this topic still waits; "
                "check that the cluster and the schema registry run",
                KafkaError._MSG_TIMED_OUT,
            ) from None

    def end(self) -> None:
        """Leave the line. A second call has no effect."""
        if self._has_ended:
            return
        self._has_ended, was_first = True, self.is_first
        self._line.turns.remove(self)
        if was_first and (moved := self._line.moved) is not None:
            self._line.moved = None
            moved.set()


class SendOrder:
    """The lines of one app. A line exists only while a send refers to it."""

    def __init__(self) -> None:
        self._lines: WeakValueDictionary[tuple[object, str, bool], _Line] = WeakValueDictionary()

    def turn(self, topic: str, *, is_staged: bool = False) -> Turn:
        """Return the turn for a new send. Sends inside transactions have a separate line."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:  # without asyncio, a send never waits
            return Turn(_Line(), topic)
        return Turn(self._lines.setdefault((loop, topic, is_staged), _Line()), topic)
