"""`ottla topic delete | delete-records | undelete`, and `ottla topic list --deleted`.

Ottla keeps the logs of a deleted topic for a while (`ottla.topic.undelete.ms`), during which the
topic can be *undeleted*. To *purge* a topic is to remove those logs at once.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Final

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption, TopicArgument
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.output import fail, note, print_json, print_table, say
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.text.positions import time_text
lazy from ottla.client.admin import Admin
lazy from ottla.client.administration.deleted import keeps_deleted_topics
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.inspection.log_gaps import count_in_ranges
lazy from ottla.client.inspection.plan_basis import unchanged_topics
lazy from ottla.client.model import OffsetSpec
lazy from ottla.core.configs.topic_configs import DELETION_PROTECTION
lazy from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from ottla.core.identifiers import uuid_text
lazy from ottla.protocol.calls.mirror import STOPPED
lazy from ottla.protocol.extensions.archive_names import MIRROR_SETTING
lazy from ottla.protocol.extensions.deleted_topics import UndeletableTopic, deleted_name

LOOK_SECONDS: Final = 3.0
"""The time-out of optional requests, whose results only improve a prompt or a check."""
LEADERS_SECONDS: Final = 10.0
"""How long an undeletion waits until all partitions can be read."""
_INTERNAL_TOPICS: Final = {
    "__consumer_offsets": "all groups and their committed offsets",
    "__transaction_state": "the state of all transactions",
    "__share_group_state": "the progress of all share groups",
}
_SCHEMAS_TOPIC_DESCRIPTION: Final = (
    "the schema registry, whose ids the records of other topics need"
)

IdOption = Annotated[
    str | None,
    typer.Option(
        "--id",
        metavar="ID",
        help="Which deleted topic of this name, as 'ottla topic list --deleted' shows it.",
    ),
]
NamesArgument = Annotated[list[str], typer.Argument(metavar="TOPIC", help="One or more topics.")]


def delete(
    names: NamesArgument,
    if_exists: Annotated[
        bool, typer.Option("--if-exists", help="Do nothing if the topic does not exist.")
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    purge: Annotated[
        bool,
        typer.Option(
            "--purge",
            help="Keep nothing for an undeletion. Also for a topic that is deleted already.",
        ),
    ] = False,
    topic_id: IdOption = None,
    yes: YesOption = False,
) -> None:
    """Delete topics with all their records.

    By default, 'ottla topic undelete' can bring a topic back for a day, and its records stay on the
    disks for that time. --purge frees the space at once.

    On a terminal, the command shows what it deletes and asks first. Internal topics, the audit
    topic and the schema registry's topic need --execute.

    Examples:

      ottla topic delete orders

      ottla topic delete orders payments --if-exists --yes

      ottla topic delete orders --purge
    """
    if topic_id is not None and not (purge and len(names) == 1):
        raise typer.BadParameter("--id needs --purge and one topic")
    has_execute_option, execute = execute, is_executed(dry_run, execute, by_default=True)
    results: list[dict[str, Any]] = []
    failure: ProtocolError | None = None
    with common.admin(bootstrap) as admin:
        if execute and not has_execute_option:
            _refuse_internal_topics(bootstrap, names)
        # Check that the metadata is current. The controller validates an ordinary deletion itself.
        # A purge chooses between a live and a deleted topic by the broker's topic list, so a
        # majority of the brokers must confirm that list.
        admin.cluster.confirm(None if purge else [], required=execute and purge)
        deleted = _topics_to_purge(admin, names, topic_id) if purge else {}
        if not execute or must_ask(yes):
            _warn_of_stopped_mirror_topics(bootstrap, names)
        if execute and must_ask(yes):
            with unchanged_topics(admin, {*names}.difference(deleted)):
                lines = _deletion_lines(admin, bootstrap, names, deleted)
                confirm(lines, "Purge" if purge else "Delete")
        for name in names:
            try:
                if not execute:
                    if name not in deleted:
                        admin.describe_topic(name)
                        _check_deletion_allowed(bootstrap, name, only_records=False)
                elif name in deleted:
                    admin.purge_topic(deleted[name])
                else:
                    _delete(admin, name, purge=purge)
            except ProtocolError as error:
                is_missing = error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                if not (is_missing and if_exists):
                    failure = error
                    break
                results.append({"name": name, "deleted": False})
                if not json_output:
                    say(f"Topic {name} does not exist.")
                continue
            results.append({"name": name, "deleted": execute})
            if not json_output:
                action = "purged" if purge else "deleted"
                say(
                    f"{action.title()} topic {name}."
                    if execute
                    else f"Topic {name} would be {action}."
                )
        if execute and not (purge or json_output):
            _note_how_to_undelete(
                bootstrap, {result["name"] for result in results if result["deleted"]}
            )
    if json_output:
        print_json(results)
    if failure is not None:
        raise failure


def _delete(admin: Admin, name: str, *, purge: bool) -> None:
    topic_id = admin.describe_topic(name).topic_id if purge else None
    admin.delete_topic(name)
    # The list of deleted topics may hide this one, so purge it by its id.
    if topic_id is not None and keeps_deleted_topics(admin.cluster):
        admin.delete_topic(deleted_name(name, topic_id))


def _topics_to_purge(
    admin: Admin, names: Sequence[str], topic_id: str | None
) -> dict[str, UndeletableTopic]:
    """Return the deleted topics that --purge refers to.

    Without --id, a name refers to the live topic of that name if one exists. Such names are left
    out of the result.
    """
    deleted = admin.list_deleted_topics()
    if topic_id is not None:
        return {names[0]: _select_deleted_topic(deleted, names[0], topic_id)}
    only_deleted = {topic.name for topic in deleted} - {
        t.name for t in admin.list_topics(internal=True)
    }
    return {
        name: _select_deleted_topic(deleted, name, None) for name in names if name in only_deleted
    }


def _deletion_lines(
    admin: Admin,
    bootstrap: str | None,
    names: Sequence[str],
    deleted: Mapping[str, UndeletableTopic],
) -> Iterator[str]:
    """Yield a line about each topic for the prompt. `deleted` has the deleted topics to purge."""
    existing = {topic.name: topic for topic in admin.list_topics(internal=True)}
    for name in names:
        if name in deleted:
            yield f"Topic {name}, deleted at {_time_text(deleted[name].deleted_timestamp_ms)}"
        elif name in existing:
            count, size = len(existing[name].partitions), "an unknown number of records"
            with _best_effort_admin(bootstrap) as optional_admin:
                records = _record_count_upper_bound(optional_admin, name, count)
                size = f"up to {_count_with_noun(records, 'record')}"
            yield (
                f"Topic {name}: {_count_with_noun(count, 'partition')}, {size}, "
                "and the groups' offsets"
            )


def _warn_of_stopped_mirror_topics(bootstrap: str | None, names: Sequence[str]) -> None:
    """Warn of each topic that a mirror has stopped copying from another cluster."""
    for name in names:
        with _best_effort_admin(bootstrap) as admin:
            if (mirror := admin.mirror_of(name)) and mirror.state == STOPPED:
                note(f"Topic {name} is a stopped copy. Its source may no longer have its records.")


def _note_how_to_undelete(bootstrap: str | None, names: set[str]) -> None:
    """Print until when each of these deleted topics can be undeleted, and how to purge it."""
    with _best_effort_admin(bootstrap) as admin:
        for name, topic in {topic.name: topic for topic in admin.list_deleted_topics()}.items():
            if name in names and not topic.is_erased:
                until = _time_text(topic.until_timestamp_ms)
                note(
                    f"'ottla topic undelete {name}' brings it back until {until}, unless a disk "
                    f"is full or becomes full. To free its space now, run 'ottla topic delete "
                    f"{name} --purge --id={uuid_text(topic.topic_id)}'."
                )


def delete_records(
    name: TopicArgument,
    before: Annotated[
        str,
        typer.Option(
            "--before",
            metavar="OFFSET|TIME",
            help="The first offset to keep, or a time such as -7d or '2026-01-31 12:00' (UTC). "
            "'end' deletes all committed records.",
        ),
    ],
    partition: Annotated[
        list[int] | None,
        typer.Option(
            "--partition",
            min=0,
            help="Repeatable. Default: all partitions, if --before is a time or 'end'.",
        ),
    ] = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Delete the oldest records of a topic, but keep the topic.

    This cannot be undone. On a terminal, the command shows what it deletes and asks first.

    Examples:

      ottla topic delete-records orders --before end

      ottla topic delete-records orders --partition 2 --before 1000

      ottla topic delete-records orders --before -7d --dry-run
    """
    has_execute_option, execute = execute, is_executed(dry_run, execute, by_default=True)
    position = units.end_position(before, "--before")
    deletes_all = position.kind == "latest"
    if position.kind == "offset" and not partition:
        raise typer.BadParameter("an offset belongs to one partition: choose it with --partition")
    if position.moment is not None:
        units.note_reading(before, position.moment)
        if units.is_future(position.moment):
            raise typer.BadParameter(f"'{before}' is in the future; 'end' deletes all records")
    offset = OffsetSpec.LATEST if position.offset is None else position.offset
    with common.admin(bootstrap) as admin:
        # Check with several brokers that the metadata is current.
        admin.cluster.confirm([name], required=execute)
        indexes = partition or [p.index for p in admin.describe_topic(name).partitions]
        before_offsets: dict[TopicPartition, int] = {(name, index): offset for index in indexes}
        if position.moment is not None:
            # Read the end offsets before searching by time. If the search finds no record, all up
            # to the end is deleted, and a later end could include a record that arrived after the
            # search.
            ends = admin.deletable_ends(before_offsets)
            offsets_at_time = admin.list_offsets(
                dict.fromkeys(before_offsets, position.moment.timestamp_ms)
            )
            before_offsets = {
                key: ends[key] if result.offset is None else min(result.offset, ends[key])
                for key, result in offsets_at_time.items()
            }
        # Brokers refuse to delete records of Kafka's internal topics in any case.
        if execute and not has_execute_option and name not in _INTERNAL_TOPICS:
            _refuse_internal_topics(bootstrap, [name])
        if execute and must_ask(yes):
            ranges = _deletable_ranges(admin, before_offsets)
            lines = (
                f"Partition {index} of {name}: offsets {offsets.start} to {offsets.stop - 1}"
                for (_, index), offsets in sorted(ranges.items())
                if offsets
            )
            with unchanged_topics(admin, [name]):
                confirm(lines, "Delete these records for good")
            # Delete only the offsets that were shown, and keep records that arrived during the
            # prompt.
            if deletes_all:
                before_offsets = {key: offsets.stop for key, offsets in ranges.items()}
        if execute:
            start_offsets = admin.delete_records(before_offsets)
        else:
            start_offsets = {
                key: offsets.stop
                for key, offsets in _deletable_ranges(admin, before_offsets).items()
            }
            _check_deletion_allowed(bootstrap, name, only_records=True)
            if beyond := [
                key[1] for key, end in start_offsets.items() if before_offsets[key] > end
            ]:
                fail(f"offset {offset} is beyond the end of partition {beyond[0]} of {name}")
                raise typer.Exit(1)
    if json_output:
        print_json(
            [
                {"topic": name, "partition": index, "low_watermark": start_offsets[name, index]}
                for index in sorted(indexes)
            ]
        )
        return
    for index in sorted(indexes):
        begins = "begins" if execute else "would begin"
        say(f"Partition {index} of {name} {begins} at offset {start_offsets[name, index]}.")


def _check_deletion_allowed(bootstrap: str | None, name: str, *, only_records: bool) -> None:
    """Raise ProtocolError if the topic's settings forbid the deletion.

    Kafka's DeleteTopics and DeleteRecords requests have no dry run, so `--dry-run` uses this check
    instead. If the settings cannot be read, it only prints a warning.
    """
    values = None
    with _best_effort_admin(bootstrap) as admin:
        keys = [DELETION_PROTECTION, "cleanup.policy", MIRROR_SETTING]
        entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, name), keys)
        values = {entry.name: (entry.value or "").strip().lower() for entry in entries}
    reason = None
    if values is None:
        note(f"warning: the settings of {name} cannot be read, and may forbid the deletion.")
    elif values.get(DELETION_PROTECTION) == "true":
        reason = f"is protected by {DELETION_PROTECTION}"
    elif only_records and MIRROR_SETTING in values:
        reason = "is a mirror's read-only copy"
    elif only_records and values.get("cleanup.policy") == "compact":
        reason = "has a cleanup.policy without delete"
    if reason is not None:
        raise ProtocolError(ErrorCode.POLICY_VIOLATION, f"topic '{name}' {reason}")


def _deletable_ranges(
    admin: Admin, before: Mapping[TopicPartition, int]
) -> dict[TopicPartition, range]:
    """Return each partition's offsets that a deletion up to `before` would remove."""
    starts = admin.list_offsets(dict.fromkeys(before, OffsetSpec.EARLIEST))
    ends = admin.deletable_ends(before)
    ranges = {}
    for key, offset in before.items():
        start, end = starts[key].offset or 0, ends[key]
        stop = end if offset == OffsetSpec.LATEST else min(max(offset, start), end)
        ranges[key] = range(start, stop)
    return ranges


def _record_count_upper_bound(admin: Admin, name: str, partition_count: int) -> int:
    """Return an upper bound of a topic's number of records.

    This counts offsets, so it includes transaction markers and records that compaction has removed.
    """
    everything = {(name, index): OffsetSpec.LATEST for index in range(partition_count)}
    return sum(count_in_ranges(admin.cluster, _deletable_ranges(admin, everything)).values())


def undelete(
    name: TopicArgument,
    topic_id: IdOption = None,
    new_name: Annotated[
        str | None,
        typer.Option("--as", metavar="NAME", help="Another name, if a new topic has the old one."),
    ] = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Bring back a deleted topic with its records, its settings and the offsets of its groups.

    This is possible for a day, or for the controllers' ottla.topic.undelete.ms. If a client has
    created the name again, use --as: both topics then keep their records. The exit code is 1 if a
    partition cannot be read afterwards.

    Only the user who deleted the topic, or an administrator of the cluster, can undelete it.

    Examples:

      ottla topic undelete orders

      ottla topic undelete orders --as orders-before
    """
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        topic = _select_deleted_topic(admin.list_deleted_topics(), name, topic_id)
        name = new_name or name
        admin.undelete_topic(topic, name, validate_only=not execute)
        fault = (
            _await_undeleted_readable(admin, bootstrap, name, topic.partition_count)
            if execute
            else None
        )
    if execute and name != topic.name:
        _note_successor(bootstrap, topic.name, name)
    if json_output:
        print_json({"name": name, "topic_id": uuid_text(topic.topic_id), "undeleted": execute})
    else:
        summary = f"Undeleted topic {name}" if execute else f"Topic {name} could be undeleted"
        say(f"{summary}: {_count_with_noun(topic.partition_count, 'partition')}.")
    if fault is not None:
        fail(fault)
        raise typer.Exit(1)


def _note_successor(bootstrap: str | None, former_name: str, name: str) -> None:
    """Print a note if another topic has the former name of the undeleted topic `name`."""
    with _best_effort_admin(bootstrap) as admin:
        admin.describe_topic(former_name)
        note(
            f"Clients of {former_name} still use the newer topic of that name, which has not "
            f"inherited the partitions and settings of {name}. Compare them with 'ottla topic "
            "describe'."
        )


def _await_undeleted_readable(
    admin: Admin, bootstrap: str | None, name: str, count: int
) -> str | None:
    """Wait until an undeleted topic's partitions can be read.

    Returns None on success, or an error message if some cannot be read within `LEADERS_SECONDS`.

    If the offsets cannot be read, the `with` block ends silently and the rest runs.
    """
    with _best_effort_admin(bootstrap, LEADERS_SECONDS) as waiting_admin:
        _record_count_upper_bound(waiting_admin, name, count)
        _note_open_transactions(bootstrap, name, count)
        return None
    leaderless = [
        partition.index
        for partition in admin.describe_topic(name).partitions
        if partition.leader_id is None
    ]
    if not leaderless:
        return f"the leaders of {name} do not respond yet: see 'ottla topic describe {name}'"
    return (
        f"the partitions {leaderless} of {name} have no leader, because no live broker has all "
        "their records. Start the brokers that are down. If all run, the folders are gone, for "
        "example because a disk filled; to continue with what is left, run 'ottla leader elect "
        f"--topic {name} --unclean'"
    )


def _note_open_transactions(bootstrap: str | None, name: str, count: int) -> None:
    with _best_effort_admin(bootstrap) as admin:
        producers = admin.describe_producers([(name, index) for index in range(count)])
        if admin.find_hanging_transactions(producers, 0):
            note(
                f"Transactions are open in {name} that no coordinator will end. Consumers "
                "with read_committed wait for them: run 'ottla txn find-hanging --topic "
                f"{name} --older-than 0'."
            )


def list_deleted(admin: Admin, *, json_output: bool) -> None:
    topics = admin.list_deleted_topics()
    if json_output:
        print_json([topic.as_json() for topic in topics])
    elif topics:
        print_table(
            ["Topic", "Id", "#Partitions", "Deleted", "Kept until"],
            [
                [
                    topic.name,
                    uuid_text(topic.topic_id),
                    str(topic.partition_count),
                    _time_text(topic.deleted_timestamp_ms),
                    _kept_until_text(topic),
                ]
                for topic in topics
            ],
        )
    else:
        say("No topic can be undeleted.")


def _kept_until_text(topic: UndeletableTopic) -> str:
    if topic.is_erased:
        return "erased: cannot be undeleted"
    until = _time_text(topic.until_timestamp_ms)
    if count := topic.erased_partition_count:
        return f"{until} ({_count_with_noun(count, 'partition')} erased)"
    return until


def _select_deleted_topic(
    deleted: Iterable[UndeletableTopic], name: str, topic_id: str | None
) -> UndeletableTopic:
    """Return the one deleted topic with this name and id, or raise ProtocolError."""
    by_id = {uuid_text(topic.topic_id): topic for topic in deleted if topic.name == name}
    matches = [topic for text, topic in by_id.items() if topic_id in (None, text)]
    if len(matches) == 1:
        return matches[0]
    if not by_id:
        raise ProtocolError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"no deleted topic '{name}' is kept: it was not deleted, is undeleted already, was "
            "purged, or was deleted longer ago than the controllers' ottla.topic.undelete.ms; or "
            "only an administrator may see it, since the cluster does not know you as the user "
            "who deleted it",
        )
    choices = ", ".join(
        f"--id {text} (deleted at {_time_text(topic.deleted_timestamp_ms)})"
        for text, topic in by_id.items()
    )
    raise ProtocolError(ErrorCode.INVALID_REQUEST, f"choose a deleted topic '{name}': {choices}")


def _refuse_internal_topics(bootstrap: str | None, names: Sequence[str]) -> None:
    """End the command if one of the topics stores the cluster's own state, schemas or audit log."""
    contents = {**_INTERNAL_TOPICS, "_schemas": _SCHEMAS_TOPIC_DESCRIPTION}
    contents[AUDIT_TOPIC] = "the audit log"
    with _best_effort_admin(bootstrap) as admin:
        for broker in admin.describe_cluster().brokers[:1]:
            for entry in admin.describe_configs(
                ConfigResource(ResourceKind.BROKER, str(broker.broker_id))
            ):
                if entry.name == "audit.log.topic" and entry.value:
                    contents[entry.value] = "the audit log"
                elif entry.name == "http.schemas.topic" and entry.value:
                    contents[entry.value] = _SCHEMAS_TOPIC_DESCRIPTION
    for name in names:
        if name in contents:
            fail(f"topic '{name}' contains {contents[name]}: nothing is deleted without --execute")
            raise typer.Exit(1)


@contextlib.contextmanager
def _best_effort_admin(bootstrap: str | None, seconds: float = LOOK_SECONDS) -> Iterator[Admin]:
    """Yield an admin client for optional requests. If one fails, the block ends silently."""
    with contextlib.suppress(OttlaError), common.admin(bootstrap, seconds) as admin:
        yield admin


def _count_with_noun(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def _time_text(timestamp_ms: int) -> str:
    return time_text(timestamp_ms // 1000 * 1000)
