"""The state, the polling loop and the Ctrl-C handling that all modes of `ottla consume` share.

The modes are in consume_groups.py (with a group) and consume_partitions.py (without one).
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from types import FrameType
from typing import TYPE_CHECKING

from ottla.cli.records.record_output import RecordPrinter
from ottla.cli.records.topic_selection import TopicSelection
from ottla.cli.terminal.output import note
from ottla.client.settings.target import Target
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.consumer import Consumer, Start
lazy from ottla.client.consuming.open_transactions import WAIT_MS, wait_until_stable
lazy from ottla.tools.search import Filter

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from ottla.client.connections.cluster import Cluster
    from ottla.client.model import Isolation

_POLL_SECONDS = 0.5
_RECORDS_MAX = 500


@dataclass(frozen=True, slots=True)
class Session:
    """The options and the state of one run of `ottla consume`."""

    target: Target
    cluster: Cluster
    topics: TopicSelection
    isolation: Isolation
    max_messages: int | None
    timeout: float | None
    wanted: Callable[[str], Filter | None]
    """Returns the filter for a topic, or None if all its records are printed."""
    show: RecordPrinter
    """Prints a record when it is called, and counts the printed records."""
    interrupted: list[int]
    """The signals that were received. The list is empty until the first Ctrl-C."""

    @property
    def left(self) -> int | None:
        """The number of records that may still be printed, or None without a limit."""
        return None if self.max_messages is None else self.max_messages - self.show.count


def new_consumer(session: Session, group: str | None, reset: Start | None) -> Consumer:
    return Consumer(
        session.target.bootstrap,
        group=group,
        offset_reset=reset,
        isolation=session.isolation,
        on_warning=lambda message: note(f"warning: {message}"),
        options=session.cluster.options,
    )


def wait_for_transactions(session: Session, ends: Mapping[TopicPartition, int]) -> None:
    """Wait until all records below `ends` can be read with the command's isolation level.

    Raises OpenTransactionError after --timeout or the default time. Ctrl-C raises
    KeyboardInterrupt, because the command must not succeed without the records.
    """
    if session.isolation == "read_uncommitted":
        return
    with on_interrupt(signal.default_int_handler):
        if session.interrupted:
            raise KeyboardInterrupt
        wait_until_stable(
            session.cluster,
            ends,
            WAIT_MS if session.timeout is None else round(session.timeout * 1000),
            advice="nothing was printed. 'ottla txn list' shows the transaction, --timeout sets "
            "the wait, and --isolation read_uncommitted reads past it",
            on_wait=note,
        )


def polls[Record](
    session: Session, poll: Callable[[float, int], list[Record]], records_max: int = _RECORDS_MAX
) -> Iterator[list[Record]]:
    """Yield the records of each poll, until Ctrl-C, --max-messages or --timeout ends the command.

    A poll never requests more records than may still be printed.
    """
    idle_s, timeout = 0.0, session.timeout
    while not session.interrupted and session.left != 0:
        wait_s = _POLL_SECONDS if timeout is None else min(_POLL_SECONDS, timeout - idle_s)
        records = poll(max(0.0, wait_s), min(session.left or records_max, records_max))
        yield records
        idle_s = 0.0 if records else idle_s + wait_s
        if timeout is not None and not records and idle_s >= timeout:
            return


@contextlib.contextmanager
def until_interrupted() -> Iterator[list[int]]:
    """Yield a list that stays empty until the first Ctrl-C. A second Ctrl-C interrupts as usual.

    The first Ctrl-C only adds its signal number to the list, so that the caller can stop between
    two polls. A KeyboardInterrupt in the middle of a poll would leave it unclear which records were
    printed.
    """
    interrupted: list[int] = []

    def remember(number: int, frame: FrameType | None) -> None:
        interrupted.append(number)
        signal.signal(signal.SIGINT, signal.default_int_handler)

    with on_interrupt(remember):
        yield interrupted


@contextlib.contextmanager
def on_interrupt(handler: Callable[[int, FrameType | None], object]) -> Iterator[None]:
    previous_handler = signal.signal(signal.SIGINT, handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, previous_handler)
