"""Tells the controllers' Raft leader which brokers are searching for the active controller.

A broker that cannot reach the active controller, which is the Raft leader, asks the other
controllers where it is. Each follower adds the ids of those brokers, its *report*, to its
AppendEntries responses. The leader can then transfer its leadership to a follower that more brokers
reach (active/succession.py).
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from controller.quorum.messages import AppendEntriesResponse, Message

REPORT_AGE_MS_MAX: Final = 500
"""A report expires after this time, for example if the reporter's event loop or network link has
stopped.
"""


class SearchingBrokerReports:
    """Adds reports to the messages of one voter, and collects the reports that it receives.

    Any thread may call each method.
    """

    def __init__(self) -> None:
        self._own_report: tuple[frozenset[int], int] = (frozenset(), 0)
        self._follower_reports: dict[int, tuple[frozenset[int], int]] = {}

    def report(self, broker_ids: frozenset[int], now_ms: int) -> None:
        self._own_report = (broker_ids, now_ms)

    def attach_report(self, message: Message, now_ms: int) -> Message:
        """Return the message as it is sent. A response to the leader carries the report."""
        broker_ids, reported_ms = self._own_report
        is_current = now_ms - reported_ms < REPORT_AGE_MS_MAX
        if broker_ids and is_current and isinstance(message, AppendEntriesResponse):
            return replace(message, searching_broker_ids=broker_ids)
        return message

    def on_received(self, peer_id: int, message: Message, now_ms: int) -> None:
        if isinstance(message, AppendEntriesResponse) and message.searching_broker_ids:
            self._follower_reports[peer_id] = (message.searching_broker_ids, now_ms)
        else:
            self._follower_reports.pop(peer_id, None)

    def follower_reports(self, now_ms: int) -> dict[int, frozenset[int]]:
        return {
            peer_id: broker_ids
            for peer_id, (broker_ids, received_ms) in self._follower_reports.copy().items()
            if now_ms - received_ms < REPORT_AGE_MS_MAX
        }
