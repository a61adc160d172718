"""Finds responses that contradict what was acknowledged before their request began. Pure.

One case is excused, as the manual lists it: a lone survivor serves what it has, if the ports of
all other brokers refuse connections.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import assert_never

from tests.chaos.checker import Highest, Kind, Violation
from tests.chaos.history import Place
from tests.chaos.responses.history import NEVER, Api, OffsetCommit, ProbeHistory, Response

REFUSAL_SECONDS = 1.5
"""A port counts as closed for so long before and after the prober was refused there."""


@dataclass
class ResponseCounts:
    """How many responses were checked, by API, and how many contradictions were excused."""

    checked: dict[str, int] = field(default_factory=dict)
    excused: int = 0

    def __str__(self) -> str:
        by_api = ", ".join(f"{count:,} of {api}" for api, count in self.checked.items())
        total = sum(self.checked.values())
        return f"{total:,} responses checked: {by_api}; {self.excused} of a lone survivor excused"


def check_responses(history: ProbeHistory) -> tuple[ResponseCounts, list[Violation]]:
    checked = Counter(response.api for response in history.responses)
    counts = ResponseCounts({api.value: checked[api] for api in Api})
    acknowledged = _Acknowledged(history)
    violations = []
    for response in sorted(history.responses, key=lambda response: response.ended_at):
        if (found := acknowledged.contradiction(response)) is None:
            continue
        if _is_lone_survivor(history, response):
            counts.excused += 1
            continue
        kind, claim = found
        detail = f"broker {response.broker_id} {claim}"
        violations.append(Violation(kind, response.place, detail, response.began_at))
    return counts, violations


class _Acknowledged:
    """What was acknowledged, by time."""

    def __init__(self, history: ProbeHistory) -> None:
        self._topics = history.topics
        self._end_offsets: dict[Place, Highest] = defaultdict(Highest)
        for append in sorted(history.appends, key=lambda append: append.acknowledged_at):
            self._end_offsets[append.place].note(append.acknowledged_at, append.end_offset)
        self._commits = {commit.offset: commit for commit in history.commits}
        self._by_beginning = sorted(history.commits, key=lambda commit: commit.began_at)
        self._newest: dict[str, Highest] = defaultdict(Highest)
        """For each group, the position in `_by_beginning` of its newest acknowledged commit."""
        for position, commit in sorted(
            enumerate(self._by_beginning), key=lambda pair: pair[1].acknowledged_at
        ):
            self._newest[commit.group].note(commit.acknowledged_at, position)

    def contradiction(self, response: Response) -> tuple[Kind, str] | None:
        name, value = response.place[0], response.value
        match response.api:
            case Api.LIST_OFFSETS:
                end = self._end_offsets[response.place].before(response.began_at)
                if value < end:
                    return Kind.STALE_END, f"reports the end {value}; {end} was acknowledged"
            case Api.FETCH:
                end = self._end_offsets[response.place].before(response.began_at)
                if response.is_missing and value <= end:
                    return Kind.OUT_OF_RANGE, f"rejects offset {value}; {end} was acknowledged"
            case Api.OFFSET_FETCH:
                if (newer := self._newer_commit(response)) is not None:
                    shown = "no offset" if response.is_missing else f"offset {value}"
                    return Kind.STALE_COMMIT, f"reports {shown}; {newer.offset} was committed"
            case Api.METADATA:
                lifetime = self._topics.get(name)
                if (
                    response.is_missing
                    and lifetime is not None
                    and lifetime.created_at < response.began_at
                    and response.ended_at < lifetime.deletion_began_at
                ):
                    age = response.began_at - lifetime.created_at
                    return Kind.UNKNOWN_TOPIC, f"does not know it {age:.3f} s after its creation"
            case _:
                assert_never(response.api)
        return None

    def _newer_commit(self, response: Response) -> OffsetCommit | None:
        """A commit that had certainly replaced the reported one before the request began.

        Commits that overlap in time may take effect in either order.
        """
        position = self._newest[response.place[0]].before(response.began_at)
        if position < 0:
            return None
        newest = self._by_beginning[position]
        reported = None if response.is_missing else self._commits.get(response.value)
        reported_at = -NEVER if reported is None else reported.acknowledged_at
        return newest if reported_at < newest.began_at else None


def _is_lone_survivor(history: ProbeHistory, response: Response) -> bool:
    closed = {
        broker_id
        for broker_id, at in history.refusals
        if abs(at - response.ended_at) <= REFUSAL_SECONDS
    }
    return closed >= set(history.broker_ids) - {response.broker_id}
