"""Renders the output of `ottla status`, `ottla doctor` and `ottla up`, mostly with the Rich
library.

A *finding* is a problem that `ottla doctor` has detected. Its *remedy* consists of *steps*, which
may contain commands to run.

`visible` escapes control characters. `with_cluster` adds the options that select the user's cluster
to each command that a text quotes.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

lazy from rich import box, markup
lazy from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
lazy from rich.table import Table
lazy from rich.text import Text

from ottla.cli.terminal.next_steps import step_environment, step_with_cluster_options, with_cluster
from ottla.cli.terminal.output import say, visible
from ottla.core.health.definitions import lagging_replicas
from ottla.core.health.problems import named
from ottla.core.health.steps import remedy_text, steps_as_json
lazy from ottla.tools.local.doctor import ClusterFacts, Finding
lazy from ottla.tools.local.health import ClusterStatus

_TOPICS_SHOWN = 20
_LEADERS_SHOWN = 12
_PARTITIONS_SHOWN = 20
_WIDTH_MAX = 10_000


def status_view(
    seen: ClusterStatus,
    rates: Mapping[str, float],
    problem: str | None = None,
    hint: str | None = None,
    *,
    with_partitions: bool = False,
) -> RenderableType:
    """Return the tables of a cluster's brokers and topics.

    `rates` has the records per second of each topic. `problem` and `hint` are lines to add below.
    """
    lines: list[RenderableType] = [
        Text(visible(f"cluster {seen.cluster_id} at {seen.bootstrap}")),
        _brokers_table(seen),
    ]
    if seen.controller_id is None:
        advice = with_cluster("No controller is active. 'ottla doctor' says what to do.")
        lines.append(Text(advice, style="red"))
        lines.append(Text("Leaders and in-sync replicas may be outdated, and offsets missing."))
    elif all(row.broker_id != seen.controller_id for row in seen.brokers):
        lines.append(Text(f"Node {seen.controller_id} is the active controller."))
    if seen.topics:
        lines.append(_topics_table(seen, rates))
    if with_partitions:
        lines += _partitions_view(seen)
    if problem:
        lines.append(Text(visible(with_cluster(problem)), style="red"))
    if hint:
        lines.append(Text(hint, style="dim"))
    return Group(*lines)


class _AdaptiveTable:
    """A table that leaves out columns, the least important first, until it fits the terminal.

    A name or an address that is still too long continues on the next line. Nothing is cut off, so
    that an address can be copied from every terminal.
    """

    def __init__(self, columns: Sequence[_Column], rows: Sequence[Sequence[str]]) -> None:
        self._columns = columns
        self._rows = rows

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        wide = options.update(max_width=_WIDTH_MAX)
        table = self._table(0)
        for level in range(1, 1 + max(column.drop_order for column in self._columns)):
            if console.measure(table, options=wide).maximum <= options.max_width:
                break
            table = self._table(level)
        yield table

    def _table(self, level: int) -> Table:
        """Return the table without the columns whose `drop_order` is from 1 to `level`."""
        shown_indexes = [
            index
            for index, column in enumerate(self._columns)
            if not 0 < column.drop_order <= level
        ]
        table = Table(box=box.SIMPLE_HEAD, pad_edge=False, padding=(0, 1, 0, 0))
        for column in (self._columns[index] for index in shown_indexes):
            table.add_column(
                column.name,
                justify="right" if column.right else "left",
                no_wrap=not column.can_wrap,
                overflow="fold",
            )
        for row in self._rows:
            table.add_row(*(row[index] for index in shown_indexes if index < len(row)))
        return table


class _Column(NamedTuple):
    name: str
    right: bool = False
    can_wrap: bool = False
    drop_order: int = 0
    """The order in which columns are left out of a narrow table. A column with 0 always stays."""


def _brokers_table(status: ClusterStatus) -> _AdaptiveTable:
    columns = (
        _Column("id", right=True),
        _Column("broker", can_wrap=True),
        _Column("metrics", drop_order=1),
        _Column("state"),
        _Column("leads", right=True, drop_order=3),
        _Column("replicas", right=True, drop_order=2),
        _Column("behind", right=True, drop_order=4),
    )
    rows = []
    for row in status.brokers:
        colour = "green" if row.state == "up" else "red"
        rows.append(
            (
                str(row.broker_id),
                escape(row.address),
                escape(row.http or ""),
                f"[{colour}]{row.state}[/{colour}]"
                + (", controller" if row.controller else "")
                + (", demoted" if row.demoted else ""),
                str(row.leads),
                str(row.replicas),
                f"[red]{row.out_of_sync}[/red]" if row.out_of_sync else "0",
            )
        )
    return _AdaptiveTable(columns, rows)


def _topics_table(status: ClusterStatus, rates: Mapping[str, float]) -> _AdaptiveTable:
    columns = (
        _Column("topic", can_wrap=True),
        _Column("partitions", right=True, drop_order=2),
        _Column("leaders", drop_order=1),
        _Column("in sync", right=True, drop_order=3),
        # The title is not "records", because this counts offsets. Transaction markers and records
        # that compaction has removed have offsets too.
        _Column("offsets", right=True),
        *([_Column("records/s", right=True)] if rates else []),
    )
    rows: list[Sequence[str]] = []
    for topic in status.topics[:_TOPICS_SHOWN]:
        replicas = sum(len(partition.replicas) for partition in topic.partitions)
        in_sync = sum(len(partition.isr) for partition in topic.partitions)
        in_sync_text = f"{in_sync}/{replicas}"
        if any(partition.under_replicated for partition in topic.partitions):
            in_sync_text = f"[red]{in_sync_text}[/red]"
        elif in_sync < replicas:
            in_sync_text += ", moving"
        leaders = [partition.leader_id for partition in topic.partitions]
        leaders_text = " ".join(
            "[red]none[/red]" if leader_id is None else str(leader_id)
            for leader_id in leaders[:_LEADERS_SHOWN]
        )
        rate = rates.get(topic.name)
        shown_rate: list[str] = []
        if rates:
            shown_rate.append("" if rate is None else f"{rate:,.0f}")
        rows.append(
            (
                escape(topic.name),
                str(len(topic.partitions)),
                leaders_text + (" …" if len(leaders) > _LEADERS_SHOWN else ""),
                in_sync_text,
                f"{status.records.get(topic.name, 0):,}",
                *shown_rate,
            )
        )
    if len(status.topics) > _TOPICS_SHOWN:
        rows.append((f"… and {len(status.topics) - _TOPICS_SHOWN} more ('ottla topic list')",))
    return _AdaptiveTable(columns, rows)


def _partitions_view(status: ClusterStatus) -> list[RenderableType]:
    """Return the table of all partitions, or of the unhealthy ones if there are too many."""
    listed = [(topic.name, partition) for topic in status.topics for partition in topic.partitions]
    is_large = len(listed) > _PARTITIONS_SHOWN
    if is_large:
        offline = [entry for entry in listed if entry[1].leader_id is None]
        listed = offline + [
            (name, partition)
            for name, partition in listed
            if partition.leader_id is not None and partition.under_replicated
        ]
    if not listed:
        return []
    columns = (
        _Column("partition", can_wrap=True),
        _Column("leader", right=True),
        _Column("replicas", drop_order=1),
        _Column("in sync (ISR)"),
        _Column("out of sync", drop_order=2),
    )
    rows = [
        (
            escape(f"{name}-{partition.index}"),
            "[red]none[/red]" if partition.leader_id is None else str(partition.leader_id),
            _broker_ids_text(partition.replicas),
            _broker_ids_text(partition.isr) or "[red]none[/red]",
            f"[red]{_broker_ids_text(lagging_replicas(partition))}[/red]",
        )
        for name, partition in listed[:_PARTITIONS_SHOWN]
    ]
    view: list[RenderableType] = [_AdaptiveTable(columns, rows)]
    if is_large:
        note = (
            f"Only partitions that lack a leader or a replica are listed ({len(rows)} of "
            f"{len(listed):,}). 'ottla topic describe TOPIC' shows all of a topic."
        )
        view.append(Text(with_cluster(note), style="dim"))
    return view


def _broker_ids_text(broker_ids: Iterable[int]) -> str:
    return ",".join(map(str, sorted(broker_ids)))


def status_json(seen: ClusterStatus) -> dict[str, Any]:
    return {
        "cluster_id": seen.cluster_id,
        "bootstrap": seen.bootstrap,
        "controller_id": seen.controller_id,
        "brokers": [
            {
                "id": row.broker_id,
                "address": row.address,
                "state": row.state,
                "leads": row.leads,
                "replicas": row.replicas,
                "out_of_sync": row.out_of_sync,
                "http": row.http,
                "demoted": row.demoted,
            }
            for row in seen.brokers
        ],
        "topics": [
            {
                "name": topic.name,
                "records": seen.records.get(topic.name, 0),
                "partitions": [
                    {
                        "index": partition.index,
                        "leader": partition.leader_id,
                        "replicas": list(partition.replicas),
                        "isr": list(partition.isr),
                    }
                    for partition in topic.partitions
                ],
            }
            for topic in seen.topics
        ],
    }


def finding_json(finding: Finding) -> dict[str, Any]:
    check = {"check": finding.check} if finding.check else {}
    procedure = {"procedure": finding.procedure} if finding.procedure else {}
    steps = steps_as_json(map(step_with_cluster_options, finding.steps))
    for fields, step in zip(steps, finding.steps, strict=True):
        if environment := step_environment(step):
            fields["environment"] = environment
    return {
        "kind": finding.kind,
        "problem": finding.problem,
        "remedy": _remedy_with_cluster_options(finding),
        "steps": steps,
        **check,
        **procedure,
    }


def _remedy_with_cluster_options(finding: Finding) -> str:
    """Return a finding's remedy, with the user's cluster options added to its commands."""
    if not finding.steps:
        return with_cluster(finding.remedy)
    return remedy_text(map(step_with_cluster_options, finding.steps))


def finding_markup(finding: Finding) -> str:
    """Return the finding as a sentence for `Console.print`."""
    return markup.escape(
        visible(f"{with_cluster(finding.problem)}; {_remedy_with_cluster_options(finding)}.")
    )


def print_findings(out: Console, findings: Sequence[Finding]) -> None:
    for finding in findings:
        out.print(f"[red]✗[/red] {finding_markup(finding)}", soft_wrap=True)
        if finding.procedure:
            out.print(f"  [dim]See {finding.procedure}[/dim]", soft_wrap=True)


def all_is_well(facts: ClusterFacts, *, has_risks: bool = False) -> str:
    """Return the message of `ottla doctor` for a cluster without problems."""
    brokers = len({broker for address in facts.addresses for broker in address.brokers_seen})
    brokers_text = "1 broker answers" if brokers == 1 else f"all {brokers} brokers answer"
    verdict = "The cluster runs, but is not safe for production" if has_risks else "All is well"
    if not facts.partitions:
        return f"{verdict}: {brokers_text}; there are no topics yet."
    count = len(facts.partitions)
    subject = "the one partition has" if count == 1 else f"each of {count} partitions has"
    text = f"{verdict}: {brokers_text}; {subject} a leader and all its replicas in sync"
    if facts.targets:
        moving = named("partition", [f"{topic}-{index}" for topic, index in facts.targets])
        text += f", apart from those that a move is adding to {escape(moving)}"
    return f"{text}."


def print_json_line(value: object) -> None:
    say(json.dumps(value))


def escape(text: str) -> str:
    """Make untrusted text safe for Rich, by escaping its control characters and markup."""
    return markup.escape(visible(with_cluster(text)))


def console() -> Console:
    default = Console(highlight=False, emoji=False)
    # A pipe has no width: a program that reads the output needs whole lines.
    return (
        default if default.is_terminal else Console(highlight=False, emoji=False, width=_WIDTH_MAX)
    )


@contextlib.contextmanager
def spinner(text: str, *, quiet: bool) -> Iterator[Callable[[str], None]]:
    """Show a spinner if standard error is a terminal. Yield a function that changes its text."""
    console = Console(stderr=True)
    if quiet or not console.is_terminal:
        yield lambda _: None
        return
    with console.status(text) as status:
        yield status.update
