"""`ottla group reset-offsets | delete-offsets`: change the offsets from which a group consumes.

For a consumer group, these are its committed offsets. For a share group, they are the start offsets
of its partitions.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    is_executed,
    report_expected_refusal,
)
from ottla.cli.resources.offset_sources import (
    GivenOffsets,
    describe_if_exists,
    offsets_of,
    parse_topic_partitions,
    partitions_text,
    read_file,
    read_group,
    refuse_offsets_beyond_logs,
    refuse_undescribable_topics,
    refuse_unknown_partitions,
    unknown_group_text,
)
from ottla.cli.terminal import next_steps
from ottla.cli.terminal.output import note, print_json, print_table, say, visible
from ottla.client.inspection.group_lag import Logs, ResetTarget, existing, logs_of, plan_reset
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.text.offset_lists import NO_OFFSET, parse_offset_lists, undo_arguments
from ottla.core.text.positions import check_offset
lazy from ottla.cli.resources import offset_files
lazy from ottla.client.admin import Admin
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.inspection.plan_basis import basis_of, check_basis, group_basis_of
lazy from ottla.client.model import GroupDescription, OffsetSpec

GroupArgument = Annotated[str, typer.Argument(metavar="GROUP", help="Id of the group.")]
type _Plan = Mapping[TopicPartition, int | None]
"""The new offset of each partition. None deletes the group's offset."""


@dataclass(frozen=True, slots=True)
class _ResetGroup:
    """The state of a group before its reset."""

    group_id: str
    is_new: bool
    is_share: bool
    committed: Mapping[TopicPartition, int] = field(default_factory=dict)
    share_lags: Mapping[TopicPartition, int | None] = field(default_factory=dict)
    why_in_use: str | None = None

    def lag(self, logs: Logs, key: TopicPartition) -> int | None:
        # A share group may have processed records above its start offset, so its lag cannot be
        # computed from that offset. Use the lag that the broker reports.
        return self.share_lags.get(key, logs.lag(key, self.committed.get(key)))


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
    offset_lists: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="TOPIC:P=OFFSET,…",
            help="To an offset for each partition; 'none' deletes the offset. Repeatable.",
        ),
    ] = None,
    from_file: Annotated[
        str | None,
        typer.Option(
            "--from-file",
            metavar="FILE",
            help="To the offsets in a CSV of 'export-offsets' or Kafka's tool. - reads a pipe.",
        ),
    ] = None,
    from_group: Annotated[
        str | None,
        typer.Option(
            "--from-group",
            metavar="GROUP",
            help="To the offsets of this group. With --from-file, to its offsets in the file.",
        ),
    ] = None,
    export: Annotated[
        bool, typer.Option("--export", help="Print the new offsets as CSV, for --from-file.")
    ] = False,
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

    Without --execute, the command only shows the new offsets. With it, the command also prints how
    to undo the reset. An offset outside the log becomes its start or end, but an offset of a file
    or of another group is refused if it is beyond the end. A share group delivers all records from
    the new offset on, including those that it has accepted before. A group that does not exist is
    created, with a warning.

    Examples:

      ottla group reset-offsets payments --topic orders --to-earliest

      ottla group reset-offsets payments --all-topics --shift-by -100 --execute

      ottla group reset-offsets payments --topic orders:3 --to-datetime -2h --execute

      ottla group reset-offsets payments --from-file payments.csv --execute

      ottla group reset-offsets payments-v2 --from-group payments --execute

      ottla group reset-offsets workers --share --topic jobs --to-earliest --execute
    """
    execute = is_executed(dry_run, execute, by_default=False)
    topics = topic or []
    is_copy = from_file is not None or from_group is not None
    target_options = [to_earliest, to_latest, to_datetime is not None, shift_by is not None]
    if sum([*target_options, to_offset is not None, is_copy, bool(offset_lists)]) != 1:
        raise typer.BadParameter(
            "give one of --to-earliest, --to-latest, --to-datetime, --shift-by, --to-offset, "
            "--set, --from-file, --from-group"
        )
    if offset_lists and (topics or all_topics):
        raise typer.BadParameter("--set names its partitions; leave out --topic and --all-topics")
    if (topics and all_topics) or not (topics or all_topics or is_copy or offset_lists):
        raise typer.BadParameter("choose the partitions with --topic or --all-topics")
    if export and json_output:
        raise typer.BadParameter("--export and --json exclude each other")
    moment_ms = None if to_datetime is None else _parse_datetime_ms(to_datetime, execute=execute)
    given = None
    if offset_lists:
        with units.usage_errors("--set"):
            given = GivenOffsets("--set", parse_offset_lists(offset_lists))
    elif from_file is not None:
        given = read_file(from_file, from_group or group_id, topics)
    elif from_group == group_id:
        raise typer.BadParameter("--from-group needs another group than the one that is reset")
    with common.admin(bootstrap) as admin:
        # Check with several brokers that the metadata is current.
        admin.cluster.confirm(required=execute)
        if given is None and from_group is not None:
            given = read_group(admin, from_group, topics)
        group = _read_reset_group(admin, group_id, share=share)
        if given is None:
            partitions = _partitions_to_reset(admin, group, topics)
        else:
            refuse_unknown_partitions(admin, given)
            partitions = sorted(given.offsets)
        if group.is_new:
            note(f"warning: {unknown_group_text(admin, group_id)}")
        described = admin.describe_topics(sorted({name for name, _ in partitions}))
        # `logs` has the start and end offset of each partition.
        logs = logs_of(admin, partitions)
        if to_offset is not None and to_offset > (end := max(logs.ends.values(), default=0)):
            with units.usage_errors("--to-offset"):
                check_offset(to_offset, end)
            note(f"warning: offset {to_offset} is beyond the log, so the group skips all records.")
        plan: _Plan
        if given is None:
            reset_target = ResetTarget(to_earliest, moment_ms, shift_by, to_offset)
            plan = plan_reset(admin, logs, group.committed, reset_target)
        else:
            if is_copy:
                refuse_offsets_beyond_logs(given, logs)
            if is_copy and not topics:
                _check_omitted_partitions(admin, group, given, is_file=from_file is not None)
            plan = _plan_given_offsets(admin, group, logs, given)
        if group.why_in_use:
            if execute:
                raise typer.BadParameter(group.why_in_use)
            report_expected_refusal(group.why_in_use, dry_run=dry_run)
        if execute:
            targets = {p: offset for p, offset in plan.items() if offset is not None}
            covered = partitions if topics or offset_lists else None
            basis = basis_of(
                described,
                all_partitions=given is None and not any(":" in text for text in topics),
                targets=dict.fromkeys(targets, OffsetSpec.EARLIEST) if to_earliest else targets,
                group=group_basis_of(group_id, group.committed, covered, is_share=group.is_share),
            )
            plan = {**plan, **check_basis(admin, basis)}
            _apply(admin, group, plan)
    outcome = _outcome_text(group, plan, execute=execute)
    try:
        if json_output:
            print_json(_plan_document(group, logs, plan, execute=execute))
        elif export:
            offset_files.print_csv(offset_files.csv_text({group_id: plan}, with_group=False))
            note(outcome)
        else:
            _print_plan(group, logs, plan)
            say(outcome)
    except typer.Exit:  # standard output has failed
        if execute:
            note(outcome)
        raise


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


# ---- the steps of a reset


def _read_reset_group(admin: Admin, group_id: str, *, share: bool) -> _ResetGroup:
    group = describe_if_exists(admin, group_id)
    if group is None:
        return _ResetGroup(group_id, is_new=True, is_share=share)
    is_share = group.type == "share"
    if share and not is_share:
        raise typer.BadParameter(f"group {group_id} exists, and is not a share group")
    share_offsets = admin.share_offsets(group_id) if is_share else {}
    starts = {p: o.start_offset for p, o in share_offsets.items() if o.start_offset is not None}
    return _ResetGroup(
        group_id,
        # Apache Kafka before release 4 describes an unknown group as Dead, instead of returning an
        # error.
        is_new=group.state == "Dead",
        is_share=is_share,
        committed=starts if is_share else admin.committed_offsets(group_id),
        share_lags={p: offset.lag for p, offset in share_offsets.items()},
        why_in_use=why_in_use(group),
    )


def _partitions_to_reset(
    admin: Admin, group: _ResetGroup, topics: list[str]
) -> list[TopicPartition]:
    """Return the partitions that `topics` selects, or else all those of the group's topics."""
    if topics:
        return _resolve_partitions(admin, topics)
    if group.is_new:
        raise typer.BadParameter(
            f"{unknown_group_text(admin, group.group_id)} To create it, name the topics with "
            "--topic"
        )
    refuse_undescribable_topics(admin, group.group_id, is_share=group.is_share)
    if partitions := existing(admin, sorted({*group.committed, *group.share_lags})):
        described = admin.describe_topics(sorted({name for name, _ in partitions}))
        return sorted((topic.name, p.index) for topic in described for p in topic.partitions)
    raise typer.BadParameter(
        f"group {group.group_id} has committed no offsets; name the topics with --topic"
    )


def _check_omitted_partitions(
    admin: Admin, group: _ResetGroup, given: GivenOffsets, *, is_file: bool
) -> None:
    """Report the group's partitions that `given` lacks. A file may be cut off, so it is refused."""
    omitted = existing(admin, group.committed.keys() - given.offsets.keys())
    if not omitted:
        return
    text = f"{given.source} has no offset for {partitions_text(omitted)}"
    if is_file:
        raise OttlaError(
            f"{text}, where the group has one, so nothing is reset. If the file is complete, name "
            "the topics to reset with --topic"
        )
    note(f"warning: {text}, so these offsets stay.")


def _plan_given_offsets(admin: Admin, group: _ResetGroup, logs: Logs, given: GivenOffsets) -> _Plan:
    """Plan a reset to the given offsets. Warns about those that are outside their logs."""
    wanted = {p: offset for p, offset in given.offsets.items() if offset is not None}
    planned = plan_reset(admin, logs, group.committed, ResetTarget(offsets=wanted))
    if early := [p for p in wanted if wanted[p] < planned[p]]:
        note(
            f"warning: the records at the wanted offsets of {partitions_text(early)} are deleted, "
            "so the group continues at the oldest record there."
        )
    if late := [p for p in wanted if wanted[p] > planned[p]]:
        note(
            f"warning: the wanted offsets of {partitions_text(late)} are beyond the log, so the "
            "group skips all records there."
        )
    plan = {p: planned.get(p) for p in sorted(given.offsets)}
    topics = {topic for topic, _ in _deleted_offsets(group, plan)} if group.is_share else set()
    if lost := [p for p in group.committed if p[0] in topics and p not in plan]:
        raise OttlaError(
            f"a share group deletes only the offsets of whole topics, which would include "
            f"{partitions_text(lost)}; give an offset instead of '{NO_OFFSET}'"
        )
    return plan


def _deleted_offsets(group: _ResetGroup, plan: _Plan) -> list[TopicPartition]:
    return [p for p, offset in plan.items() if offset is None and p in group.committed]


def _apply(admin: Admin, group: _ResetGroup, plan: _Plan) -> None:
    """Make the changes of a plan. If that fails, print how to restore the offsets."""
    deleted = _deleted_offsets(group, plan)
    offsets = {p: offset for p, offset in plan.items() if offset is not None}
    try:
        if deleted and group.is_share:
            admin.delete_share_offsets(group.group_id, sorted({topic for topic, _ in deleted}))
        elif deleted:
            admin.delete_offsets(group.group_id, deleted)
        if offsets:
            set_offsets = admin.set_share_offsets if group.is_share else admin.set_offsets
            set_offsets(group.group_id, offsets)
    except OttlaError, KeyboardInterrupt:
        # The coordinator accepts or refuses each partition on its own, and a response can be lost.
        note(f"Some offsets may be changed. To undo that:\n  {visible(_undo_command(group, plan))}")
        raise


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
    with contextlib.suppress(ProtocolError):
        group = admin.describe_group(group_id)
        assigned_topics = {topic for member in group.members for topic, _ in member.partitions}
        if group.type == "share" or assigned_topics & topics:
            return why_in_use(group)
    return None


# ---- arguments


def _is_share_group(admin: Admin, group_id: str) -> bool:
    try:
        group = describe_if_exists(admin, group_id)
    except ProtocolError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        # The group cannot be described, because its members read a topic that the user may not see.
        # The list of groups still reports the group's type.
        return any(g.group_id == group_id and g.type == "share" for g in admin.list_groups())
    return group is not None and group.type == "share"


def _resolve_partitions(admin: Admin, topics: list[str]) -> list[TopicPartition]:
    """Return the partitions that arguments such as ``TOPIC`` or ``TOPIC:0,1`` select."""
    partitions: list[TopicPartition] = []
    for text in topics:
        name, indexes = parse_topic_partitions(text)
        if indexes is None:
            indexes = [p.index for p in admin.describe_topic(name).partitions]
        partitions += [(name, index) for index in indexes]
    return sorted(set(partitions))


def _select_committed_partitions(
    committed: Mapping[TopicPartition, int | None], group_id: str, topics: list[str]
) -> list[TopicPartition]:
    """Return the partitions with a committed offset that the arguments in `topics` select.

    Raises OttlaError if nothing is committed for a named topic or partition.
    """
    selected_partitions: set[TopicPartition] = set()
    for text in topics:
        name, indexes = parse_topic_partitions(text)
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


# ---- output


def _undo_command(group: _ResetGroup, plan: _Plan) -> str:
    if group.is_new:
        return next_steps.command("group", "delete", group.group_id, "--execute")
    words = undo_arguments(group.group_id, {p: group.committed.get(p) for p in plan})
    return next_steps.command(*words)


def _outcome_text(group: _ResetGroup, plan: _Plan, *, execute: bool) -> str:
    if not execute:
        action = "create the group" if group.is_new else "do it"
        return f"Nothing is changed yet: add --execute to {action}."
    outcome = "Done. To undo it:"
    if group.is_new:
        outcome = f"Created the new group {visible(group.group_id)}. If that was a mistake:"
    return f"{outcome}\n  {visible(_undo_command(group, plan))}"


def _plan_document(
    group: _ResetGroup, logs: Logs, plan: _Plan, *, execute: bool
) -> dict[str, object]:
    return {
        "group": group.group_id,
        "executed": execute,
        "new_group": group.is_new,
        "offsets": [
            {
                "topic": key[0],
                "partition": key[1],
                "current": group.committed.get(key),
                "new": new,
                "difference": logs.difference(key, group.committed.get(key), new),
                "lag_before": group.lag(logs, key),
                "lag": logs.lag(key, new),
            }
            for key, new in plan.items()
        ],
        "undo": _undo_command(group, plan) if execute else None,
    }


def _print_plan(group: _ResetGroup, logs: Logs, plan: _Plan) -> None:
    print_table(
        ["Topic", "#Partition", "#Current", "#Lag", "#New", "#Difference", "#Lag then"],
        [
            [
                key[0],
                str(key[1]),
                number(group.committed.get(key)),
                number(group.lag(logs, key)),
                number(new),
                _signed_text(logs.difference(key, group.committed.get(key), new)),
                number(logs.lag(key, new)),
            ]
            for key, new in plan.items()
        ],
    )


def _signed_text(value: int | None) -> str:
    return "-" if value is None else f"{value:+d}"


def number(value: int | None) -> str:
    """Format a number for a table. None becomes "-"."""
    return "-" if value is None else str(value)
