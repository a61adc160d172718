"""What `ottla mirror` prints. The source chooses many of these texts, so all pass `visible`."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final, NoReturn

from ottla.cli.terminal.backup_view import counted
from ottla.cli.terminal.output import fail, flush, print_table, say, suggest, visible, write
from ottla.cli.terminal.progress import bar
from ottla.core.errors import OttlaError, ProtocolError
from ottla.core.health.problems import named
from ottla.core.text.units import bytes_text, time_text
from ottla.protocol.calls.mirror import MIRRORING, PROMOTED, Link, LinkStatus, TopicStatus, lag_text

if TYPE_CHECKING:
    from ottla.client.administration.mirror import Verification

WATCH_SECONDS: Final = 2.0
WATCHED_ROWS_MAX: Final = 10
_CLEAR_SCREEN: Final = b"\x1b[H\x1b[J"


def print_links(links: Sequence[Link]) -> None:
    print_table(
        ["link", "source", "user", "TLS", "topics", "except", "#throttle", "paused"],
        [
            [
                one.name,
                one.bootstrap,
                one.user or "-",
                "yes" if one.tls else "no",
                " ".join(one.topics),
                " ".join(one.excluded_topics) or "-",
                f"{bytes_text(one.bytes_per_second)}/s" if one.bytes_per_second else "-",
                "yes" if one.is_paused else "no",
            ]
            for one in links
        ],
    )


def print_patterns(link: Link) -> None:
    """Print the patterns of a link, unless it selects everything."""
    for kind, chosen, excluded in (
        ("Topics", link.topics, link.excluded_topics),
        ("Groups", link.groups if link.syncs_groups else ("none",), link.excluded_groups),
    ):
        if excluded or chosen != ("*",):
            exceptions = f", except {' '.join(excluded)}" if excluded else ""
            say(visible(f"{kind}: {' '.join(chosen)}{exceptions}"))


def as_json(found: Sequence[LinkStatus]) -> dict[str, Any]:
    return {
        "links": [
            {**asdict(one), "lag_records": one.lag_records, "lag_ms": one.lag_ms} for one in found
        ]
    }


def progress(status: LinkStatus) -> str:
    if not status.copies:
        return "All topics are promoted." if status.topics else "The link has no topic so far."
    if (percent := status.percent) is None:
        unknown = [one.name for one in status.copies if one.lag_records is None]
        return f"The lag of {named('topic', unknown)} is unknown."
    return f"{bar(percent / 100)}  lag: {lag_text(status.lag_records, status.lag_ms)}"


def print_statuses(found: Sequence[LinkStatus], rows_max: int | None = None) -> None:
    for index, status in enumerate(found):
        link = status.link
        if index:
            say("")
        say(visible(f"Link '{link.name}' from {link.bootstrap}"))
        print_patterns(link)
        say(visible(progress(status)))
        topics = sorted(status.topics, key=lambda one: (not one.reason, -(one.lag_records or 0)))
        columns = ["topic", "state", "#partitions", "#lag in records", "#lag in time"]
        _print_rows(columns, [_row(one, link) for one in topics], rows_max)
        for one in status.findings[:rows_max]:
            suggest(visible(f"{one.severity}: {one}"))
        _print_clients(status, rows_max)


def _row(topic: TopicStatus, link: Link) -> list[str]:
    lag = [
        "unknown" if topic.lag_records is None else f"{topic.lag_records:,}",
        "unknown" if topic.lag_ms is None else time_text(topic.lag_ms / 1000),
    ]
    if topic.state == PROMOTED:
        lag = ["-", "-"]
    state = "paused" if link.is_paused and topic.state == MIRRORING else topic.shown_state
    return [topic.name, state, str(topic.partition_count), *lag]


def _print_clients(status: LinkStatus, rows_max: int | None) -> None:
    if status.clients is None:
        say("It is unknown which clients use the source.")
    elif not status.clients:
        say("No producer or group is active on these topics at the source.")
    else:
        say("These clients still use the source:")
        rows = [
            [
                one.kind,
                one.name or "(no id)",
                " ".join(one.topics),
                ", ".join(one.members) or "-",
                "-" if one.idle_ms is None else f"{time_text(one.idle_ms / 1000)} ago",
            ]
            for one in status.clients
        ]
        _print_rows(["kind", "name", "topics", "members", "#last write"], rows, rows_max)


def _print_rows(columns: list[str], rows: list[list[str]], rows_max: int | None) -> None:
    if rows:
        print_table(columns, rows[:rows_max])
    if rows_max is not None and len(rows) > rows_max:
        say(f"… and {len(rows) - rows_max} more.")


def watch(read: Callable[[], list[LinkStatus]], json_output: bool) -> NoReturn:
    """Print the status repeatedly, as one line for each reading in JSON.

    Only a failure of the first reading, or a refusal, ends the command.
    """
    is_screen = sys.stdout.isatty() and not json_output
    found: list[LinkStatus] | OttlaError = read()
    while True:
        if is_screen:
            write(_CLEAR_SCREEN)
            flush()
        if isinstance(found, OttlaError):
            fail(visible(str(found)))
        elif json_output:
            say(json.dumps(as_json(found)))
        else:
            print_statuses(found, WATCHED_ROWS_MAX if is_screen else None)
        time.sleep(WATCH_SECONDS)
        try:
            found = read()
        except ProtocolError:
            raise
        except OttlaError as error:
            found = error


def print_verification(found: Verification) -> None:
    for sentence in found.differences:
        suggest(visible(f"differs: {sentence}"))
    for sentence in found.notes:
        suggest(visible(f"note: {sentence}"))
    if found.compacted_records:
        removed = counted(found.compacted_records, "record")
        say(f"note: only one side still has {removed} of compacted topics")
    say(
        f"Equal on both sides: {counted(found.equal_records, 'record')} and "
        f"{counted(found.equal_group_offsets, 'group offset')}, in "
        f"{counted(found.partition_count, 'partition')} of {counted(found.topic_count, 'topic')}."
        + (" Nothing differs." if found.is_equal else "")
    )
