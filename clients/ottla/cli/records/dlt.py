"""`ottla dlt list | show | retry | purge`: inspect dead letters, retry them, and remove them.

A *dead letter*, or *letter*, is a record that a consumer failed to process and wrote to a dead
letter topic. Its headers describe the original record and the error. To *retry* a letter is to send
its record to the original topic again. The offsets of a consumer group (`retry_group`) store which
letters are done. All other letters are *waiting*.
"""

from __future__ import annotations

import os
from itertools import islice
from typing import Annotated

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.output import note, print_json, say
from ottla.client.settings.target import find_target
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.dead_letters.headers import retry_group, source_topic
lazy from ottla.cli.records import dlt_view
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.inspection.plan_basis import unchanged_topics
lazy from ottla.dead_letters import retry as retrying
lazy from ottla.dead_letters.progress import Progress
lazy from ottla.dead_letters.reader import Reader

app = typer.Typer(no_args_is_help=True)


TopicArgument = Annotated[str, typer.Argument(help="Name of the dead letter topic.")]
PartitionOption = Annotated[
    int | None,
    typer.Option("--partition", "-p", min=0, help="Only this partition of the dead letter topic."),
]


@app.callback()
def dlt() -> None:
    """Show dead letters, send their records again, and delete finished ones."""


@app.command(name="list")
def list_(
    topics: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[TOPIC…]",
            help="Default: the topics that end with .dlt, .DLT or -dlt, or begin with 'dlq.'.",
            show_default=False,
        ),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List dead letter topics, and count the letters that wait for a retry.

    Example:

      ottla dlt list
    """
    target = find_target(bootstrap)
    if not topics:
        with common.admin(target) as admin:
            topics = [
                description.name
                for description in admin.list_topics()
                if source_topic(description.name)
            ]
    if names_only:
        print_names(topics, json_output=json_output)
        return
    summaries = []
    with Reader(target.bootstrap, common.client_options(security=target.security)) as reader:
        for topic in topics:
            try:
                reader.wait_for_transactions(topic, None, note)
                letters = reader.waiting(reader.ranges(topic), _retry_progress(reader, topic) or {})
                summaries.append(dlt_view.summarize(topic, letters))
            except ProtocolError as error:
                if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    raise
                note(f"Topic {topic} is left out: you need the right to read it.")
    dlt_view.print_summaries(summaries, as_json=json_output)


@app.command()
def show(
    topic: TopicArgument,
    partition: PartitionOption = None,
    offset: Annotated[
        int | None,
        typer.Option(
            "--offset",
            "-o",
            metavar="OFFSET",
            parser=units.offset,
            help="Show this letter in full, with headers and stack trace. Requires --partition.",
        ),
    ] = None,
    show_all: Annotated[
        bool, typer.Option("--all", help="Include the letters that are retried or skipped.")
    ] = False,
    max_messages: Annotated[
        int,
        typer.Option(
            "--max-messages",
            "-n",
            min=1,
            help="Stop after this number of letters.",
        ),
    ] = 50,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the letters that wait for a retry: where each record failed, and why.

    Examples:

      ottla dlt show orders.dlt

      ottla dlt show orders.dlt --partition 0 --offset 17
    """
    if offset is not None and partition is None:
        raise typer.BadParameter("an offset belongs to a partition: add --partition")
    target = find_target(bootstrap)
    with (
        Reader(target.bootstrap, common.client_options(security=target.security)) as reader,
        common.admin(target) as admin,
    ):
        if offset is None or offset not in reader.ranges(topic, partition).popitem()[1]:
            reader.wait_for_transactions(topic, partition, note)
        retried = _retry_progress(reader, topic)
        if offset is not None:
            ((key, offsets),) = reader.ranges(topic, partition).items()
            letters = reader.read(key, range(offset, min(offset + 1, offsets.stop)))
            letter = next(letters, None)
            if letter is None:
                raise OttlaError(f"{topic}-{partition} has no committed letter at offset {offset}")
            dlt_view.print_letter(letter, retried, as_json=json_output, admin=admin)
            return
        letters = reader.waiting(reader.ranges(topic, partition), {} if show_all else retried or {})
        dlt_view.print_letters(
            islice(letters, max_messages), retried, as_json=json_output, admin=admin
        )
        if next(letters, None):
            note("There are more letters: raise --max-messages, or choose a --partition.")


@app.command()
def retry(
    topic: TopicArgument,
    partition: PartitionOption = None,
    max_messages: Annotated[
        int | None,
        typer.Option("--max-messages", "-n", min=1, help="Stop after this number of letters."),
    ] = None,
    allow_topic: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-topic",
            metavar="TOPIC",
            help="Also send records whose letters name this topic. Repeatable. Without it, "
            "the records of orders.dlt are only sent to orders.",
        ),
    ] = None,
    without_key: Annotated[
        list[str] | None,
        typer.Option(
            "--without-key",
            metavar="KEY",
            help="Do not send the letters that have this key. They keep waiting. Repeatable.",
        ),
    ] = None,
    skip_unsendable: Annotated[
        bool,
        typer.Option(
            "--skip-unsendable",
            help="Mark a letter that cannot be sent as done. Default: stop its partition there.",
        ),
    ] = False,
    include_old: Annotated[
        bool,
        typer.Option(
            "--include-old",
            help="Also send letters so old that the cluster may have forgotten their retry. "
            "From metadata.version 32 on, it forgets none.",
        ),
    ] = False,
    include_superseded: Annotated[
        bool,
        typer.Option(
            "--include-superseded",
            help="Also send a record to a compacted topic if that replaces a newer value of its "
            "key, or restores a deleted key. Default: its letter keeps waiting.",
        ),
    ] = False,
    skip_superseded: Annotated[
        bool,
        typer.Option(
            "--skip-superseded",
            help="Mark a letter as done if its key has a newer value in a compacted topic.",
        ),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Send the records of the waiting letters to their original topic and partition.

    A listener of ottla.app skips such a record if its group has handled the original and has no
    letter for it. All other consumers receive it again. A second call sends only new letters.

    Examples:

      ottla dlt retry orders.dlt --dry-run

      ottla dlt retry orders.dlt

      ottla dlt retry dlq.all --allow-topic jobs --allow-topic mails
    """
    execute = is_executed(dry_run, execute, by_default=True)
    target = find_target(bootstrap)
    options = common.client_options(security=target.security)
    excluded_keys = {os.fsencode(key) for key in without_key or ()}
    selection = retrying.Selection(
        topic,
        partition,
        max_messages,
        allow_topic or (),
        skip_unsendable,
        include_old,
        matches=(lambda letter: letter.key not in excluded_keys) if excluded_keys else None,
        include_superseded=include_superseded,
        skip_superseded=skip_superseded,
    )
    with Reader(target.bootstrap, options) as reader:
        reader.wait_for_transactions(topic, partition, note)
    report = retrying.Report()
    try:
        retrying.retry(target.bootstrap, options, selection, report, execute=execute)
    except OttlaError, KeyboardInterrupt:
        if report != retrying.Report():
            dlt_view.print_report(report, selection, executed=execute, as_json=json_output)
        raise
    dlt_view.print_report(report, selection, executed=execute, as_json=json_output)
    if report.is_stopped:
        raise OttlaError(
            "a letter that cannot be sent stops its partition; remove the cause, or add "
            "--skip-unsendable"
        )
    if report.held_back:
        raise OttlaError(
            "some letters still wait, because their records could replace newer values; add "
            "--skip-superseded to mark them as done, or --include-superseded to send them"
        )


@app.command()
def purge(
    topic: TopicArgument,
    partition: PartitionOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Delete the letters that are retried or skipped, up to each partition's first waiting letter.

    This cannot be undone. On a terminal, the command shows what it deletes and asks first.

    Examples:

      ottla dlt purge orders.dlt --dry-run

      ottla dlt purge orders.dlt
    """
    execute = is_executed(dry_run, execute, by_default=True)
    target = find_target(bootstrap)
    options = common.client_options(security=target.security)
    with common.admin(target) as admin:
        with unchanged_topics(admin, [topic]), Reader(target.bootstrap, options) as reader:
            finished = reader.finished(topic, partition)
            lines = [
                f"offsets {offsets.start} to {offsets.stop - 1} of {topic}-{index}"
                for (_, index), offsets in finished.items()
            ]
            if execute and finished and must_ask(yes):
                confirm(lines, "Delete these finished letters for good")
        if execute and finished:
            admin.delete_records({key: offsets.stop for key, offsets in finished.items()})
    if json_output:
        partitions = [
            {"partition": index, "low_watermark": offsets.stop}
            for (_, index), offsets in finished.items()
        ]
        print_json({"executed": execute, "topic": topic, "partitions": partitions})
        return
    for line in lines:
        say(f"{'Deleted' if execute else 'Would delete'} {line}.")
    if not finished:
        say(f"No partition of {topic} begins with a finished letter.")


def _retry_progress(reader: Reader, topic: str) -> dict[TopicPartition, Progress] | None:
    """Return the progress of the retries in each partition.

    Returns None if the user may not describe the group that stores the progress.
    """
    try:
        return reader.progress(topic)
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        note(f"Finished letters are included: you need describe on group:{retry_group(topic)}.")
        return None
