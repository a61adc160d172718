"""Applies a plan: set the throttle, start the moves, show the progress, remove the throttle.

The command can be stopped at any time and run again. The cluster continues the moves meanwhile, and
the next run recognises those that are done.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from ottla.cli.cluster_layout import latest_sizes
from ottla.cli.move_throttle import MoveThrottle
from ottla.cli.output import say
from ottla.cli.progress import LINE_EVERY_SECONDS as LINE_EVERY_SECONDS
from ottla.cli.progress import ProgressLine, bar
from ottla.core.errors import ProtocolError
from ottla.core.reassignment.progress import Copying, Measure, Pace
from ottla.core.units import bytes_text, time_text

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.core.reassignment.plan_file import Targets

POLL_SECONDS: Final = 0.5
LAST_LOOKS_MAX: Final = 10
"""How often sizes are requested after all moves have ended, if a broker does not report its own."""


def carry_out(admin: Admin, targets: Targets, rate: int | None) -> int:
    """Move partitions to their targets and wait for the end. Return the number of copied bytes. The
    progress goes to standard error."""
    before = _replicas(admin, targets)
    moving = {key: target for key, target in targets.items() if before[key] != target}
    ongoing = {(one.topic, one.index): one for one in admin.list_reassignments()}
    copying = []
    for (topic, index), target in moving.items():
        one = ongoing.get((topic, index))
        original = before[topic, index]
        if one is not None:
            original = tuple(b for b in one.replicas if b not in one.adding)
        adding = tuple(b for b in target if b not in original)
        copying.append(Copying(topic, index, adding, original))
    throttle = MoveThrottle(admin, targets)
    if rate is not None:
        throttle.begin(copying, rate)
    wanted = {key: target for key, target in moving.items() if not _is_begun(ongoing, key, target)}
    if wanted:
        try:
            admin.alter_reassignments(wanted)
        except ProtocolError:
            throttle.end()
            raise
    done = _watch(admin, copying)
    throttle.end()
    return done


def _is_begun(
    ongoing: Mapping[tuple[str, int], object], key: tuple[str, int], target: object
) -> bool:
    return getattr(ongoing.get(key), "target", None) == target


def _replicas(admin: Admin, targets: Targets) -> dict[tuple[str, int], tuple[int, ...]]:
    """The current replicas of each partition. ProtocolError: a topic does not exist."""
    topics = admin.describe_topics(sorted({topic for topic, _ in targets}))
    found = {(t.name, p.index): p.replicas for t in topics for p in t.partitions}
    return {key: found.get(key, ()) for key in targets}


# ---- progress


def _watch(admin: Admin, copying: list[Copying]) -> int:
    """Show the progress until all moves have ended. Return the number of copied bytes."""
    measures = [Measure(one) for one in copying]
    keys = {one.key for one in copying}
    pace = Pace()
    sizes: dict[int, dict[tuple[str, int], int]] = {}
    looks_left = LAST_LOOKS_MAX
    with _progress_line() as show:
        while True:
            open_keys = keys & {(one.topic, one.index) for one in admin.list_reassignments()}
            live = [b.broker_id for b in admin.describe_cluster().brokers if not b.fenced]
            responded = latest_sizes(admin, live, sizes)
            for measure in measures:
                measure.note(sizes, responded, is_open=measure.copying.key in open_keys)
            there = sum(measure.there for measure in measures)
            whole = sum(measure.whole for measure in measures)
            pace.note(there, int(time.monotonic() * 1_000))
            show(_line(there, whole, len(keys) - len(open_keys), len(keys), pace))
            if not open_keys:
                looks_left -= 1
                if looks_left == 0 or all(measure.is_measured for measure in measures):
                    return there
            time.sleep(POLL_SECONDS)


def _line(there: int, whole: int, ended: int, count: int, pace: Pace) -> str:
    share = 1.0 if whole == 0 and ended == count else there / whole if whole else 0.0
    rate = pace.bytes_per_second
    left = pace.seconds_left(whole - there)
    speed = "" if not rate else f"  {bytes_text(rate)}/s"
    rest = "" if ended == count else f"  {time_text(left)} left"
    return (
        f"{bar(share)}  {bytes_text(there)} of "
        f"{bytes_text(whole)}{speed}{rest}  {ended} of {count} partitions done"
    )


@contextlib.contextmanager
def _progress_line() -> Iterator[ProgressLine]:
    show = ProgressLine()
    try:
        yield show
    except KeyboardInterrupt:
        show.end()
        say("The cluster continues by itself; run the same command again to see the progress.")
        raise
    else:
        show.end()
