"""Prints the output of `ottla mirror`.

A *promoted* topic accepts writes, and is not copied any more. Many of the printed texts come from
the source and are not trusted, so they pass through `visible`, which escapes control characters.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any, Final, NoReturn

from ottla.cli.terminal.backup_view import counted
from ottla.cli.terminal.output import fail, flush, print_table, say, suggest, visible, write
from ottla.cli.terminal.progress import bar
from ottla.core.errors import OttlaError, ProtocolError
from ottla.core.health.problems import named
from ottla.core.text.units import exact_bytes_text, time_text
from ottla.protocol.calls.mirror import MIRRORING, PROMOTED, Link, LinkStatus, TopicStatus, lag_text
lazy from ottla.client.administration.mirror import Verification

WATCH_SECONDS: Final = 2.0
WATCHED_ROWS_MAX: Final = 10
_CLEAR_SCREEN: Final = b"\x1b[H\x1b[J"


def print_links(links: Sequence[Link]) -> None:
    print_table(
        ["link", "source", "user", "TLS", "topics", "except", "#throttle", "paused"],
        [
            [
                link.name,
                link.bootstrap,
                link.user or "-",
                "yes" if link.tls else "no",
                " ".join(link.topics),
                " ".join(link.excluded_topics) or "-",
                f"{exact_bytes_text(link.bytes_per_second)}/s" if link.bytes_per_second else "-",
                "yes" if link.is_paused else "no",
            ]
            for link in links
        ],
    )


def print_patterns(link: Link) -> None:
    """Print the patterns of a link, unless it selects everything."""
    for kind, included, excluded in (
        ("Topics", link.topics, link.excluded_topics),
        ("Groups", link.groups if link.syncs_groups else ("none",), link.excluded_groups),
    ):
        if excluded or included != ("*",):
            exceptions = f", except {' '.join(excluded)}" if excluded else ""
            say(visible(f"{kind}: {' '.join(included)}{exceptions}"))


def as_json(found: Sequence[LinkStatus]) -> dict[str, Any]:
    return {
        "links": [
            {**asdict(status), "lag_records": status.lag_records, "lag_ms": status.lag_ms}
            for status in found
        ]
    }


def progress(status: LinkStatus) -> str:
    """Return one line with a link's progress bar and lag."""
    # `copies` are the link's topics that are not promoted.
    if not status.copies:
        return "All topics are promoted." if status.topics else "The link has no topic so far."
    if (percent := status.percent) is None:
        unknown_topics = [topic.name for topic in status.copies if topic.lag_records is None]
        return f"The lag of {named('topic', unknown_topics)} is unknown."
    return f"{bar(percent / 100)}  lag: {lag_text(status.lag_records, status.lag_ms)}"


def print_statuses(found: Sequence[LinkStatus], rows_max: int | None = None) -> None:
    for index, status in enumerate(found):
        link = status.link
        if index:
            say("")
        say(visible(f"Link '{link.name}' from {link.bootstrap}"))
        print_patterns(link)
        say(visible(progress(status)))
        topics = sorted(
            status.topics, key=lambda topic: (not topic.reason, -(topic.lag_records or 0))
        )
        columns = ["topic", "state", "#partitions", "#lag in records", "#lag in time"]
        _print_rows(columns, [_topic_row(topic, link) for topic in topics], rows_max)
        for finding in status.findings[:rows_max]:
            suggest(visible(f"{finding.severity}: {finding}"))
        _print_clients(status, rows_max)


def _topic_row(topic: TopicStatus, link: Link) -> list[str]:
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
                client.kind,
                client.name or "(no id)",
                " ".join(client.topics),
                ", ".join(client.members) or "-",
                "-" if client.idle_ms is None else f"{time_text(client.idle_ms / 1000)} ago",
            ]
            for client in status.clients
        ]
        _print_rows(["kind", "name", "topics", "members", "#last write"], rows, rows_max)


def _print_rows(columns: list[str], rows: list[list[str]], rows_max: int | None) -> None:
    if rows:
        print_table(columns, rows[:rows_max])
    if rows_max is not None and len(rows) > rows_max:
        say(f"… and {len(rows) - rows_max} more.")


def watch(read: Callable[[], list[LinkStatus]], json_output: bool) -> NoReturn:
    """Read and print the status repeatedly, until Ctrl-C. With `json_output`, print one line each
    time.

    An error in the first read ends the command, and so does a ProtocolError at any time. Other
    errors, such as a lost connection, are printed, and the command keeps trying.
    """
    is_screen = sys.stdout.isatty() and not json_output
    result: list[LinkStatus] | OttlaError = read()
    while True:
        if is_screen:
            write(_CLEAR_SCREEN)
            flush()
        if isinstance(result, OttlaError):
            fail(visible(str(result)))
        elif json_output:
            say(json.dumps(as_json(result)))
        else:
            print_statuses(result, WATCHED_ROWS_MAX if is_screen else None)
        time.sleep(WATCH_SECONDS)
        try:
            result = read()
        except ProtocolError:
            raise
        except OttlaError as error:
            result = error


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
