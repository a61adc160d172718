"""`ottla topic create | list | describe | add-partitions`.

topic_deletion.py implements the commands that delete and undelete.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated, Any

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption, TopicArgument
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.options.units import setting_value
from ottla.cli.resources import topic_deletion
from ottla.cli.resources.similar_topics import suggesting_topics
from ottla.cli.resources.topic_deletion import NamesArgument
from ottla.cli.terminal.output import note, print_json, print_table, say, suggest, visible
lazy from ottla.client.admin import Admin
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.inspection.activity import PartitionActivity, activity_of
lazy from ottla.client.inspection.survey import with_known_moves
lazy from ottla.client.model import (
    ConfigEntry,
    CreatedTopic,
    NewTopic,
    OffsetSpec,
    PartitionDescription,
    TopicDescription,
)
lazy from ottla.core.configs.repartition import repartition_risk
lazy from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from ottla.core.identifiers import NIL_UUID, topic_name_fault, uuid_text
lazy from ottla.core.text.units import bytes_text

app = typer.Typer(no_args_is_help=True)


@app.callback()
def topic() -> None:
    """Create, list, describe, grow, delete and undelete topics, or delete their oldest records."""


@app.command()
def create(
    names: NamesArgument,
    partitions: Annotated[
        int | None,
        typer.Option("--partitions", "-p", min=1, help="Default: the cluster's default."),
    ] = None,
    replication_factor: Annotated[
        int | None,
        typer.Option(
            "--replication-factor",
            "-r",
            min=1,
            help="Replicas of each partition. Default: the cluster's default.",
        ),
    ] = None,
    config: Annotated[
        list[str] | None,
        typer.Option(
            "--config",
            "-c",
            metavar="KEY=VALUE",
            help="A setting of the topic, for example retention.ms=7d. Repeatable.",
        ),
    ] = None,
    if_not_exists: Annotated[
        bool, typer.Option("--if-not-exists", help="Do nothing if the topic exists.")
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Create topics.

    Examples:

      ottla topic create orders

      ottla topic create orders --partitions 6 --replication-factor 3

      ottla topic create audit -p 1 -c cleanup.policy=compact -c min.insync.replicas=2
    """
    execute = is_executed(dry_run, execute, by_default=True)
    configs = dict(_parse_config(text) for text in config or [])
    for name in names:
        fault = topic_name_fault(name)
        if fault is not None:
            raise typer.BadParameter(f"'{name}' is not a legal topic name: {fault}")
    results: list[dict[str, Any]] = []
    failure: ProtocolError | None = None
    with common.admin(bootstrap) as admin:
        # Use the broker with the newest metadata. A request to a broker that is cut off from the
        # cluster would only time out.
        admin.cluster.confirm([], required=False)
        for name in names:
            new_topic = NewTopic(name, partitions or -1, replication_factor or -1, configs)
            try:
                (created,) = admin.create_topics([new_topic], validate_only=not execute)
                # If a response is lost, the client retries and treats TOPIC_ALREADY_EXISTS as
                # success. That result has no topic id and no partition count. Somebody else may
                # have created the topic, so check that it matches the request.
                is_assumed = created.partitions < 0 and created.topic_id == NIL_UUID
                if execute and is_assumed and not _matches_existing_topic(admin, new_topic):
                    raise ProtocolError(
                        ErrorCode.TOPIC_ALREADY_EXISTS, f"topic '{name}' exists already"
                    )
            except ProtocolError as error:
                exists = error.code is ErrorCode.TOPIC_ALREADY_EXISTS
                if not (exists and if_not_exists):
                    failure = error
                    break
                results.append({"name": name, "created": False})
                if not json_output:
                    say(f"Topic {name} exists already.")
                continue
            results.append(
                {
                    "name": name,
                    "created": execute,
                    "topic_id": uuid_text(created.topic_id),
                    "partitions": created.partitions,
                    "replication_factor": created.replication_factor,
                }
            )
            if not json_output:
                summary = f"Created topic {name}" if execute else f"Topic {name} could be created"
                say(f"{summary}{_partitions_text(created)}.")
    if json_output:
        print_json(results)
    if failure is not None:
        raise failure


@app.command(name="list")
def list_topics(
    internal: Annotated[
        bool, typer.Option("--internal", help="Also list internal topics.")
    ] = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    deleted: Annotated[
        bool, typer.Option("--deleted", help="List the topics that can be undeleted instead.")
    ] = False,
    names_only: NamesOption = False,
) -> None:
    """List all topics.

    Examples:

      ottla topic list

      ottla topic list --internal --json

      ottla topic list --deleted
    """
    with common.admin(bootstrap) as admin:
        if names_only:
            listed = (
                admin.list_deleted_topics() if deleted else admin.list_topics(internal=internal)
            )
            print_names((topic.name for topic in listed), json_output=json_output)
            return
        if deleted:
            topic_deletion.list_deleted(admin, json_output=json_output)
            return
        topics = with_known_moves(admin, admin.list_topics(internal=internal))
    if json_output:
        print_json([_topic_json(topic) for topic in topics])
    elif topics:
        print_table(
            ["Topic", "#Partitions", "#Replicas", "Health"],
            [
                [
                    topic.name,
                    str(len(topic.partitions)),
                    str(topic.replication_factor),
                    _health_text(topic),
                ]
                for topic in topics
            ],
        )
    else:
        suggest("There are no topics; 'ottla topic create NAME' creates one.")


@app.command()
def describe(
    names: NamesArgument,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the partitions of topics with their leaders, replicas, offsets and settings.

    The size is that on the leader's disk. The rates are the writes of the last 10 to 20 seconds.

    Examples:

      ottla topic describe orders

      ottla topic describe orders payments --json
    """
    with common.admin(bootstrap) as admin:
        with suggesting_topics(admin, names):
            topics = with_known_moves(admin, admin.describe_topics(names))
        activity = activity_of(admin, topics)
        details = [
            (topic, _offset_bounds(admin, topic), _topic_overrides(admin, topic))
            for topic in topics
        ]
        mirrors = {
            topic.name: topic_mirror
            for topic in topics
            if (topic_mirror := admin.mirror_of(topic.name))
        }
    figures = {(row.topic, row.partition): row for row in activity.partitions}
    if json_output:
        print_json(
            [
                {
                    **_topic_json(topic),
                    "configs": {entry.name: entry.value for entry in configs},
                    **({"mirror": asdict(mirrors[topic.name])} if topic.name in mirrors else {}),
                    "partitions": [
                        _partition_json(
                            partition,
                            ends.get(partition.index),
                            figures[topic.name, partition.index],
                        )
                        for partition in topic.partitions
                    ],
                }
                for topic, ends, configs in details
            ]
        )
        return
    for topic, ends, configs in details:
        say(f"Topic {topic.name}: {_health_text(topic)}")
        if mirror := mirrors.get(topic.name):
            say(visible(f"  A read-only copy by the link '{mirror.link}': {mirror.state}"))
        for entry in configs:
            say(visible(f"  {entry.name}={entry.value}"))
        print_table(
            [
                *("#Partition", "#Leader", "Replicas", "In sync", "#Begins", "#Ends"),
                *("#Size", "#Records/s", "#Bytes/s"),
            ],
            [
                [
                    str(partition.index),
                    "none" if partition.leader_id is None else str(partition.leader_id),
                    _broker_ids_text(partition.replicas),
                    _broker_ids_text(partition.isr),
                    *(str(end) for end in ends.get(partition.index, ("?", "?"))),
                    *_activity_cells(figures[topic.name, partition.index]),
                ]
                for partition in topic.partitions
            ],
        )
    if activity.failures:
        broker_id, reason = min(activity.failures.items())
        note(f"Sizes and rates with a '?' are unknown. Broker {broker_id} reported none: {reason}")


@app.command(name="add-partitions")
def add_partitions(
    name: TopicArgument,
    add: Annotated[
        int | None,
        typer.Option("--add", metavar="N", min=1, help="Add this number of partitions."),
    ] = None,
    total: Annotated[
        int | None,
        typer.Option(
            "--total",
            metavar="N",
            min=1,
            help="Add partitions until the topic has this number. Safe to repeat.",
        ),
    ] = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    allow_repartition: Annotated[
        bool, typer.Option("--allow-repartition", help="Allow it for a compacted topic too.")
    ] = False,
) -> None:
    """Add partitions to a topic. They cannot be removed again.

    Records stay where they are, but most keys get another partition. A consumer can therefore
    receive a key's new records before its old ones. A compacted topic would keep a key's old value
    for ever, and needs --allow-repartition.

    Examples:

      ottla topic add-partitions orders --total 12

      ottla topic add-partitions orders --add 2 --dry-run
    """
    execute = is_executed(dry_run, execute, by_default=True)
    if (add is None) == (total is None):
        raise typer.BadParameter("give either --add N for N more partitions, or --total N")
    with common.admin(bootstrap) as admin:
        topic = admin.describe_topic(name)
        old_count = len(topic.partitions)
        new_count = total or old_count + (add or 0)
        if topic.internal:
            raise OttlaError(
                f"topic '{name}' is internal: with more partitions, the brokers would not find "
                "what they have stored in it"
            )
        if new_count < old_count:
            raise OttlaError(
                f"topic '{name}' has {old_count} partitions, and none can be removed; "
                f"--add {new_count} adds {new_count} more"
            )
        if new_count > old_count and not allow_repartition:
            _refuse_compacted_topic(admin, name)
        if execute and new_count > old_count:
            admin.create_partitions(name, new_count)
    if json_output:
        print_json(
            {
                "name": name,
                "partitions_before": old_count,
                "partitions": new_count,
                "executed": execute,
            }
        )
    elif new_count == old_count:
        say(f"Topic {name} has {old_count} partition{'' if old_count == 1 else 's'} already.")
    else:
        verb = "has" if execute else "would have"
        say(f"Topic {name} {verb} {new_count} partitions instead of {old_count}.")
        note("Records stay where they are. New records of a key may go to another partition.")


def _refuse_compacted_topic(admin: Admin, name: str) -> None:
    """Raise OttlaError if the topic is compacted, or if the user may not read its settings."""
    try:
        entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, name))
        policy = next((e.value or "" for e in entries if e.name == "cleanup.policy"), "")
    except ProtocolError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        policy = None
    if risk := repartition_risk(name, policy):
        raise OttlaError(f"{risk}; to accept that, add --allow-repartition")


delete = app.command()(topic_deletion.delete)
delete_records = app.command(name="delete-records")(topic_deletion.delete_records)
app.command()(topic_deletion.undelete)


def _parse_config(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not separator or not name.strip():
        raise typer.BadParameter(f"expected KEY=VALUE, not '{text}'", param_hint="--config")
    name = name.strip()
    return name, setting_value(name, value.strip())


def _matches_existing_topic(admin: Admin, new: NewTopic) -> bool:
    """Return whether the existing topic has the requested partitions, replicas and settings."""
    topic = admin.describe_topic(new.name)
    settings = (
        {entry.name: entry.value for entry in _topic_overrides(admin, topic)} if new.configs else {}
    )
    return (
        new.partitions in (-1, len(topic.partitions))
        and new.replication_factor in (-1, topic.replication_factor)
        and new.configs.items() <= settings.items()
    )


def _partitions_text(created: CreatedTopic) -> str:
    """Return the end of a sentence with the partition count and the replication factor."""
    if created.partitions < 0:
        return ""  # An old broker does not report the partition count.
    noun = "partition" if created.partitions == 1 else "partitions"
    return f": {created.partitions} {noun}, replication factor {created.replication_factor}"


def _broker_ids_text(brokers: tuple[int, ...]) -> str:
    return ", ".join(str(broker) for broker in brokers) or "none"


def _health_text(topic: TopicDescription) -> str:
    leaderless = sum(partition.leader_id is None for partition in topic.partitions)
    under_replicated = sum(partition.under_replicated for partition in topic.partitions)
    if leaderless:
        return f"{leaderless} of {len(topic.partitions)} without leader"
    if under_replicated:
        return f"{under_replicated} of {len(topic.partitions)} under-replicated"
    return "in sync"


def _activity_cells(row: PartitionActivity) -> tuple[str, str, str]:
    if row.size_bytes is None or row.records_per_second is None or row.bytes_per_second is None:
        return "?", "?", "?"
    records = f"{row.records_per_second:,.1f}"
    return bytes_text(row.size_bytes), records, bytes_text(row.bytes_per_second)


def _offset_bounds(
    admin: Admin, topic: TopicDescription
) -> dict[int, tuple[int | None, int | None]]:
    """Return the log start offset and the end offset of each partition that has a leader."""
    led_indexes = [p.index for p in topic.partitions if p.leader_id is not None]
    if not led_indexes:
        return {}
    starts = admin.list_offsets({(topic.name, index): OffsetSpec.EARLIEST for index in led_indexes})
    ends = admin.list_offsets({(topic.name, index): OffsetSpec.LATEST for index in led_indexes})
    return {
        index: (starts[topic.name, index].offset, ends[topic.name, index].offset)
        for index in led_indexes
    }


def _topic_overrides(admin: Admin, topic: TopicDescription) -> list[ConfigEntry]:
    """Return the settings that are set on this topic, without the defaults that it inherits."""
    entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic.name))
    return [entry for entry in entries if entry.source == "topic"]


def _topic_json(topic: TopicDescription) -> dict[str, Any]:
    return {
        "name": topic.name,
        "topic_id": uuid_text(topic.topic_id),
        "internal": topic.internal,
        "partition_count": len(topic.partitions),
        "replication_factor": topic.replication_factor,
        "leaderless_partitions": sum(p.leader_id is None for p in topic.partitions),
        "under_replicated_partitions": sum(p.under_replicated for p in topic.partitions),
    }


def _partition_json(
    partition: PartitionDescription,
    ends: tuple[int | None, int | None] | None,
    activity: PartitionActivity,
) -> dict[str, Any]:
    first, last = ends or (None, None)
    return {
        "partition": partition.index,
        "leader": partition.leader_id,
        "leader_epoch": partition.leader_epoch,
        "replicas": list(partition.replicas),
        "isr": list(partition.isr),
        "log_start_offset": first,
        "end_offset": last,
        "size_bytes": activity.size_bytes,
        "records_per_second": activity.records_per_second,
        "bytes_per_second": activity.bytes_per_second,
    }
