"""Chooses the events of each transaction, so that a failing topic costs the others little.

The events wait in an outbox table, and are published in Kafka transactions. One bad event or topic
fails its whole transaction, which leaves aborted copies of all its events in their topics. So each
topic is in one of three states:

- *Untried*: its next transaction contains no other topic.
- *Working*: it shares transactions. If one of those fails, all its topics are untried again.
- *Isolated*, after a failure of its own: its transactions begin with one event, and double with
  each success. Isolated topics take turns, and use half of the time while others have events.

A *refused* event is one that cannot be written. It is retried later, and the later events of its
key wait for it. An event is marked as refused only if no earlier event of its key is unsent, so a
retry keeps the order per key.
"""

from __future__ import annotations

import itertools
import logging
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from ottla.app.errors import describe_key
from ottla.app.relay.publisher import EVENTS_MAX, Refused
from ottla.app.relay.tables import EVENTS, Event, Scope, Tables
from ottla.core.backoff import Backoff

logger = logging.getLogger("ottla.app")

_TOPIC_ISOLATION_SECONDS: Final = 60.0
_DELAY_SECONDS_MAX: Final = 30
_PAUSE_TO_RETRY_TIME_RATIO: Final = 3
"""After a failed retry, all retries pause for this multiple of the failed retry's duration."""
_REFUSED_EVENTS_PER_TOPIC_MAX: Final = 100
"""If a topic has this many refused events, the whole topic waits."""
_ISOLATED_TOPICS_MAX: Final = 10_000
"""If this many topics are isolated, all other topics wait.

This is also the most working topics that are remembered.
"""
_OWN_TRANSACTION_ABOVE_BYTES: Final = 512 * 1024
"""A value above this size gets its own transaction, since it may exceed a topic's usual limit."""


@dataclass(frozen=True, slots=True)
class _RefusedEvent:
    """Holds back an event, and the later events of its key or of its whole topic."""

    event: Event
    is_of_topic: bool
    text: str
    backoff: Backoff
    retry_at: float


@dataclass(slots=True)
class _IsolatedTopic:
    until: float = 0.0
    """The earliest time at which the isolation ends."""
    count: int = 1
    """The most events in the topic's next transaction."""
    refusals: dict[int, _RefusedEvent] = field(default_factory=dict)
    """The refused events, by row id."""

    @property
    def is_blocked(self) -> bool:
        """Whether all events of the topic wait, and not only those of the refused keys."""
        refusals = self.refusals.values()
        return len(refusals) >= _REFUSED_EVENTS_PER_TOPIC_MAX or any(
            refusal.is_of_topic for refusal in refusals
        )


class Selection:
    """Chooses the events of each transaction.

    Times are monotonic seconds. Any thread may call `problem`.
    """

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._working_topics: set[str] = set()
        self._isolated: dict[str, _IsolatedTopic] = {}
        """The isolated topics, in the order of their next turns."""
        # When the last events were chosen, when an isolated topic next has priority, and when
        # refused events may next be retried.
        self._chosen_at = self._next_isolated_turn_at = self._retry_at = 0.0

    def problem(self) -> str | None:
        for isolation in list(self._isolated.values()):
            for refusal in list(isolation.refusals.values()):
                return refusal.text
        return None

    def is_topic_healthy(self, topic: str) -> bool:
        return topic in self._working_topics

    def next_events(self, scope: Scope, now: float) -> list[Event]:
        """Return the events for the next transaction. The caller may send just a prefix of them."""
        self._chosen_at = now
        if now >= self._next_isolated_turn_at:
            events = self._next_isolated_events(scope, now) or self._next_regular_events(scope)
        else:
            events = self._next_regular_events(scope) or self._next_isolated_events(scope, now)
        small_events = itertools.takewhile(
            lambda event: len(event.value or b"") <= _OWN_TRANSACTION_ABOVE_BYTES, events
        )
        return list(small_events) or events[:1]

    def on_sent(self, events: Sequence[Event], now: float) -> None:
        if events[0].topic in self._isolated:
            isolation = self._move_isolated_topic_to_back(events[0].topic, now)
            isolation.count = min(2 * isolation.count, EVENTS_MAX)
            isolation.refusals.pop(events[0].id, None)
        elif len(self._working_topics) < _ISOLATED_TOPICS_MAX:
            self._working_topics.add(events[0].topic)

    def on_refused(self, events: Sequence[Event], error: Refused, now: float) -> None:
        """Handle a failed transaction. If it had only one topic, isolate that topic."""
        topics, event = {event.topic for event in events}, events[0]
        self._working_topics -= topics
        if len(topics) > 1:
            return
        isolation = self._move_isolated_topic_to_back(event.topic, now)
        isolation.until, isolation.count = now + _TOPIC_ISOLATION_SECONDS, 1
        # It is unknown which event is at fault. The next transaction has only one event.
        if len(events) > 1 and not error.is_of_topic:
            return
        text = (
            f"the row {event.id} of {EVENTS} (topic {event.topic}, {describe_key(event.key)}) and "
            f"the later events of its {'topic' if error.is_of_topic else 'key'} wait: {error}; "
            "remove the cause, or delete the row"
        )
        backoff = Backoff(first_ms=500, max_ms=1000 * _DELAY_SECONDS_MAX)
        if (earlier_refusal := isolation.refusals.get(event.id)) is None:
            logger.error("%s", text)
        else:
            backoff = earlier_refusal.backoff
            self._retry_at = now + min(
                _PAUSE_TO_RETRY_TIME_RATIO * (now - self._chosen_at), _DELAY_SECONDS_MAX
            )
        event_without_value = Event(event.id, event.event_id, event.topic, event.key, None, [])
        refusal = _RefusedEvent(
            event_without_value,
            error.is_of_topic,
            text,
            backoff,
            now + backoff.next_delay_seconds(),
        )
        isolation.refusals[event.id] = refusal

    def _move_isolated_topic_to_back(self, topic: str, now: float) -> _IsolatedTopic:
        """End a topic's turn.

        The regular topics then have priority for as long as that turn lasted.
        """
        self._next_isolated_turn_at = now + (now - self._chosen_at)
        # Change a copy, so that `problem` on another thread never misses the topic.
        order = dict(self._isolated)
        isolation = order[topic] = order.pop(topic, _IsolatedTopic())
        self._isolated = order
        return isolation

    def _next_regular_events(self, scope: Scope) -> list[Event]:
        """Return the oldest events of one untried topic, or of all working topics."""
        if len(self._isolated) >= _ISOLATED_TOPICS_MAX:
            return []
        events = self._tables.oldest(EVENTS_MAX, [], self._isolated, scope=scope)
        if events and events[0].topic not in self._working_topics:
            return [event for event in events if event.topic == events[0].topic]
        return [event for event in events if event.topic in self._working_topics]

    def _next_isolated_events(self, scope: Scope, now: float) -> list[Event]:
        for topic, isolation in list(self._isolated.items()):
            if now >= self._retry_at and (events := self._next_retry_event(isolation, now)):
                return events
            if not isolation.refusals and now >= isolation.until:
                del self._isolated[topic]
            elif not isolation.is_blocked:
                refused_events = [refusal.event for refusal in isolation.refusals.values()]
                events = self._tables.oldest(
                    isolation.count, refused_events, [], scope=scope, only=topic
                )
                if events:
                    return events
        return []

    def _next_retry_event(self, isolation: _IsolatedTopic, now: float) -> list[Event]:
        """Return a list with one refused event whose retry is due, or an empty list."""
        for refusal in sorted(isolation.refusals.values(), key=lambda refusal: refusal.retry_at):
            if now >= refusal.retry_at:
                refused_event = refusal.event
                for event in self._tables.find([refused_event.id]):
                    if (event.event_id, event.topic, event.key) == (
                        refused_event.event_id,
                        refused_event.topic,
                        refused_event.key,
                    ):
                        return [event]
                del isolation.refusals[
                    refused_event.id
                ]  # an operator has deleted or edited the row
        return []
