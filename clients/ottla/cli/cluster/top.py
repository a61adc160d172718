"""`ottla top`: shows the busiest clients, topics, partitions and keys, once or until Ctrl-C."""

from __future__ import annotations

import contextlib
import sys
import textwrap
from collections.abc import Callable
from functools import partial
from time import sleep, strftime
from typing import Annotated, Final

import typer
lazy from rich.live import Live
lazy from rich.text import Text

from ottla.cli.cluster.top_report import LOG_FIELDS, Sort, TopReport, cluster_report, topic_report
from ottla.cli.cluster.top_view import report_json, report_lines, warning_lines
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.resources.similar_topics import suggesting_topics
from ottla.cli.terminal.output import note, print_json, say, visible
from ottla.client.errors import AuthenticationError
from ottla.client.settings.target import find_target
from ottla.core.errors import OttlaError
lazy from ottla.cli.records.schema_source import TopicDecoders
lazy from ottla.cli.terminal.status_view import console

REFRESH_SECONDS: Final = 2.0
_TIMEOUT_SECONDS: Final = 5.0


def top(
    topic: Annotated[
        str | None,
        typer.Argument(metavar="[TOPIC]", help="Rank the partitions and the keys of this topic."),
    ] = None,
    sort: Annotated[
        Sort | None,
        typer.Option(
            help="Sort clients by loop (default), in, out, requests, errors, throttled, "
            "connections or new, and topics and partitions by in (default), records or size.",
            show_default=False,
        ),
    ] = None,
    rows: Annotated[
        int,
        typer.Option(
            "--rows",
            "-n",
            min=1,
            metavar="N",
            help="The most rows of each table. A refreshing screen shows only those that fit.",
        ),
    ] = 10,
    once: Annotated[
        bool, typer.Option("--once", help="Print once, as in a pipe, instead of refreshing.")
    ] = False,
    json_output: JsonOption = False,
    bootstrap: BootstrapOption = None,
) -> None:
    """Show the busiest clients, topics and partitions, or the hot keys of a topic.

    Rates cover the last 10 to 20 seconds. CONN counts open connections, and NEW/s new ones. THROT
    is the share of time for which quotas paused a client. LOOP is the client's time on the brokers'
    event loops, where 100% is all the time of one broker.

    Examples:

      ottla top

      ottla top --sort errors --rows 50 --once

      ottla top orders
    """
    if topic is not None and sort is not None and sort not in LOG_FIELDS:
        raise typer.BadParameter(
            f"partitions have no column '{sort}'; use in, records or size", param_hint="--sort"
        )
    target = find_target(bootstrap)
    with common.admin(target, _TIMEOUT_SECONDS) as admin:
        if topic is None:
            collect = partial(cluster_report, admin, sort, rows)
        else:
            decoders = TopicDecoders(admin.cluster, target, None, "")
            collect = partial(
                topic_report, admin, topic, lambda record: decoders(topic).key(record), sort, rows
            )
        with suggesting_topics(admin, [] if topic is None else [topic]):
            report = collect()
        is_terminal = sys.stdout.isatty()
        if json_output:
            print_json(report_json(report, is_of_topic=topic is not None))
        elif is_terminal and not once and console().is_interactive:
            with contextlib.suppress(KeyboardInterrupt):
                _refresh_until_interrupted(report, collect, rows)
            return
        else:
            say("\n".join(report_lines(report, rows, console().width if is_terminal else None)))
        for line in warning_lines(report):
            note(line)


def _refresh_until_interrupted(
    first_report: TopReport, collect: Callable[[], TopReport], rows: int
) -> None:
    """Redraw the report until Ctrl-C. The last screen stays in the terminal."""
    terminal = console()
    result: TopReport | OttlaError = first_report
    with Live(console=terminal, auto_refresh=False) as live:
        while True:
            lines = _screen(result, rows, terminal.width, terminal.height - 1)
            # `Text` is not read as markup, so a client id such as "[red]" stays as it is.
            live.update(Text("\n".join(lines), no_wrap=True, overflow="ellipsis"), refresh=True)
            sleep(REFRESH_SECONDS)
            try:
                result = collect()
            except AuthenticationError:
                raise
            except OttlaError as error:
                result = error


def _screen(result: TopReport | OttlaError, rows: int, width: int, height: int) -> list[str]:
    """Return the lines of a screen. An error replaces the tables, since they would be outdated."""
    title = f"{strftime('%X')}  Rates of the last 10 to 20 s. Ctrl-C ends."
    if isinstance(result, OttlaError):
        return [title, *textwrap.wrap(f"error: {visible(str(result))}", width)]
    warnings = [part for line in warning_lines(result) for part in textwrap.wrap(line, width)]
    count = min(rows, max(height, 1))
    while True:
        lines = [title, *warnings, "", *report_lines(result, count, width)]
        if len(lines) <= height or count == 1:
            return lines
        count -= 1
