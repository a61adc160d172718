"""Carries the ids of searching brokers from followers to the leader (active/succession.py)."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from controller.quorum.messages import AppendEntriesResponse, Message

REPORT_MS_MAX: Final = 500
"""A report expires after this time, for example if the reporter's event loop or network link has
stopped.
"""


class SearchReports:
    """Adds reports to the messages of one voter, and collects the reports that it receives.

    Any thread may call each method.
    """

    def __init__(self) -> None:
        self._own: tuple[frozenset[int], int] = (frozenset(), 0)
        self._others: dict[int, tuple[frozenset[int], int]] = {}

    def report(self, broker_ids: frozenset[int], now_ms: int) -> None:
        self._own = (broker_ids, now_ms)

    def attached(self, message: Message, now_ms: int) -> Message:
        """Return the message as it is sent. A response to the leader carries the report."""
        broker_ids, reported_ms = self._own
        is_current = now_ms - reported_ms < REPORT_MS_MAX
        if broker_ids and is_current and isinstance(message, AppendEntriesResponse):
            return replace(message, searching_broker_ids=broker_ids)
        return message

    def on_received(self, peer_id: int, message: Message, now_ms: int) -> None:
        if isinstance(message, AppendEntriesResponse) and message.searching_broker_ids:
            self._others[peer_id] = (message.searching_broker_ids, now_ms)
        else:
            self._others.pop(peer_id, None)

    def of_others(self, now_ms: int) -> dict[int, frozenset[int]]:
        return {
            peer_id: broker_ids
            for peer_id, (broker_ids, received_ms) in self._others.copy().items()
            if now_ms - received_ms < REPORT_MS_MAX
        }
