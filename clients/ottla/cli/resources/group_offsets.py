"""`ottla group reset-offsets | delete-offsets`: change the offsets from which a group consumes.

For a consumer group, these are its committed offsets. For a share group, they are the start offsets
of its partitions.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    is_executed,
    report_expected_refusal,
)
from ottla.cli.terminal import next_steps
from ottla.cli.terminal.output import note, print_json, print_table, say, visible
from ottla.client.inspection.group_lag import ResetTarget, existing, logs_of, plan_reset
from ottla.core.errors import ConfigError
from ottla.core.text.positions import check_offset, parse_partitions

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.client.connections.leaders import TopicPartition
    from ottla.client.model import GroupDescription

GroupArgument = Annotated[str, typer.Argument(metavar="GROUP", help="Id of the group.")]
_PARTITIONS_MAX = 1_000_000


def reset_offsets(
    group_id: GroupArgument,
    topic: Annotated[
        list[str] | None,
        typer.Option(
            "--topic",
            metavar="TOPIC[:P,P…]",
            help="All partitions of the topic, or some. Repeatable.",
        ),
    ] = None,
    all_topics: Annotated[
        bool,
        typer.Option("--all-topics", help="All topics for which the group has offsets."),
    ] = False,
    to_earliest: Annotated[bool, typer.Option("--to-earliest", help="To the log's start.")] = False,
    to_latest: Annotated[bool, typer.Option("--to-latest", help="To the log's end.")] = False,
    to_datetime: Annotated[
        str | None,
        typer.Option(
            "--to-datetime",
            metavar="TIME",
            help=(
                "To the first record at or after this time: 2026-01-31T12:00:00+01:00, -2h, "
                "yesterday, or milliseconds since 1970. Without a zone it is UTC."
            ),
        ),
    ] = None,
    shift_by: Annotated[
        int | None,
        typer.Option(
            "--shift-by",
            metavar="N",
            parser=units.shift,
            help="Forward by this number of offsets, or back if it is negative.",
        ),
    ] = None,
    to_offset: Annotated[
        int | None,
        typer.Option("--to-offset", metavar="OFFSET", parser=units.offset, help="To this offset."),
    ] = None,
    share: Annotated[
        bool,
        typer.Option("--share", help="If the group does not exist, create it as a share group."),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Set the offsets at which a group continues. Its consumers must be stopped.

    Without --execute, the command only shows the new offsets. An offset outside the log becomes
    its start or end. A share group delivers all records from the new offset on, including those
    that it has accepted before. A group that does not exist is created, with a warning.

    Examples:

      ottla group reset-offsets payments --topic orders --to-earliest

      ottla group reset-offsets payments --all-topics --shift-by -100 --execute

      ottla group reset-offsets payments --topic orders:3 --to-datetime -2h --execute

      ottla group reset-offsets workers --share --topic jobs --to-earliest --execute
    """
    execute = is_executed(dry_run, execute, by_default=False)
    target_options = [to_earliest, to_latest, to_datetime is not None, shift_by is not None]
    if sum([*target_options, to_offset is not None]) != 1:
        raise typer.BadParameter(
            "give one of --to-earliest, --to-latest, --to-datetime, --shift-by, --to-offset"
        )
    if bool(topic) == all_topics:
        raise typer.BadParameter("choose the partitions with --topic or --all-topics")
    moment_ms = None if to_datetime is None else _parse_datetime_ms(to_datetime, execute=execute)
    with common.admin(bootstrap) as admin:
        # Check with several brokers that the metadata is current.
        admin.cluster.confirm(required=execute)
        group = _describe_if_exists(admin, group_id)
        # Apache Kafka before release 4 describes an unknown group as Dead, instead of returning an
        # error.
        is_new = group is None or group.state == "Dead"
        is_share = share if group is None else group.type == "share"
        if share and not is_share:
            raise typer.BadParameter(f"group {group_id} exists, and is not a share group")
        share_offsets = admin.share_offsets(group_id) if group is not None and is_share else {}
        if group is None or is_share:
            committed = {
                p: offset.start_offset
                for p, offset in share_offsets.items()
                if offset.start_offset is not None
            }
        else:
            committed = admin.committed_offsets(group_id)
        if all_topics and not is_new:
            _refuse_undescribable_topics(admin, group_id, is_share=is_share)
        partitions = (
            existing(admin, sorted({*committed, *share_offsets}))
            if all_topics
            else _resolve_partitions(admin, topic or [])
        )
        if not partitions:
            raise typer.BadParameter(
                f"{_unknown_group_text(admin, group_id)} To create it, name the topics with --topic"
                if is_new
                else f"group {group_id} has committed no offsets; name the topics with --topic"
            )
        if is_new:
            note(f"warning: {_unknown_group_text(admin, group_id)}")
        # `logs` has the start and end offset of each partition.
        logs = logs_of(admin, partitions)
        if to_offset is not None and to_offset > (end := max(logs.ends.values(), default=0)):
            with units.usage_errors("--to-offset"):
                check_offset(to_offset, end)
            note(f"warning: offset {to_offset} is beyond the log, so the group skips all records.")
        reset_target = ResetTarget(to_earliest, moment_ms, shift_by, to_offset)
        plan = plan_reset(admin, logs, committed, reset_target)
        if group is not None and (reason := why_in_use(group)):
            if execute:
                raise typer.BadParameter(reason)
            report_expected_refusal(reason, dry_run=dry_run)
        if execute and plan:
            (admin.set_share_offsets if is_share else admin.set_offsets)(group_id, plan)
    # A share group may have processed records above its start offset, so its lag cannot be computed
    # from that offset. Use the lag that the broker reports.
    lags = {
        p: share_offsets[p].lag if p in share_offsets else logs.lag(p, committed.get(p))
        for p in plan
    }
    differences = {p: logs.difference(p, committed.get(p), new) for p, new in plan.items()}
    if json_output:
        print_json(
            {
                "group": group_id,
                "executed": execute,
                "new_group": is_new,
                "offsets": [
                    {
                        "topic": name,
                        "partition": index,
                        "current": committed.get((name, index)),
                        "new": plan[name, index],
                        "difference": differences[name, index],
                        "lag_before": lags[name, index],
                        "lag": logs.lag((name, index), plan[name, index]),
                    }
                    for name, index in plan
                ],
            }
        )
        return
    print_table(
        ["Topic", "#Partition", "#Current", "#Lag", "#New", "#Difference", "#Lag then"],
        [
            [
                name,
                str(index),
                number(committed.get((name, index))),
                number(lags[name, index]),
                str(new),
                _signed_text(differences[name, index]),
                number(logs.lag((name, index), new)),
            ]
            for (name, index), new in plan.items()
        ],
    )
    if not execute:
        action = "create the group" if is_new else "do it"
        say(f"Nothing is changed yet: add --execute to {action}.")
    elif is_new:
        say(f"Created the new group {visible(group_id)}. If that was a mistake:")
        say(f"  {visible(next_steps.command('group', 'delete', group_id, '--execute'))}")
    else:
        say("Done.")


def delete_offsets(
    group_id: GroupArgument,
    topics: Annotated[
        list[str],
        typer.Argument(metavar="TOPIC[:P,P…]…", help="All partitions of the topic, or some."),
    ],
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Delete a group's committed offsets for topics to which no member is subscribed.

    A consumer that reads them again starts where auto.offset.reset says. Without --execute, the
    command only shows the offsets. A share group must have no members, and deletes the offsets of
    whole topics.

    Examples:

      ottla group delete-offsets payments orders

      ottla group delete-offsets payments orders:0,1 --execute
    """
    execute = is_executed(dry_run, execute, by_default=False)
    with common.admin(bootstrap) as admin:
        is_share = _is_share_group(admin, group_id)
        if is_share and any(":" in text for text in topics):
            raise typer.BadParameter(
                "a share group deletes the offsets of whole topics; leave out the partitions"
            )
        committed = offsets_of(admin, group_id, is_share=is_share)
        partitions = _select_committed_partitions(committed, group_id, topics)
        if execute and is_share:
            admin.delete_share_offsets(group_id, sorted(set(topics)))
        elif execute:
            admin.delete_offsets(group_id, partitions)
        elif reason := _why_offsets_in_use(admin, group_id, {topic for topic, _ in partitions}):
            report_expected_refusal(reason, dry_run=dry_run)
    if json_output:
        print_json(
            {
                "group": group_id,
                "executed": execute,
                "offsets": [
                    {"topic": name, "partition": index, "committed": committed[name, index]}
                    for name, index in partitions
                ],
            }
        )
        return
    print_table(
        ["Topic", "#Partition", "#Start offset" if is_share else "#Committed"],
        [[name, str(index), number(committed[name, index])] for name, index in partitions],
    )
    say("Deleted." if execute else "Nothing is deleted yet: add --execute to do it.")


def offsets_of(
    admin: Admin, group_id: str, *, is_share: bool
) -> Mapping[TopicPartition, int | None]:
    """Return the committed offsets, or the start offsets of a share group.

    A start offset is None before the first fetch.
    """
    if is_share:
        return {p: offset.start_offset for p, offset in admin.share_offsets(group_id).items()}
    return admin.committed_offsets(group_id)


# ---- refusals


def why_in_use(group: GroupDescription) -> str | None:
    """Return why the group can be neither reset nor deleted, or None."""
    if group.is_idle:
        return None
    return (
        f"group {group.group_id} is {group.state} with {len(group.members)} members; stop its "
        "consumers first"
    )


def _why_offsets_in_use(admin: Admin, group_id: str, topics: set[str]) -> str | None:
    """Return why the group's offsets in these topics cannot be deleted, or None.

    This also returns None if the user may not describe the group's members.
    """
    from ottla.core.errors import ProtocolError

    with contextlib.suppress(ProtocolError):
        group = admin.describe_group(group_id)
        assigned_topics = {topic for member in group.members for topic, _ in member.partitions}
        if group.type == "share" or assigned_topics & topics:
            return why_in_use(group)
    return None


def _refuse_undescribable_topics(admin: Admin, group_id: str, *, is_share: bool) -> None:
    """Raise ProtocolError if the group has offsets in topics that the user may not describe.

    Otherwise --all-topics would silently reset only some of the group's topics.
    """
    from ottla.client.administration.hidden import has_hidden_offsets
    from ottla.core.errors import ErrorCode, ProtocolError

    if has_hidden_offsets(admin.cluster, group_id, is_share=is_share):
        raise ProtocolError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            f"group {group_id} has offsets in topics that you may not describe, so nothing is "
            "reset; ask for the right to read them, or name your topics with --topic",
        )


# ---- arguments


def _is_share_group(admin: Admin, group_id: str) -> bool:
    from ottla.core.errors import ErrorCode, ProtocolError

    try:
        group = _describe_if_exists(admin, group_id)
    except ProtocolError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        # The group cannot be described, because its members read a topic that the user may not see.
        # The list of groups still reports the group's type.
        return any(g.group_id == group_id and g.type == "share" for g in admin.list_groups())
    return group is not None and group.type == "share"


def _describe_if_exists(admin: Admin, group_id: str) -> GroupDescription | None:
    """Describe a group. Returns None if it does not exist yet."""
    from ottla.core.errors import ErrorCode, ProtocolError

    try:
        group = admin.describe_group(group_id)
    except ProtocolError as error:
        if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            return None
        raise
    return group


def _resolve_partitions(admin: Admin, topics: list[str]) -> list[TopicPartition]:
    """Return the partitions that arguments such as ``TOPIC`` or ``TOPIC:0,1`` select."""
    partitions: list[TopicPartition] = []
    for text in topics:
        name, indexes = _parse_topic_partitions(text)
        if indexes is None:
            indexes = [p.index for p in admin.describe_topic(name).partitions]
        partitions += [(name, index) for index in indexes]
    return sorted(set(partitions))


def _parse_topic_partitions(text: str) -> tuple[str, list[int] | None]:
    """Parse ``TOPIC`` or ``TOPIC:0,1``. The partitions are None if all are meant."""
    name, colon, partitions_text = text.partition(":")
    if not colon:
        return name, None
    with contextlib.suppress(ConfigError):
        if partitions_text.strip():
            return name, parse_partitions(partitions_text, name, _PARTITIONS_MAX)
    raise typer.BadParameter(f"'{text}': expected TOPIC:0,1 or TOPIC:0-9 with partition numbers")


def _select_committed_partitions(
    committed: Mapping[TopicPartition, int | None], group_id: str, topics: list[str]
) -> list[TopicPartition]:
    """Return the partitions with a committed offset that the arguments in `topics` select.

    Raises OttlaError if nothing is committed for a named topic or partition.
    """
    from ottla.core.errors import OttlaError

    selected_partitions: set[TopicPartition] = set()
    for text in topics:
        name, indexes = _parse_topic_partitions(text)
        if indexes is None:
            indexes = [index for topic, index in committed if topic == name]
        partitions = [(name, index) for index in indexes]
        missing = [str(index) for topic, index in partitions if (topic, index) not in committed]
        if not partitions or missing:
            where = f"partitions {', '.join(missing)} of topic" if missing else "topic"
            raise OttlaError(
                f"group '{group_id}' has committed nothing for {where} '{name}'; "
                f"to see what it has, run: {next_steps.command('group', 'describe', group_id)}"
            )
        selected_partitions.update(partitions)
    return sorted(selected_partitions)


def _parse_datetime_ms(text: str, *, execute: bool) -> int:
    moment = units.moment(text, "--to-datetime")
    units.note_reading(text, moment)
    local = units.as_local_time(text)
    if local is not None and (utc_offset := local.utcoffset()):
        choice = (
            f"write {local.replace(tzinfo=None).isoformat()}Z for UTC, or {local.isoformat()} for "
            "the zone of this machine"
        )
        # Ottla 0.2.0 read a time without a zone as local time, and old scripts may rely on that.
        # East of Greenwich, the same text in UTC is a later moment, so the reset would skip records
        # that such a script wants to read.
        if execute and utc_offset.total_seconds() > 0:
            raise typer.BadParameter(
                f"'{text}' has no time zone, and as UTC it skips records after that local time; "
                + choice,
                param_hint="--to-datetime",
            )
        note(f"warning: the time has no zone; {choice}.")
    if units.is_future(moment):
        note("warning: the time is in the future, so the group skips all earlier records.")
    return moment.timestamp_ms


def _unknown_group_text(admin: Admin, group_id: str) -> str:
    from difflib import get_close_matches

    from ottla.core.errors import OttlaError

    similar = []
    with contextlib.suppress(OttlaError):
        names = {group.group_id.lower(): group.group_id for group in admin.list_groups()}
        similar = [f"'{names[match]}'" for match in get_close_matches(group_id.lower(), names)]
    question = f" Did you mean {' or '.join(similar)}?" if similar else ""
    return visible(f"group '{group_id}' does not exist.{question}")


# ---- output


def _signed_text(value: int | None) -> str:
    return "-" if value is None else f"{value:+d}"


def number(value: int | None) -> str:
    """Format a number for a table. None becomes "-"."""
    return "-" if value is None else str(value)
