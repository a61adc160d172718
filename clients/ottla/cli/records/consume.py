"""`ottla consume TOPIC…`: checks the options, and chooses how to read the topics."""

from __future__ import annotations

import re
import sys
import time
from enum import StrEnum
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption
from ottla.cli.options.exclusive import exclude
from ottla.cli.options.registry import RegistryOption
from ottla.cli.records.consume_groups import consume_in_group, consume_shared
from ottla.cli.records.consume_latest import consume_latest
from ottla.cli.records.consume_partitions import (
    RangeOptions,
    consume_and_follow,
    consume_to_end,
    follow_from,
    follow_offsets,
    start_offsets,
)
from ottla.cli.records.consume_session import Session, until_interrupted
from ottla.cli.records.record_format import PLACEHOLDERS_HELP, RecordFormat
from ottla.cli.records.record_output import RecordPrinter
from ottla.cli.records.topic_selection import TopicSelection, compile_pattern
from ottla.cli.terminal import help as plain_help
from ottla.cli.terminal.output import note
from ottla.client.settings.target import Target, find_target
from ottla.core.text.positions import (
    Position,
    parse_position,
    resembles_time_of_day,
    selected_timestamps,
)
from ottla.core.text.text_files import read_text_file
lazy from ottla.cli.records.schema_source import TopicDecoders
lazy from ottla.client.connections.cluster import Cluster
lazy from ottla.client.model import Isolation
lazy from ottla.tools.search import Decoder, Filter

_RANGE_PANEL = "Where to start and end"
_FILTER_PANEL = "Filter and decoding"


class IsolationChoice(StrEnum):
    READ_UNCOMMITTED = "read_uncommitted"
    READ_COMMITTED = "read_committed"


_ISOLATION_BY_CHOICE: dict[IsolationChoice, Isolation] = {
    IsolationChoice.READ_UNCOMMITTED: "read_uncommitted",
    IsolationChoice.READ_COMMITTED: "read_committed",
}


class Command(plain_help.Command):
    """Parses the arguments, and rejects a value after --key or -f, which are flags here.

    Other commands give these options a value, which this command would mistake for a further topic.
    """

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        hint = "it has no value here, and prints the keys; to find a key, use --with-key KEY"
        if any(argument.startswith("--key=") for argument in args):
            raise typer.BadParameter(hint, ctx, param_hint="--key")
        pairs = list(pairwise(args))  # Copy the words first, because the parser empties `args`.
        rest = super().parse_args(ctx, args)
        topics = ctx.params.get("topic") or ()
        if ctx.resilient_parsing or len(topics) + len(ctx.params.get("patterns") or ()) < 2:
            return rest
        hints = {"--key": hint, "-f": "it means --follow; use --format FORMAT or --json"}
        for flag, word in pairs:
            if flag in hints and word in topics:
                raise typer.BadParameter(
                    f"'{word}' is unexpected: {hints[flag]}. Topics go before {flag}",
                    ctx,
                    param_hint=flag,
                )
        return rest


def consume(
    topic: Annotated[
        list[str] | None,
        typer.Argument(metavar="TOPIC…", help="Names of the topics. See also --pattern."),
    ] = None,
    from_beginning: Annotated[
        bool,
        typer.Option(
            "--from-beginning",
            help="Start with the oldest record. Default: only new records.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = False,
    group: Annotated[
        str | None,
        typer.Option(
            "--group",
            "-g",
            help="Read as a member of this consumer group, from its committed offsets.",
        ),
    ] = None,
    share: Annotated[
        str | None,
        typer.Option(
            "--share",
            metavar="GROUP",
            help="Read as a member of this share group, and accept each record after printing it.",
        ),
    ] = None,
    max_messages: Annotated[
        int | None,
        typer.Option(
            "--max-messages",
            "-n",
            min=0,
            help="Stop after this number of records.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = None,
    timeout: Annotated[
        float | None,
        typer.Option(
            parser=units.seconds,
            metavar="SECONDS",
            help="Stop if no record arrives for this long, for example 5 or 2m. With --to-end, "
            "--until or --last, it is the longest wait for open transactions (default: 75 s).",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = None,
    partition: Annotated[
        int | None, typer.Option("--partition", "-p", min=0, help="Read only this partition.")
    ] = None,
    offset: Annotated[
        int | None,
        typer.Option(
            "--offset",
            "-o",
            parser=units.offset,
            metavar="OFFSET",
            help="Start at this offset. Requires --partition.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = None,
    isolation: Annotated[
        IsolationChoice | None,
        typer.Option(
            help="read_committed, the default, skips aborted transactions, and waits for open "
            "ones. read_uncommitted prints the records of both.",
            show_default=False,
        ),
    ] = None,
    key: Annotated[
        bool,
        typer.Option(
            "--key",
            help="Print the key and a tab before each value. To find a key, use --with-key.",
        ),
    ] = False,
    json_output: Annotated[
        bool, typer.Option("--json", help="Print each record as a JSON object in a line.")
    ] = False,
    bootstrap: BootstrapOption = None,
    start: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="PLACE",
            help="Start at a time (-2h, yesterday, '2026-01-31 12:00' in UTC), at an offset, "
            "with each partition's last records (-5), or at an offset for each partition "
            "(0:17,1:4). A time selects records by their timestamps.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = None,
    until: Annotated[
        str | None,
        typer.Option(
            metavar="PLACE",
            help="Like --to-end, but print only records before this time or offset.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = None,
    to_end: Annotated[
        bool,
        typer.Option(
            "--to-end",
            "-e",
            help="Stop at the topic's current end. The default start is then the oldest record. "
            "Fails if a transaction before that end stays open.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = False,
    last: Annotated[
        int | None,
        typer.Option(
            min=0,
            metavar="N",
            help="Print the newest N records of each topic, over all its partitions, and stop.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = None,
    follow: Annotated[
        bool,
        typer.Option(
            "--follow",
            "-f",
            help="After --last, wait for new records.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = False,
    contains: Annotated[
        str | None,
        typer.Option(
            metavar="TEXT", help="Print only records with this text.", rich_help_panel=_FILTER_PANEL
        ),
    ] = None,
    with_key: Annotated[
        str | None,
        typer.Option(
            metavar="KEY", help="Print only records with this key.", rich_help_panel=_FILTER_PANEL
        ),
    ] = None,
    where: Annotated[
        list[str] | None,
        typer.Option(
            metavar="PATH=VALUE",
            help="Print only records whose decoded value has this field, for example "
            "customer.id=42. Without =VALUE, the field has to exist. Can be repeated.",
            rich_help_panel=_FILTER_PANEL,
        ),
    ] = None,
    decode: Annotated[
        bool | None,
        typer.Option(
            "--decode/--raw",
            help="Print keys and values as the console shows them, for example Avro as JSON. "
            "Default: decoded on a terminal, raw in a pipe and with --json or --format.",
            show_default=False,
            rich_help_panel=_FILTER_PANEL,
        ),
    ] = None,
    schema: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Decode values with this Avro schema. Default: the schema registry's schemas.",
            rich_help_panel=_FILTER_PANEL,
        ),
    ] = None,
    registry: RegistryOption = None,
    filters: Annotated[
        list[str] | None,
        typer.Option(
            "--filter",
            metavar="FILTER",
            help="Print only records that match, for example 'total > 100 and not (city = Oslo or "
            "header(source) contains test)'. Can be repeated.",
            rich_help_panel=_FILTER_PANEL,
        ),
    ] = None,
    patterns: Annotated[
        list[str] | None,
        typer.Option(
            "--pattern",
            metavar="REGEX",
            help="Also read each topic whose whole name matches, such as 'shop-.*'. Repeatable.",
        ),
    ] = None,
    format_text: Annotated[
        str | None,
        typer.Option(
            "--format",
            metavar="FORMAT",
            help=f"Print each record as in kcat, for example '%k %s\\n': {PLACEHOLDERS_HELP}.",
        ),
    ] = None,
    latest_per_key: Annotated[
        bool,
        typer.Option(
            "--latest-per-key",
            help="Read the whole topic, print the latest value of each key that is not deleted, "
            "and stop. Filters apply to these values.",
            rich_help_panel=_RANGE_PANEL,
        ),
    ] = False,
) -> None:
    """Print the value of each record on a line.

    The command runs until Ctrl-C, or until an option such as --to-end ends it. If Ctrl-C comes
    before that end, the exit code is 130.

    Examples:

      ottla consume orders --from-beginning

      ottla consume orders --last 10

      ottla consume orders --from -2h --until -1h

      ottla consume orders --to-end --where customer.id=42

      ottla consume customers --latest-per-key --key

      ottla consume orders --last 10 --filter 'total > 100 and status != paid'

      ottla consume orders payments --to-end --format '%t %k %s\\n'

      ottla consume --pattern 'shop-.*'

      ottla consume orders --group billing --json

      ottla consume jobs --share workers --max-messages 10

      ottla consume orders --partition 0 --offset 42 --max-messages 1

      ottla consume transfers --from-beginning --isolation read_uncommitted
    """
    topics = topic or []
    if not topics and not patterns:
        raise typer.BadParameter("name a topic, or use --pattern", param_hint="TOPIC")
    with units.usage_errors("--pattern"):
        compiled_patterns = [compile_pattern(pattern) for pattern in patterns or ()]
    if format_text == "json":  # as in rpk
        format_text, json_output = None, True
    for other, is_used in (("--json", json_output), ("--key", key)):
        exclude({"--format": format_text is not None, other: is_used})
    with units.usage_errors("--format"):
        record_format = None if format_text is None else RecordFormat(format_text)
    for other, is_used in (
        ("--group", group is not None),
        ("--share", share is not None),
        ("--offset", offset is not None),
        ("--from", start is not None),
        ("--until", until is not None),
        ("--last", last is not None),
        ("--follow", follow),
    ):
        exclude({"--latest-per-key": latest_per_key, other: is_used})
    if share is not None:
        _check_share_options(share, group, from_beginning=from_beginning, isolation=isolation)
    where, filters = where or [], filters or []
    conditions = [("--contains", contains), ("--with-key", with_key)]
    conditions += [("--where", condition) for condition in where]
    conditions += [("--filter", expression.strip()) for expression in filters]
    has_filter = any(text for _, text in conditions)
    if group is not None or share is not None:
        if any(option is not None for option in (partition, offset, start, until, last)):
            raise typer.BadParameter("a group chooses its partitions and offsets by itself")
        if has_filter:
            raise typer.BadParameter("a group would lose the records that a filter leaves out")
    if offset is not None and partition is None:
        raise typer.BadParameter(
            f"an offset belongs to a partition: add --partition, or use --from {offset} for all"
        )
    for name, text in conditions:
        if text == "":  # An unset shell variable expands to "", which would match every record.
            raise typer.BadParameter("it cannot be empty", param_hint=name)
    exclude(
        {
            "--offset": offset is not None,
            "--from-beginning": from_beginning,
            "--from": start is not None,
        }
    )
    exclude({"--follow": follow, "--to-end": to_end})
    exclude({"--follow": follow, "--until": until is not None})
    exclude({"--share": share is not None, "--to-end": to_end})
    if decode is None:
        decode = schema is not None or (
            sys.stdout.isatty() and not json_output and format_text is None
        )
    target = find_target(bootstrap)
    options = common.client_options(security=target.security)
    with until_interrupted() as interrupted, Cluster(target.bootstrap, options) as cluster:
        # Compare several brokers' metadata, and use the newest. Stale metadata could point to a
        # replaced leader, which would report end offsets that are too low.
        cluster.confirm(None if compiled_patterns else topics, required=False)
        selection = TopicSelection(cluster, topics, compiled_patterns)
        partition_counts = [
            len(cluster.topic(name, wait_ms=0).partitions) for name in selection.names
        ]
        start_position = _parse_position_option("--from", start, partition_counts)
        end_position = _parse_position_option("--until", until, partition_counts)
        timestamps = selected_timestamps(start_position, end_position)
        if timestamps is not None and timestamps.start > timestamps.stop:
            raise typer.BadParameter("it is earlier than --from", param_hint="--until")
        if timestamps is not None and timestamps.start == timestamps.stop:
            note(
                "warning: --from and --until are the same time, which selects no record; "
                "to read a whole day, give --until the next day"
            )
        decoder_for = _decoders(cluster, target, schema, registry) if decode or has_filter else None

        @cache
        def filter_of(decoder: Decoder) -> Filter:
            return _build_filter(decoder, with_key, contains, where, filters, timestamps)

        @cache
        def filter_for(topic: str) -> Filter | None:
            if decoder_for is not None and has_filter:
                return filter_of(decoder_for(topic))
            return None if timestamps is None else _time_filter(topic, timestamps)

        if decoder_for is not None:  # report a wrong schema or filter before anything is read
            decoder_for(selection.names[0])
            filter_for(selection.names[0])
        printer = RecordPrinter(
            decoder_for if decode else None,
            with_key=key,
            as_json=json_output,
            record_format=record_format,
        )
        session = Session(
            target,
            cluster,
            selection,
            _ISOLATION_BY_CHOICE[isolation or IsolationChoice.READ_COMMITTED],
            max_messages,
            timeout,
            filter_for,
            printer,
            interrupted,
        )
        if share is not None:
            consume_shared(session, share)
            return
        if group is not None:
            consume_in_group(session, group, from_beginning=from_beginning, to_end=to_end)
            return
        for name, count in zip(selection.names, partition_counts, strict=True):
            if partition is not None and partition >= count:
                raise typer.BadParameter(
                    f"topic '{name}' has partitions 0–{count - 1}", param_hint="--partition"
                )
        range_options = RangeOptions(partition, start_position, end_position, offset, last)
        if latest_per_key or to_end or until is not None or (last is not None and not follow):
            if latest_per_key:
                consume_latest(session, partition)
            else:
                consume_to_end(session, range_options)
            if has_filter and not printer.count and session.left != 0:
                note("No record matches.")
        elif start is not None or last is not None or (has_filter and from_beginning):
            consume_and_follow(session, range_options)
        elif offset is not None:
            follow_offsets(session, partition, start_offsets(session, partition, offset), None)
        else:
            follow_from(session, partition, from_beginning=from_beginning)
        if decoder_for is not None:
            for decoder in decoder_for.by_topic.values():
                printer.warn(decoder.warning)


def _decoders(
    cluster: Cluster, target: Target, schema: Path | None, registry: str | None
) -> TopicDecoders:
    return TopicDecoders(
        cluster, target, registry, "" if schema is None else read_text_file(schema)
    )


def _time_filter(topic: str, timestamps: range) -> Filter:
    """Return a filter that only compares timestamps, and therefore needs no schemas."""
    return Filter(Decoder(topic, None), timestamps=timestamps)


def _build_filter(
    decoder: Decoder,
    key: str | None,
    text: str | None,
    where: list[str],
    filters: list[str],
    timestamps: range | None,
) -> Filter:
    if any(
        re.match(r"not [^<>!]*$|[^=<>!]*=.* (and|or) .*[=<>]", condition, re.I)
        for condition in where
    ):
        note("--where reads this as one condition. For 'and', 'or' and 'not', use --filter.")
    with units.usage_errors():
        return Filter(
            decoder, key or "", text or "", expressions=filters, where=where, timestamps=timestamps
        )


def _parse_position_option(option: str, text: str | None, counts: list[int]) -> Position | None:
    """Parse the value of --from or --until. `counts` has each topic's number of partitions."""
    if text is None:
        return None
    with units.usage_errors(option):
        position = parse_position(text, now_ms=round(time.time() * 1000), partitions=counts[0])
    if position.cursor is not None and len(counts) > 1:
        raise typer.BadParameter("offsets for each partition fit only one topic", param_hint=option)
    if position.note:
        note(f"{option} is {position.note}.")
    elif position.cursor is not None and resembles_time_of_day(text):
        ((index, offset),) = position.cursor.items()
        note(
            f"{option} is read as offset {offset} in partition {index}; for a time of day, write "
            f"'today {text}'."
        )
    return position


def _check_share_options(
    share: str, group: str | None, *, from_beginning: bool, isolation: IsolationChoice | None
) -> None:
    if group is not None:
        raise typer.BadParameter("--group and --share exclude each other")
    if from_beginning:
        raise typer.BadParameter(
            "all members of a share group start at the same offset; instead of --from-beginning, "
            f"run 'ottla config set share.auto.offset.reset=earliest --group {share}' before the "
            "group's first use, or 'ottla group reset-offsets' later"
        )
    if isolation is not None:
        raise typer.BadParameter(
            "all members of a share group have the same isolation level; instead of --isolation, "
            f"run 'ottla config set share.isolation.level={isolation} --group {share}'"
        )
