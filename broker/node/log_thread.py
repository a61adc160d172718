"""Writes the log of the process in a thread, so that a slow disk or reader delays no request."""

from __future__ import annotations

import contextlib
import logging
import queue
import threading
from collections.abc import Iterator, Sequence
from typing import Final

EVENTS_MAX: Final = 10_000
"""The most log events that may wait. Further events are dropped, and the log reports how many."""
FLUSH_SECONDS_MAX: Final = 2.0


@contextlib.contextmanager
def logging_in_thread() -> Iterator[None]:
    """Route the root logger's events through a queue to a writer thread, until the block ends.

    At the end, wait up to `FLUSH_SECONDS_MAX` for the queued events to be written.
    """
    root = logging.getLogger()
    handlers = root.handlers
    queued = _QueueHandler(handlers)
    writer = threading.Thread(target=queued.write, name="log", daemon=True)
    writer.start()
    root.handlers = [queued]
    try:
        yield
    finally:
        queued.events.put(None)
        writer.join(FLUSH_SECONDS_MAX)
        # If the writer is stuck, keep the queue. Logging directly to its handlers would block.
        if not writer.is_alive():
            root.handlers = handlers


class _QueueHandler(logging.Handler):
    def __init__(self, handlers: Sequence[logging.Handler]) -> None:
        super().__init__()
        self.events: queue.SimpleQueue[logging.LogRecord | None] = queue.SimpleQueue()
        self._handlers = handlers
        self._dropped = 0

    def emit(self, record: logging.LogRecord) -> None:
        if self.events.qsize() >= EVENTS_MAX:
            self._dropped += 1
            return
        try:
            # Format the message here, because the arguments may change before the writer runs.
            record.msg, record.args = record.getMessage(), None
        except Exception:
            self.handleError(record)
        else:
            self.events.put(record)

    def write(self) -> None:
        """Pass the queued events to the real handlers, until None arrives.

        This runs in the writer thread.
        """
        reported = 0
        while (record := self.events.get()) is not None:
            for handler in self._handlers:
                handler.handle(record)
            if self._dropped > reported and self.events.qsize() <= 1:
                count = self._dropped - reported
                reported += count
                text = f"{count} log lines were dropped, because the log is written too slowly"
                report = logging.LogRecord(__name__, logging.WARNING, "", 0, text, None, None)
                for handler in self._handlers:
                    handler.handle(report)
            del record  # its traceback keeps frames alive
