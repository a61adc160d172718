"""Notices that a consumer makes no progress.

librdkafka repeats a failed join or fetch for ever, and a poll is then as empty as on an idle topic.
This module reads librdkafka's statistics to distinguish the two cases. A *stall* is one such
lasting failure, such as a failing join or an unreachable leader. The app's health check reports it.
"""

from __future__ import annotations

import math
import time
from collections.abc import Hashable
from typing import Any, Final

import msgspec

STALL_SECONDS: Final = 30.0
"""A stall is reported after this time. A shorter stall can be a rebalance or a failover."""
FROZEN_SECONDS: Final = 300.0
"""A loop or a consumer that is blocked for this long needs a restart of the process."""
STATISTICS_SECONDS: Final = 3.0
_STALL_EXPIRY_SECONDS: Final = 15.0
"""A stall has ended if it is not seen again within this time.

The time is longer than a request's time-out.
"""


class NeedsRestart(str):
    """The description of a problem inside this process, which a restart solves."""

    __slots__ = ()


class _Partition(msgspec.Struct):
    desired: bool
    broker: int
    fetch_state: str
    next_offset: int


class _Topic(msgspec.Struct):
    partitions: dict[int, _Partition]


class _Broker(msgspec.Struct):
    nodeid: int
    nodename: str
    state: str


class _Statistics(msgspec.Struct):
    """The parts of librdkafka's statistics that are used. `cgrp` describes the group."""

    brokers: dict[str, _Broker]
    topics: dict[str, _Topic]
    cgrp: dict[str, Any] = {}


class Stalls:
    """Tracks the stalls of one consumer.

    Only the consumer's thread changes this object, but any thread may call `problem`.
    """

    def __init__(self, settings: dict[str, Any]) -> None:
        """Enable statistics in a consumer's settings. The user's `stats_cb` keeps its interval."""
        self.expects_assignment = False
        self.paused: set[tuple[str, int]] = set()
        self.active_at = time.monotonic()
        """The monotonic time of the consumer's latest activity."""
        self.positions: dict[tuple[str, int], int] = {}
        """The next offset to fetch, or -1, of each assigned partition whose broker is connected."""
        self.addresses: set[str] = set()
        """The `host:port` of each broker that the consumer has learned from the cluster."""
        self._group = settings["group.id"]
        self._stalls: dict[Hashable, tuple[float, float, str]] = {}
        """For each stall, when it was first and last seen, and its description."""
        self._user_stats_callback = settings.get("stats_cb")
        user_interval_ms = int(settings.get("statistics.interval.ms", 0))
        # Divide the user's interval into reports at most `STATISTICS_SECONDS` apart.
        self._reports_per_user_callback = math.ceil(user_interval_ms / (1000 * STATISTICS_SECONDS))
        self._report_count = 0
        interval_ms = (
            user_interval_ms / self._reports_per_user_callback
            if self._reports_per_user_callback
            else 1000 * STATISTICS_SECONDS
        )
        settings.update(
            {"statistics.interval.ms": int(interval_ms), "stats_cb": self._on_statistics}
        )

    def note(self, subject: Hashable, text: str | None) -> None:
        """Note that `subject` has stalled, or that it has made progress if `text` is None.

        `text` completes the sentence "for over 30 s, …".
        """
        now = time.monotonic()
        if text is None:
            self._stalls.pop(subject, None)
        else:
            first_seen_at, last_seen_at, _ = self._stalls.get(subject, (now, now, ""))
            self._stalls[subject] = (
                first_seen_at if now - last_seen_at < _STALL_EXPIRY_SECONDS else now,
                now,
                text,
            )

    def problem(self) -> str | None:
        """Describe a stall that has lasted over `STALL_SECONDS` and continues, or return None."""
        for first_seen_at, last_seen_at, text in self._stalls.copy().values():
            if (
                last_seen_at - first_seen_at > STALL_SECONDS
                and time.monotonic() - last_seen_at < _STALL_EXPIRY_SECONDS
            ):
                return f"for over {STALL_SECONDS:g} s, {text}"
        return None

    def _on_statistics(self, text: str) -> None:
        self.active_at = time.monotonic()
        self._report_count += 1
        if (
            self._user_stats_callback
            and self._reports_per_user_callback
            and self._report_count % self._reports_per_user_callback == 0
        ):
            self._user_stats_callback(text)
        try:
            statistics = msgspec.json.decode(text, type=_Statistics)
        except msgspec.DecodeError:  # librdkafka does not escape the client id
            return
        states = statistics.cgrp.get("state"), statistics.cgrp.get("join_state")
        join_problem = (
            f"it cannot join the group {self._group!r} (coordinator: {states[0]}, member: "
            f"{states[1]}); check the cluster, and that its topics exist"
        )
        self.note(
            "join", join_problem if self.expects_assignment and states != ("up", "steady") else None
        )
        brokers = [broker for broker in statistics.brokers.values() if broker.nodeid >= 0]
        self.addresses = {broker.nodename for broker in brokers}
        connected = {broker.nodeid for broker in brokers if broker.state == "UP"}
        self.positions, leader_problem = {}, None
        for name, topic in statistics.topics.items():
            for index, partition in topic.partitions.items():
                if partition.desired and partition.broker in connected:
                    is_active = partition.fetch_state == "active"
                    self.positions[name, index] = partition.next_offset if is_active else -1
                elif partition.desired and (name, index) not in self.paused:
                    leader_problem = (
                        f"it cannot reach a leader of {name}-{index}; check the cluster"
                    )
        self.note("leaders", leader_problem)
