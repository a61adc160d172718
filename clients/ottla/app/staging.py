"""Keeps the sends of a call with `exactly_once`, or of a transaction block, in memory.

A *block* is a ``with app.transaction()`` statement. The buffer is called a *stage*, and the context
variable `current_stage` has the innermost one. The buffered records are written in one Kafka
transaction after the call or block has succeeded.
"""

from __future__ import annotations

import logging
import sys
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import FrameType
from typing import Final

from ottla.app.errors import SendError
from ottla.app.interruptions import (
    callers,
    current_collection,
    current_generator_exit,
    is_interruption,
)
from ottla.app.listener import Listener
from ottla.app.outputs import Output, Source
from ottla.app.records import HeaderList
from ottla.core.system.operating_system import after_fork_in_child

logger = logging.getLogger("ottla.app")

_LOGGED_TOPICS_MAX: Final = 20
BLOCK_RECORDS_MAX: Final = 50_000
BLOCK_BYTES_MAX: Final = 32 * 2**20
"""The most bytes of keys, values and headers in one block.

This limit and the limit on records are inclusive.
"""

Send = tuple[str, bytes | None, bytes | None, HeaderList | None, int]
"""A record to send: its topic, value, key, headers and partition."""


@dataclass(slots=True)
class Stage:
    """Buffers the sends of a handler with `exactly_once`, until its call has succeeded."""

    listener: Listener | None
    source: Source | None = None
    """The records of the call, or None once the call has ended.

    A task or thread that outlives the call cannot send.
    """
    outputs: list[Output] = field(default_factory=list)
    generator_exit: GeneratorExit | None = field(default_factory=current_generator_exit)
    """The exception of the closing generator inside which the transaction began, if any."""
    failure: str | None = None
    """Why the transaction must not commit, although its call or block may succeed."""

    def add(self, sends: Sequence[Send]) -> None:
        """Buffer all the sends, or raise SendError. Any thread may call this."""
        with _lock:
            if (source := self.source) is None:
                raise SendError(f"the send to topic {sends[0][0]} {self._rejection_reason()}")
            self.outputs += [(source, *send) for send in sends]

    def end(self) -> list[Output]:
        """Refuse further sends, and return the earlier ones."""
        with _lock:
            self.source = None
        return self.outputs

    def finish(self) -> list[Output]:
        """End a call or block that has succeeded, and return the sends to commit.

        Raises SendError if the transaction must not commit.
        """
        outputs = self.end()
        if self.failure is not None:
            raise SendError(f"the transaction is not committed: {self.failure}")
        return outputs

    def discard(self) -> None:
        """Refuse further sends, and log how many records the abort discards for each topic."""
        if not (outputs := self.end()):
            return
        counts = Counter(output[1] for output in outputs)
        parts = [f"{count} for topic {name}" for name, count in counts.most_common()]
        if len(parts) > _LOGGED_TOPICS_MAX:
            parts[_LOGGED_TOPICS_MAX:] = ["the rest for other topics"]
        owner = f"the transaction of listener {self.listener.name}" if self.listener else None
        logger.warning(
            "%s is aborted, and discards %d record%s: %s",
            owner or "a transaction",
            len(outputs),
            "" if len(outputs) == 1 else "s",
            ", ".join(parts),
        )

    def _rejection_reason(self) -> str:
        if self.listener is None:
            return (
                "cannot join its transaction from another process; return the value to the handler "
                "or block that started this work, and send it there"
            )
        return (
            f"is too late for the transaction of listener {self.listener.name}; await it before "
            "the handler returns, or start a long-lived task or thread outside the handler"
        )


class Block(Stage):
    """Buffers the sends of one app inside `with app.transaction()`."""

    def __init__(self, app: object, outer: Stage | None) -> None:
        super().__init__(None, [])
        self.app = app
        # The stage of the enclosing block or call, if there is one.
        self.outer = outer
        # The frames in which the block began. The search for a signal handler ends at them.
        self.origin = frozenset(callers(sys._getframe().f_back))
        # The garbage collection inside which the block began, if any.
        self.collection = current_collection()
        self.id_checks: dict[tuple[str, bytes], Callable[[], bool]] = {}
        """For each topic and schema id of the sends, returns whether the id is still valid."""
        self._bytes = 0

    def add(self, sends: Sequence[Send]) -> None:
        size = sum(map(_record_size_bytes, sends))
        with _lock:
            if (
                len(self.outputs) + len(sends) > BLOCK_RECORDS_MAX
                or self._bytes + size > BLOCK_BYTES_MAX
            ):
                raise SendError(
                    f"a transaction has at most {BLOCK_RECORDS_MAX:,} records and "
                    f"{BLOCK_BYTES_MAX >> 20} MiB; divide the work into several transactions"
                )
            super().add(sends)
            self._bytes += size

    def end(self) -> list[Output]:
        outputs = super().end()
        self.origin = frozenset()  # the frames keep their variables alive
        return outputs

    def _rejection_reason(self) -> str:
        return (
            "is too late for app.transaction(); await it before the block ends, or start a "
            "long-lived task or thread outside the block"
        )


class _GeneratorCleanup(Stage):
    """Refuses the sends of a generator that is closed early inside the transaction `outer`.

    Python does not show whether the transaction closes a generator of its own, or only drops the
    last reference to an unrelated one. So the record belongs neither inside nor outside. Python
    ignores the exceptions of a dropped generator, so a refused send also fails the transaction.
    """

    def __init__(self, outer: Stage) -> None:
        super().__init__(None)
        self.outer = outer

    def add(self, sends: Sequence[Send]) -> None:
        self.outer.failure = (
            f"the send to topic {sends[0][0]} comes from a generator that is closed early, and may "
            "not belong to the transaction; send after the loop over the generator, or outside the "
            "transaction with contextvars.Context().run(app.send_sync, ...)"
        )
        raise SendError(self.outer.failure)


OTHER_PROCESS: Final = Stage(None)
"""The stage of a child process that a transaction has started. It rejects all sends."""

current_stage: ContextVar[Stage | None] = ContextVar("ottla_stage", default=None)
_lock = threading.RLock()  # a signal handler may send


def stage_at(caller: FrameType | None) -> Stage | None:
    """Return the send buffer of the current transaction, or None if there is none.

    The result is also None if `caller` is a signal handler or a finalizer that interrupts the
    transaction. A coroutine passes None as `caller`. It needs no such check, because a task that a
    signal handler or finalizer creates inherits no stage (propagation.py).
    """
    stage = current_stage.get()
    if stage is None or stage is OTHER_PROCESS:
        return stage
    origin = stage.origin if isinstance(stage, Block) else ()
    collection = stage.collection if isinstance(stage, Block) else None
    if (running := current_collection()) is not None and running is not collection:
        return None
    if is_interruption(caller, origin):
        return None
    if current_generator_exit() not in (None, stage.generator_exit):
        return _GeneratorCleanup(stage)
    return stage


def stage_of(stage: Stage | None, app: object, listeners: Sequence[Listener]) -> Stage | None:
    """Return the send buffer of this app's innermost transaction, or None.

    The search goes from `stage` outwards.
    """
    while isinstance(stage, Block):
        if stage.app is app:
            return stage
        stage = stage.outer
    if isinstance(stage, _GeneratorCleanup):
        outer = stage_of(stage.outer, app, listeners)
        if outer is None or outer.source is None or isinstance(outer, _GeneratorCleanup):
            return outer
        return _GeneratorCleanup(outer)
    if stage is None or stage is OTHER_PROCESS or stage.listener in listeners:
        return stage
    return None


def _record_size_bytes(send: Send) -> int:
    _, value, key, headers, _ = send
    in_headers = sum(len(name) + len(content or b"") for name, content in headers or ())
    return len(value or b"") + len(key or b"") + in_headers


def _reset_in_forked_child() -> None:
    global _lock
    _lock = threading.RLock()
    if current_stage.get() is not None:
        current_stage.set(OTHER_PROCESS)


after_fork_in_child(_reset_in_forked_child)
