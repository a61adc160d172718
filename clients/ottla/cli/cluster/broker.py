"""`ottla broker list | describe | demote | promote`, and the group of all `ottla broker` commands.

moves/broker_moves.py, ok_to_stop.py and serve_reads.py implement the other commands of the group.

A *demoted* broker still replicates, but leads a partition only if no other in-sync replica can. A
*drained* broker receives no new replicas until `ottla broker fill`.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Any, Final

import typer

from ottla.cli.cluster.ok_to_stop import ok_to_stop
from ottla.cli.cluster.serve_reads import serve_reads
from ottla.cli.moves.broker_moves import BrokerArgument, drain, fill, remove, unregister
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import note, print_json, print_table, say, suggest
lazy from ottla.cli.moves.cluster_layout import ClusterLayout, layout_of
lazy from ottla.client.connections.connection import Address
lazy from ottla.client.inspection.activity import activity_of
lazy from ottla.client.inspection.broker_calls import registered_broker_ids
lazy from ottla.client.inspection.demotion import demoted_brokers, set_demoted
lazy from ottla.client.inspection.disk_forecasts import (
    disk_forecasts,
    forecast_text,
    most_urgent,
    topics_on_disks,
)
lazy from ottla.client.model import PartitionDescription
lazy from ottla.core.text.units import bytes_text
lazy from ottla.protocol.calls.activity import DiskForecast

SHOWN_TOPICS_MAX: Final = 10
SHOWN_PARTITIONS_MAX: Final = 20
SOON_FULL_MS: Final = 7 * 86_400_000
"""If a disk is full within this time, the list names the command that shows the cause."""

app = typer.Typer(no_args_is_help=True)
app.command(name="ok-to-stop")(ok_to_stop)
for command in (drain, fill, remove, unregister, serve_reads):
    app.command()(command)


@app.callback()
def broker() -> None:
    """Show brokers, fill a new one, demote one, or empty and remove one."""


@app.command(name="list")
def list_brokers(
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List the brokers with their number of partitions, leaderships and bytes.

    'Disk full' estimates from a broker's last hour when the first of its disks refuses writes.

    Example:

      ottla broker list
    """
    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
        demoted = demoted_brokers(admin, layout.live_ids)
        controller_id = admin.describe_cluster().controller_id
        forecasts = {} if names_only else disk_forecasts(admin, layout.live_ids)
        stopped_ids = registered_broker_ids(admin).difference(layout.live_ids)
    for broker_id in sorted(stopped_ids):
        note(f"warning: broker {broker_id} is stopped or fenced, so the list leaves it out.")
    urgent = {broker_id: most_urgent(forecasts.get(broker_id, ())) for broker_id in layout.live_ids}
    rows = [
        {
            "broker": broker.broker_id,
            "address": str(Address(broker.host, broker.port)),
            "rack": broker.rack,
            **_partition_counts(layout, broker.broker_id),
            "demoted": broker.broker_id in demoted,
            "drained": broker.broker_id in layout.drained,
            **_forecast_json(urgent[broker.broker_id]),
        }
        for broker in layout.brokers
    ]
    if names_only:
        print_names((broker.broker_id for broker in layout.brokers), json_output=json_output)
        return
    if json_output:
        print_json(rows)
        return
    print_table(
        ["#Broker", "Address", "Rack", "#Replicas", "#In sync", "#Leads", "#Bytes", "Disk full"],
        [
            [
                str(row["broker"]),
                row["address"],
                row["rack"] or "",
                str(row["replicas"]),
                str(row["in_sync"]),
                str(row["leads"]),
                bytes_text(row["bytes"]),
                forecast_text(urgent[row["broker"]]),
            ]
            for row in rows
        ],
    )
    for broker_id, forecast in urgent.items():
        if forecast.full_in_ms is not None and forecast.full_in_ms < SOON_FULL_MS:
            suggest(f"'ottla broker describe {broker_id}' shows the topics that fill its disk.")
    for broker_id in sorted(demoted):
        suggest(_demoted_note(broker_id))
    for broker_id in sorted(layout.drained):
        suggest(f"Broker {broker_id} is drained; 'ottla broker fill {broker_id}' ends that.")
    if controller_id is not None:
        say(f"Administration requests go to broker {controller_id}.")


def _demoted_note(broker_id: int) -> str:
    return f"Broker {broker_id} is demoted; 'ottla broker promote {broker_id}' ends that."


def _forecast_json(forecast: DiskForecast) -> dict[str, Any]:
    return {
        "disk_trend": forecast.trend,
        "disk_full_in_ms": forecast.full_in_ms,
        "disk_growth_bytes_per_second": forecast.growth_bytes_per_second,
    }


def _partition_counts(layout: ClusterLayout, broker_id: int) -> dict[str, Any]:
    partitions = [partition for topic in layout.topics for partition in topic.partitions]
    return {
        "replicas": sum(broker_id in partition.replicas for partition in partitions),
        "in_sync": sum(broker_id in partition.isr for partition in partitions),
        "leads": sum(partition.leader_id == broker_id for partition in partitions),
        "bytes": sum(layout.sizes.get(broker_id, {}).values()),
    }


@app.command()
def describe(
    broker_id: BrokerArgument, bootstrap: BootstrapOption = None, json_output: JsonOption = False
) -> None:
    """Show the log directories and partitions of a broker, and the topics that fill its disks.

    Example:

      ottla broker describe 2
    """
    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
        (broker,) = layout.planner_brokers([broker_id])
        directories = admin.describe_log_directories([broker_id])[broker_id]
        is_demoted = bool(demoted_brokers(admin, [broker_id]))
        reported = disk_forecasts(admin, [broker_id]).get(broker_id, ())
        topics = topics_on_disks(directories, activity_of(admin, layout.topics).partitions)
    forecasts = {directory.path: DiskForecast(directory.path) for directory in directories}
    forecasts |= {forecast.path: forecast for forecast in reported}
    partitions: list[dict[str, Any]] = [
        {
            "topic": topic.name,
            "partition": partition.index,
            "leads": partition.leader_id == broker_id,
            "in_sync": broker_id in partition.isr,
            "bytes": layout.sizes.get(broker_id, {}).get((topic.name, partition.index), 0),
        }
        for topic in layout.topics
        for partition in topic.partitions
        if broker_id in partition.replicas
    ]
    if json_output:
        print_json(
            {
                "broker": broker_id,
                "rack": broker.rack,
                "demoted": is_demoted,
                "directories": [
                    {
                        "path": directory.path,
                        "error": directory.error,
                        "cordoned": directory.is_cordoned,
                        "bytes": sum(directory.sizes.values()),
                        "disk_bytes": directory.total_bytes,
                        "free_bytes": directory.usable_bytes,
                        **_forecast_json(forecasts[directory.path]),
                    }
                    for directory in directories
                ],
                "partitions": partitions,
                "topics": [asdict(topic) for topic in topics],
            }
        )
        return
    print_table(
        ["Directory", "State", "#Bytes", "#Disk", "#Free", "Disk full"],
        [
            [
                directory.path,
                directory.error or ("cordoned" if directory.is_cordoned else "online"),
                bytes_text(sum(directory.sizes.values())),
                *(
                    "?" if size < 0 else bytes_text(size)
                    for size in (directory.total_bytes, directory.usable_bytes)
                ),
                forecast_text(forecasts[directory.path]),
            ]
            for directory in directories
        ],
    )
    if topics:
        say("The topics that write the most to this broker, and then the largest:")
        print_table(
            ["Topic", "#Bytes/s", "#Bytes", "Directory"],
            [
                [
                    topic.topic,
                    "?" if topic.bytes_per_second is None else bytes_text(topic.bytes_per_second),
                    bytes_text(topic.size_bytes),
                    topic.path,
                ]
                for topic in topics[:SHOWN_TOPICS_MAX]
            ],
        )
    _print_partitions(partitions)
    if is_demoted:
        suggest(_demoted_note(broker_id))


def _print_partitions(partitions: list[dict[str, Any]]) -> None:
    """Print a broker's partitions. A long list is cut, so that the other tables stay in view."""
    if len(partitions) > SHOWN_PARTITIONS_MAX:
        say(
            f"{SHOWN_PARTITIONS_MAX} of {len(partitions):,} partitions, those out of sync and then "
            "the largest (--json has all):"
        )
        partitions = sorted(partitions, key=lambda row: (row["in_sync"], -row["bytes"]))
    print_table(
        ["Topic", "#Partition", "Role", "In sync", "#Bytes"],
        [
            [
                row["topic"],
                str(row["partition"]),
                "leader" if row["leads"] else "follower",
                "yes" if row["in_sync"] else "no",
                bytes_text(row["bytes"]),
            ]
            for row in partitions[:SHOWN_PARTITIONS_MAX]
        ],
    )


@app.command()
def demote(
    broker_id: BrokerArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Move all leaderships off a broker, and keep them off. No data moves.

    The broker still replicates, and leads a partition only if no other in-sync replica can.

    Example:

      ottla broker demote 3
    """
    execute = is_executed(dry_run, execute, by_default=True)
    _set_demoted(broker_id, bootstrap, demoted=True, execute=execute, json_output=json_output)


@app.command()
def promote(
    broker_id: BrokerArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Let a demoted broker lead its partitions again.

    Example:

      ottla broker promote 3
    """
    execute = is_executed(dry_run, execute, by_default=True)
    _set_demoted(broker_id, bootstrap, demoted=False, execute=execute, json_output=json_output)


def _set_demoted(
    broker_id: int, bootstrap: str | None, *, demoted: bool, execute: bool, json_output: bool
) -> None:
    """Demote or promote a broker, and show the partitions that it leads afterwards."""
    with common.admin(bootstrap) as admin:
        set_demoted(admin, broker_id, demoted=demoted, validate_only=not execute)
        in_sync_partitions = {
            (topic.name, partition.index): partition
            for topic in admin.list_topics(internal=True)
            for partition in topic.partitions
            if broker_id in partition.isr
        }
        if execute:
            leaders = {key: partition.leader_id for key, partition in in_sync_partitions.items()}
        else:
            live_ids = [
                broker.broker_id for broker in admin.describe_cluster().brokers if not broker.fenced
            ]
            demoted_after = demoted_brokers(admin, live_ids) - {broker_id} | (
                {broker_id} if demoted else set()
            )
            leaders = {
                key: _next_leader(partition, demoted_after)
                for key, partition in in_sync_partitions.items()
            }
    led = sorted(key for key, leader_id in leaders.items() if leader_id == broker_id)
    action = "demoted" if demoted else "promoted"
    if json_output:
        leads = [{"topic": topic, "partition": index} for topic, index in led]
        print_json({"broker": broker_id, action: execute, "leads": leads})
        return
    state = f"is {action} and leads" if execute else f"would be {action} and lead"
    say(f"Broker {broker_id} {state} {len(led)} partition{'' if len(led) == 1 else 's'}.")
    if demoted and led:
        say("These have no other in-sync replica on a broker that is not demoted:")
        print_table(["Topic", "#Partition"], [[topic, str(index)] for topic, index in led])


def _next_leader(partition: PartitionDescription, demoted: set[int]) -> int | None:
    """Predict the partition's leader, for a dry run, if the brokers in `demoted` are demoted.

    The first in-sync replica that is not demoted takes over if the current leader is demoted, or if
    that replica is the preferred leader. Otherwise the current leader remains.
    """
    candidates = [
        replica
        for replica in partition.replicas
        if replica not in demoted and replica in partition.isr
    ]
    preferred = next((replica for replica in partition.replicas if replica not in demoted), None)
    if candidates and (partition.leader_id in demoted or candidates[0] == preferred):
        return candidates[0]
    return partition.leader_id
