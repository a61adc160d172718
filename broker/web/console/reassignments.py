"""The console's page of the running reassignments (*moves*), with their progress and rate."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from broker.http.site.messages import DescribeHealth, ListMoves, MoveRow
from broker.web.clients import LocalBrokerFirstCluster, NodeAdmin
from broker.web.console.page import PageRequest, TemplateView
from broker.web.user_request import UserRequest
from ottla.core.errors import OttlaError
from ottla.core.reassignment.progress import Copying, Pace, Sizes, copied

TRACKED_MOVES_MAX: Final = 1_000
"""The most moves whose rate is measured. The least recently viewed move is forgotten."""
DELAYS_SHOWN_MAX: Final = 20
STATUS_TIMEOUT_MS: Final = 2_000
"""How long the page waits for the active controller, which may have just failed."""


@dataclass(frozen=True, slots=True)
class MoveProgress:
    """The progress of a move. A figure is None if it is not known."""

    move: MoveRow
    copied_bytes: int | None = None
    total_bytes: int | None = None
    bytes_per_second: float | None = None
    seconds_left: float | None = None
    unknown_reason: str | None = None
    """Why `copied_bytes` is not known."""


class MoveTracker:
    """Measures the rates of moves between views of the page. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._paces: dict[Copying, Pace] = {}

    def observe(
        self, move: MoveRow, sizes: Sizes, broker_states: Mapping[int, str], now_ms: int
    ) -> MoveProgress:
        """Record the sizes that the brokers have reported, and return the move's progress."""
        copying = Copying(move.topic, move.index, move.adding, move.original)
        reporting = {broker_id for broker_id in sizes if copying.key in sizes[broker_id]}
        has_source = not reporting.isdisjoint(move.original)
        needed = move.adding if has_source else move.original + move.adding
        missing = [broker_id for broker_id in needed if broker_id not in reporting]
        copied_bytes, total_bytes = copied(sizes, copying)
        with self._lock:
            pace = self._paces.pop(copying, Pace())
            if missing:
                reason = " ".join(_absence_text(b, broker_states.get(b)) for b in missing)
                known_bytes = total_bytes if has_source else None
                return MoveProgress(move, total_bytes=known_bytes, unknown_reason=reason)
            self._paces[copying] = pace
            if len(self._paces) > TRACKED_MOVES_MAX:
                del self._paces[next(iter(self._paces))]
            pace.note(copied_bytes, now_ms)
            seconds_left = pace.seconds_left(total_bytes - copied_bytes)
            return MoveProgress(
                move, copied_bytes, total_bytes, pace.bytes_per_second, seconds_left
            )


_MOVE_TRACKER: Final = MoveTracker()


def _absence_text(broker_id: int, state: str | None) -> str:
    if state in ("up", "stopping"):
        return f"Broker {broker_id} has not reported its replica."
    return f"Broker {broker_id} does not respond."


def show(request: PageRequest) -> TemplateView:
    user = request.user
    moves = user.node.call(ListMoves())
    page = request.paginate(sorted(moves, key=lambda move: (move.topic, move.index)))
    health = user.node.call(DescribeHealth())
    states = {broker.broker_id: broker.state for broker in health.brokers}
    sizes = user.log_offsets_and_sizes_of((move.topic, move.index) for move in page.rows).sizes
    now_ms = round(time.monotonic() * 1000)
    rows = [_MOVE_TRACKER.observe(move, sizes, states, now_ms) for move in page.rows]
    delays = [] if health.controller_id is None else _delays(user)
    return TemplateView("reassignments.html", {"page": page, "rows": rows, "delays": delays})


def _delays(user: UserRequest) -> list[str]:
    """Return the controller's reasons why running or planned moves wait or are blocked."""
    options = replace(
        user.options, timeout_ms=STATUS_TIMEOUT_MS, request_timeout_ms=STATUS_TIMEOUT_MS
    )
    try:
        with NodeAdmin(LocalBrokerFirstCluster(options)) as admin:
            if not admin.has_goals():
                return []
            status = admin.move_status()
    except OttlaError as error:
        return [f"It is unknown whether moves are blocked: {error}"]
    progresses = [status.moves, *(goal.progress for goal in status.goals if goal.progress)]
    lines = [f"Blocked: {obstacle}." for progress in progresses for obstacle in progress.obstacles]
    lines += [f"Waiting: {reason}." for progress in progresses for reason in progress.waiting]
    lines = [*dict.fromkeys(lines)]
    if len(lines) > DELAYS_SHOWN_MAX:
        lines[DELAYS_SHOWN_MAX:] = ["'ottla reassign status' shows more reasons."]
    return lines
