"""`ottla mirror promote`, `failover` and `reverse`: choose the cluster that accepts writes.

A mirror link's *copies* are read-only until a *switch* opens them for writes:

- `promote` opens them if the source's clients have stopped and every record has been copied.
- `failover` opens them without the source. Records may be missing, and a transaction may be *torn*,
  which means that only some of its records were copied.
- `reverse` is sent to the former source, which then copies from the promoted cluster.

The *obstacles* in a report are the reasons why a switch was refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Annotated, cast

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.recovery import mirror_source
from ottla.cli.recovery.mirror_patterns import ExcludedTopics, topic_patterns
from ottla.cli.terminal.backup_view import counted, moment
from ottla.cli.terminal.next_steps import with_cluster
from ottla.cli.terminal.output import fail, note, print_json, suggest, visible
from ottla.client.settings.target import find_target
from ottla.core.health.problems import NAMES_MAX, named
from ottla.protocol.calls.mirror import NOTE, WARNING, SourceSecurity, sentence_command
from ottla.protocol.calls.mirror_switch import (
    PromotedTopic,
    ReverseReport,
    ReverseRequest,
    SwitchError,
    SwitchReport,
)

Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the link.")]
OnlyTopics = Annotated[
    list[str] | None, typer.Option("--topic", metavar="TOPIC", help="Only this topic. Repeatable.")
]


def promote(
    name: Name,
    topics: OnlyTopics = None,
    allow_members: Annotated[
        bool,
        typer.Option(
            "--allow-members", help="Accept groups whose consumers have ended without leaving."
        ),
    ] = False,
    keep_offsets: Annotated[
        bool,
        typer.Option(
            "--keep-offsets", help="Accept groups that have moved here, and have their own offsets."
        ),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Open the copies for writes, if the source stands still and everything has arrived.

    Stop the source's producers and consumers first, and start them here when the command has
    succeeded. After a refusal the link still mirrors.

    Examples:

      ottla mirror promote old --dry-run

      ottla mirror promote old --topic orders --topic payments
    """
    executed = is_executed(dry_run, execute, by_default=True)
    if executed and must_ask(yes):
        subject = named("topic", topics) if topics else "all topics"
        confirm([f"The link '{name}' will stop copying {subject} for good."], "Promote")
    with common.admin(bootstrap) as admin:
        call = partial(admin.promote_mirror, name, topics or (), allow_members=allow_members)
        report = _run_switch_for_report(
            partial(call, keep_offsets=keep_offsets, validate_only=not executed)
        )
    # `report.earlier` names the topics that an earlier switch has opened already.
    opened_earlier = {*report.earlier}
    newly_opened = tuple(topic for topic in report.topics if topic.name not in opened_earlier)
    if report.obstacles and not newly_opened and not json_output:
        note("Nothing was promoted, and the link continues as before.")
    shown_report = (
        replace(report, topics=newly_opened) if newly_opened or report.obstacles else report
    )
    _print_report_or_fail(report, _switch_lines(shown_report, executed), executed, json_output)


def failover(
    name: Name,
    topics: OnlyTopics = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Open the copies for writes without the source, and report what may be missing.

    Open transactions are aborted, and a transaction can be torn. If the source still runs, use
    'promote'. A repeated command shows the report again.

    Examples:

      ottla mirror failover main --dry-run

      ottla mirror failover main
    """
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        call = partial(admin.fail_over_mirror, name, topics or ())
        if executed and must_ask(yes):
            plan = _run_switch_for_report(partial(call, validate_only=True))
            lines = [*_switch_lines(plan, False), *plan.notes, *plan.obstacles]
            confirm(map(with_cluster, lines), "Fail over")
        report = _run_switch_for_report(partial(call, validate_only=not executed))
    _print_report_or_fail(report, _switch_lines(report, executed), executed, json_output)


def reverse(
    name: Name,
    address: mirror_source.Address = None,
    config: mirror_source.Config = None,
    from_cluster: mirror_source.Cluster = None,
    from_user: mirror_source.User = None,
    from_password_file: mirror_source.PasswordFile = None,
    from_mechanism: mirror_source.Mechanism = None,
    from_tls: mirror_source.Tls = False,
    from_tls_ca: mirror_source.TlsCa = None,
    excluded_topics: ExcludedTopics = None,
    set_aside: Annotated[
        bool,
        typer.Option(
            "--set-aside", help="Keep each diverged topic under another name, and copy it anew."
        ),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Let the former source follow the promoted cluster. Send this to the former source.

    Its topics become read-only, and lose only the records that the promoted cluster has copied and
    deleted since. Its rights, quotas and groups follow too: --dry-run lists the changes. A cluster
    that has had the link before needs no --from.

    Examples:

      ottla mirror reverse main --bootstrap east-1:9092 --from west-1:9092

      ottla mirror reverse main --bootstrap east-1:9092 --from west-1:9092 --set-aside
    """
    executed = is_executed(dry_run, execute, by_default=True)
    target = find_target(bootstrap)
    options = mirror_source.given(
        bootstrap=address,
        cluster=from_cluster,
        user=from_user,
        password_file=from_password_file,
        sasl_mechanism=from_mechanism,
        tls=from_tls,
        tls_ca=from_tls_ca,
    )
    address, security = mirror_source.source_of(options, config, target.bootstrap)
    request = ReverseRequest(
        name=name,
        bootstrap=address or None,
        sets_aside=set_aside,
        excluded_topics=topic_patterns(excluded_topics) or (),
    )
    if config or from_cluster or security != SourceSecurity():
        request = replace(request, security=security)
    with common.admin(target) as admin:
        if executed and must_ask(yes):
            plan = admin.reverse_mirror(request, validate_only=True)
            confirm(
                map(with_cluster, [*_reverse_mirror_lines(plan, False), *plan.notes]), "Reverse"
            )
        report = _run_switch_for_report(
            partial(admin.reverse_mirror, request, validate_only=not executed)
        )
    _print_report_or_fail(report, _reverse_mirror_lines(report, executed), executed, json_output)


def _run_switch_for_report[Report: (SwitchReport, ReverseReport)](
    call: Callable[[], Report],
) -> Report:
    """Run a switch and return its report, even if the switch was refused."""
    try:
        return call()
    except SwitchError as error:
        return cast(Report, error.report)


def _print_report_or_fail(
    report: SwitchReport | ReverseReport, lines: Iterator[str], executed: bool, json_output: bool
) -> None:
    """Print `lines` and the report's notes, or the report as JSON. Exit with 1 on obstacles."""
    if json_output:
        print_json({**asdict(report), "executed": executed and not report.obstacles})
    else:
        labels = {
            str(difference): WARNING
            for difference in report.differences
            if difference.severity != NOTE
        }
        for line in (*lines, *(f"{labels.get(text, NOTE)}: {text}" for text in report.notes)):
            suggest(visible(line))
    for obstacle in report.obstacles:
        fail(visible(obstacle))
    if report.obstacles:
        raise typer.Exit(1)


def _switch_lines(report: SwitchReport, executed: bool) -> Iterator[str]:
    """Yield the sentences that describe a promotion or a failover."""
    if not report.topics:
        if not report.obstacles:
            yield "The link has no topic to open."
        return
    topics = named("topic", [topic.name for topic in report.topics])
    is_repeated = {topic.name for topic in report.topics} <= {*report.earlier}
    verb = "Opened" if executed else "Would open"
    yield f"{'An earlier switch opened' if is_repeated else verb} {topics} for writes."
    if failed_over := [topic for topic in report.topics if topic.is_failover]:
        yield from _data_loss_lines(failed_over)
        yield from _retention_lines(failed_over, executed)
    elif not report.obstacles and not is_repeated:
        yield "The source stood still, and every record has arrived."
    if executed and not report.obstacles:
        condition = ", unless the other cluster was promoted since" if is_repeated else ""
        yield f"Start the clients with this cluster's address{condition}."


def _data_loss_lines(topics: Sequence[PromotedTopic]) -> Iterator[str]:
    """Yield the sentences about the records and transactions that a failover may lose."""
    yield "What may be missing (--json has the offsets of each partition):"
    for topic in topics:
        ends = [f"{end} in partition {index}" for index, end in enumerate(topic.end_offsets)]
        more = ", …" if len(ends) > NAMES_MAX else ""
        text = f"records from offset {', '.join(ends[:NAMES_MAX])}{more}"
        if topic.complete_timestamp_ms:
            text += f"; written after about {moment(topic.complete_timestamp_ms)}"
        if topic.missing_records:
            text += f"; at least {counted(topic.missing_records, 'record')}"
        elif None in topic.source_end_offsets:
            text += "; the source's end is not known"
        yield f"  {topic.name}: {text}"
        if topic.stop_reason:
            yield f"    It had stopped: {topic.stop_reason}"
    if any(topic.aborted or topic.doubtful_producer_ids for topic in topics):
        yield "Transactions that may be torn:"
    for topic in topics:
        for aborted in topic.aborted:
            yield (
                f"  {topic.name}-{aborted.partition}: that of producer {aborted.producer_id} from "
                f"offset {aborted.first_offset} is aborted, but may be committed elsewhere"
            )
        if unlisted_count := topic.aborted_count - len(topic.aborted):
            yield f"  {topic.name}: {unlisted_count:,} more are aborted"
        if ids := ", ".join(map(str, topic.doubtful_producer_ids)):
            yield f"  {topic.name}: the last ones of these producers may lack other parts: {ids}"
    yield "A group may read some records again, or be past records whose results are missing."


def _retention_lines(topics: Sequence[PromotedTopic], executed: bool) -> Iterator[str]:
    yield "Retention pauses in a copy, and deletes old records again once the topic is open."
    if retained_topics := [topic for topic in topics if topic.former_retention_ms is not None]:
        yield (
            f"These copies are outdated, so the failover {'has set' if executed else 'would set'} "
            "retention.ms=-1. They grow until you let their old records expire:"
        )
    for topic in retained_topics:
        setting = f"retention.ms={topic.former_retention_ms}"
        yield f"  {sentence_command('config', 'set', setting, '--topic', topic.name)}"


def _reverse_mirror_lines(report: ReverseReport, executed: bool) -> Iterator[str]:
    if report.obstacles:
        return
    yield f"This cluster {'follows' if executed else 'would follow'} the promoted one, read-only."
    if report.continued:
        yield f"No new copy is needed for {named('topic', report.continued)}."
    for topic in report.diverged:
        verb = "is" if executed else "would be"
        yield f"Topic '{topic.name}' {verb} copied anew: {topic.reason}."
        yield f"  Its former log {verb} kept as topic '{topic.aside_name}', until you delete that."
