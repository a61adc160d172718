"""Counts the dead letters that wait for a retry, for the console's overview page.

A *dead letter*, or *letter*, is a copy of a record that a consumer could not process, stored in a
dead letter topic. Letters are counted by reading them, because transaction markers and aborted
records have offsets too.

The overview refreshes itself. Each request therefore counts only for a short time, and the next
request continues with the topics whose counts are oldest. Reads show as traffic in the overview's
plots, so a letter is read again only after a retry, a deletion, or `COUNT_LIFETIME_SECONDS`.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from broker.http.site.messages import TopicRow
from broker.http.site.problems import EXPECTED_ERRORS
from broker.web.console.dead_letters import COUNTED_LETTERS_MAX
from broker.web.records.reading import UserTopicReader
from broker.web.user_request import UserRequest
from ottla.core.security.acls import Operation, ResourceType
from ottla.dead_letters.headers import retry_group, source_topic
from ottla.dead_letters.progress import Progress
from ottla.dead_letters.reader import read_progress
from ottla.tools.search import Scan

COUNTING_TIME_LIMIT_SECONDS: Final = 0.15
"""A request stops counting further topics after this time."""
FIRST_LETTER_SEARCH_SECONDS: Final = 1.0
"""How long the partitions of one topic are searched for a first letter."""
RECOUNT_INTERVAL_SECONDS: Final = 30.0
"""A topic in which no letter was found is read again after this time, or when it changes."""
COUNT_LIFETIME_SECONDS: Final = 3_600.0
"""Counted letters are read again after this time, because compaction changes no offsets."""
CACHED_USERS_MAX: Final = 64

_Parts = Sequence[tuple[int, range]]
"""Ranges of offsets that are not retried, each with the index of its partition."""


@dataclass(frozen=True, slots=True)
class _Coverage:
    """The offsets that a count is about. `has_more` is true if only some of them were read."""

    parts: _Parts
    expires_at: float
    has_more: bool = False

    def added_in(self, parts: _Parts) -> _Parts | None:
        """Return the offsets of `parts` that are new. Returns None if `parts` lacks known ones."""
        stops = {(index, part.start): part.stop for index, part in self.parts}
        added = []
        for index, part in parts:
            start = stops.pop((index, part.start), part.start)
            if start > part.stop:
                return None
            if start < part.stop:
                added.append((index, range(start, part.stop)))
        return None if stops else added


@dataclass(frozen=True, slots=True)
class DeadLetterCount:
    topic: str
    letters: int = 0
    has_more: bool = True
    """Whether a part of the topic was not read."""
    sees_retries: bool = True
    """Whether the user may see which letters are already retried."""
    offsets: int | None = None
    """The number of offsets in the topic when it was counted."""
    counted_at: float = -math.inf
    coverage: _Coverage | None = None


class DeadLetterCounter:
    """Keeps the counts of waiting letters. Any thread may use it.

    Each user has separate counts, since the counts depend on the user's rights.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_user: dict[Hashable, dict[str, DeadLetterCount]] = {}

    def count(
        self, user: UserRequest, topics: Sequence[TopicRow], *, can_read: bool
    ) -> list[DeadLetterCount]:
        """Return the counts of the dead letter topics that the user may read and that are not
        empty.

        If `can_read` is false, nothing is read and the earlier counts are returned. The caller uses
        this so that the page does not wait for an unresponsive broker.
        """
        rows = {topic.name: topic for topic in topics if source_topic(topic.name)}
        if not rows:
            return []
        key = user.principal, user.groups
        earlier_counts = self._by_user.get(key, {})
        names = user.permitted(Operation.READ, ResourceType.TOPIC, [*rows])
        counts = {name: earlier_counts.get(name) or DeadLetterCount(name) for name in names}
        if can_read:
            _update_counts(counts, user, [rows[name] for name in names if not rows[name].offline])
        with self._lock:
            self._by_user.pop(key, None)
            self._by_user[key] = counts
            if len(self._by_user) > CACHED_USERS_MAX:
                del self._by_user[next(iter(self._by_user))]
        return [
            replace(count, has_more=True) if rows[name].offline else count
            for name, count in counts.items()
            if count.offsets != 0 or rows[name].offline
        ]


def _update_counts(
    counts: dict[str, DeadLetterCount], user: UserRequest, topics: list[TopicRow]
) -> None:
    """Recount the topics that are due, oldest count first, until the request's time is used up."""
    offset_counts = user.logs(
        {topic.name: range(topic.partitions) for topic in topics}, details=False
    ).records
    began_at = time.monotonic()
    topics_to_count = []
    for name, offsets in offset_counts.items():
        earlier_count = counts[name]
        if not offsets:
            counts[name] = DeadLetterCount(name, offsets=0)
        elif offsets != earlier_count.offsets and not earlier_count.letters:
            counts[name] = DeadLetterCount(name)
            topics_to_count.append(name)
        elif (
            earlier_count.letters
            or (earlier_count.has_more and earlier_count.coverage)
            or began_at > earlier_count.counted_at + RECOUNT_INTERVAL_SECONDS
        ):
            topics_to_count.append(name)
    for name in sorted(topics_to_count, key=lambda name: counts[name].counted_at):
        try:
            count = _recount(user, counts[name])
        except EXPECTED_ERRORS:
            count = DeadLetterCount(name)
        counts[name] = replace(count, offsets=offset_counts[name], counted_at=time.monotonic())
        if time.monotonic() > began_at + COUNTING_TIME_LIMIT_SECONDS:
            break


def _recount(user: UserRequest, earlier: DeadLetterCount) -> DeadLetterCount:
    """Count the waiting letters of a topic. Those that `earlier` has counted are not read again."""
    topic, now = earlier.topic, time.monotonic()
    sees_retries = user.may_describe(ResourceType.GROUP, retry_group(topic))
    reader = UserTopicReader(user, topic)
    retried = read_progress(user.cluster, topic) if sees_retries else {}
    ranges = reader.ranges(range(len(reader.partitions)))
    unread: _Parts = [
        (index, part)
        for index, offsets in ranges.items()
        for part in _unretried_ranges(offsets, retried.get((topic, index), Progress()))
    ]
    known, letters = earlier.coverage, 0
    if known and now < known.expires_at and (added := known.added_in(unread)) is not None:
        coverage, letters, unread = replace(known, parts=unread), earlier.letters, added
    else:
        coverage = _Coverage(unread, expires_at=now + COUNT_LIFETIME_SECONDS)
    letters, has_more = _count_letters(reader, unread, letters)
    if has_more:
        coverage = replace(coverage, has_more=True)
        if letters < COUNTED_LETTERS_MAX:  # the time was too short
            expires_at = min(coverage.expires_at, now + RECOUNT_INTERVAL_SECONDS)
            coverage = replace(coverage, expires_at=expires_at)
    has_more = coverage.has_more or bool(reader.held_back)
    return DeadLetterCount(topic, letters, has_more, sees_retries, coverage=coverage)


def _count_letters(reader: UserTopicReader, parts: _Parts, letters: int) -> tuple[int, bool]:
    """Return `letters` plus the number of letters in `parts`, and whether there may be more."""
    began_at = time.monotonic()
    for index, part in parts:
        seconds_max = COUNTING_TIME_LIMIT_SECONDS if letters else FIRST_LETTER_SEARCH_SECONDS
        if letters >= COUNTED_LETTERS_MAX or time.monotonic() > began_at + seconds_max:
            return letters, True
        scan = Scan(reader, {index: part})
        letters += len(scan.step(COUNTED_LETTERS_MAX - letters))
        if not scan.is_done:
            return letters, True
    return letters, False


def _unretried_ranges(offsets: range, progress: Progress) -> Iterator[range]:
    """Yield the parts of `offsets` that are not retried.

    Everything below `progress.offset` and in the ranges `progress.ahead` is retried.
    """
    start = max(offsets.start, progress.offset)
    for done in (*progress.ahead, range(offsets.stop, offsets.stop)):
        if part := range(start, min(done.start, offsets.stop)):
            yield part
        start = max(start, done.stop)
