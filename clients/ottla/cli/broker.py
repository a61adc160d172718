"""`ottla broker list | describe | drain | fill | demote | promote | unregister`."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from ottla.cli import common
from ottla.cli.common import BootstrapOption, JsonOption
from ottla.cli.ok_to_stop import ok_to_stop
from ottla.cli.output import note, print_json, print_table, say, suggest
from ottla.cli.reassign import ThrottleOption, parse_throttle, run_plan
from ottla.cli.safeguards import DryRunOption, ExecuteOption, is_executed

if TYPE_CHECKING:
    from ottla.cli.cluster_layout import ClusterLayout
    from ottla.client.admin import Admin
    from ottla.client.model import PartitionDescription
    from ottla.core.reassignment.planner import Change

app = typer.Typer(no_args_is_help=True)
app.command(name="ok-to-stop")(ok_to_stop)

BrokerArgument = Annotated[int, typer.Argument(metavar="BROKER", min=0, help="Id of the broker.")]


@app.callback()
def broker() -> None:
    """Show brokers, fill a new one, demote one, or empty one before you remove it."""


@app.command(name="list")
def list_brokers(bootstrap: BootstrapOption = None, json_output: JsonOption = False) -> None:
    """List the brokers with their number of partitions, leaderships and bytes.

    Example:

      ottla broker list
    """
    from ottla.cli.cluster_layout import layout_of
    from ottla.client.connection import Address
    from ottla.client.demotion import demoted_brokers
    from ottla.core.units import bytes_text

    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
        demoted = demoted_brokers(admin, layout.live_ids)
        controller_id = admin.describe_cluster().controller_id
    rows = [
        {
            "broker": one.broker_id,
            "address": str(Address(one.host, one.port)),
            "rack": one.rack,
            **_counts(layout, one.broker_id),
            "demoted": one.broker_id in demoted,
            "drained": one.broker_id in layout.drained,
        }
        for one in layout.brokers
    ]
    if json_output:
        print_json(rows)
        return
    print_table(
        ["#Broker", "Address", "Rack", "#Replicas", "#In sync", "#Leads", "#Bytes"],
        [
            [
                str(row["broker"]),
                row["address"],
                row["rack"] or "",
                str(row["replicas"]),
                str(row["in_sync"]),
                str(row["leads"]),
                bytes_text(row["bytes"]),
            ]
            for row in rows
        ],
    )
    for broker_id in sorted(demoted):
        suggest(_demoted_note(broker_id))
    for broker_id in sorted(layout.drained):
        suggest(f"Broker {broker_id} is drained; 'ottla broker fill {broker_id}' ends that.")
    if controller_id is not None:
        say(f"Administration requests go to broker {controller_id}.")


def _demoted_note(broker_id: int) -> str:
    return f"Broker {broker_id} is demoted; 'ottla broker promote {broker_id}' ends that."


def _counts(layout: ClusterLayout, broker_id: int) -> dict[str, Any]:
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
    """Show the log directories and partitions of a broker.

    Example:

      ottla broker describe 2
    """
    from ottla.cli.cluster_layout import layout_of
    from ottla.client.demotion import demoted_brokers
    from ottla.core.units import bytes_text

    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
        (one,) = layout.planned_for([broker_id])
        directories = admin.describe_log_directories([broker_id])[broker_id]
        is_demoted = bool(demoted_brokers(admin, [broker_id]))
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
                "rack": one.rack,
                "demoted": is_demoted,
                "directories": [
                    {
                        "path": directory.path,
                        "error": directory.error,
                        "bytes": sum(directory.sizes.values()),
                        "disk_bytes": directory.total_bytes,
                        "free_bytes": directory.usable_bytes,
                    }
                    for directory in directories
                ],
                "partitions": partitions,
            }
        )
        return
    print_table(
        ["Directory", "State", "#Bytes", "#Disk", "#Free"],
        [
            [
                directory.path,
                directory.error or "online",
                bytes_text(sum(directory.sizes.values())),
                *(
                    "?" if size < 0 else bytes_text(size)
                    for size in (directory.total_bytes, directory.usable_bytes)
                ),
            ]
            for directory in directories
        ],
    )
    print_table(
        ["Topic", "#Partition", "Role", "In sync", "#Bytes"],
        [
            [
                found["topic"],
                str(found["partition"]),
                "leader" if found["leads"] else "follower",
                "yes" if found["in_sync"] else "no",
                bytes_text(found["bytes"]),
            ]
            for found in partitions
        ],
    )
    if is_demoted:
        suggest(_demoted_note(broker_id))


@app.command()
def drain(
    broker_id: BrokerArgument,
    throttle: ThrottleOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Move all partitions off a broker, so that you can remove it.

    The broker then receives no new replicas until 'ottla broker fill'.

    Example:

      ottla broker drain 3 --throttle 50MB/s
    """
    _move(
        broker_id,
        throttle,
        bootstrap,
        is_drain=True,
        dry_run=not is_executed(dry_run, execute, by_default=True),
        json_output=json_output,
    )


@app.command()
def fill(
    broker_id: BrokerArgument,
    throttle: ThrottleOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Move a fair share of each topic and its leaders to a new or drained broker.

    Example:

      ottla broker fill 4
    """
    _move(
        broker_id,
        throttle,
        bootstrap,
        is_drain=False,
        dry_run=not is_executed(dry_run, execute, by_default=True),
        json_output=json_output,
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
    from ottla.client.demotion import demoted_brokers, set_demoted

    with common.admin(bootstrap) as admin:
        set_demoted(admin, broker_id, demoted=demoted, validate_only=not execute)
        hosted = {
            (topic.name, one.index): one
            for topic in admin.list_topics(internal=True)
            for one in topic.partitions
            if broker_id in one.isr
        }
        if execute:
            leaders = {name: one.leader_id for name, one in hosted.items()}
        else:
            live = [one.broker_id for one in admin.describe_cluster().brokers if not one.fenced]
            after = demoted_brokers(admin, live) - {broker_id} | ({broker_id} if demoted else set())
            leaders = {name: _next_leader(one, after) for name, one in hosted.items()}
    led = sorted(name for name, leader_id in leaders.items() if leader_id == broker_id)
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
    """The leader that the controller elects if these brokers are demoted."""
    able = [one for one in partition.replicas if one not in demoted and one in partition.isr]
    preferred = next((one for one in partition.replicas if one not in demoted), None)
    if able and (partition.leader_id in demoted or able[0] == preferred):
        return able[0]
    return partition.leader_id


@app.command()
def unregister(
    broker_id: BrokerArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove a stopped broker from the metadata. Drain it first.

    Example:

      ottla broker unregister 3
    """
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        if execute:
            admin.unregister_broker(broker_id)
            state = "is no longer registered"
        else:
            registered = {broker.broker_id for broker in admin.describe_cluster().brokers}
            state = "would be removed" if broker_id in registered else "is not registered"
    if json_output:
        print_json({"broker": broker_id, "unregistered": execute})
    else:
        say(f"Broker {broker_id} {state}.")


def _move(
    broker_id: int,
    throttle: str | None,
    bootstrap: str | None,
    *,
    is_drain: bool,
    dry_run: bool,
    json_output: bool,
) -> None:
    """Drain or fill a broker. This includes its moves that have begun already."""
    from ottla.cli.cluster_layout import layout_of
    from ottla.cli.reassign import plan_json, show_plan

    parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        layout = layout_of(admin)
        changes = _plan(layout, broker_id, is_drain=is_drain)
        if not dry_run and is_drain != (broker_id in layout.drained):
            _set_drained(admin, broker_id, drained=is_drain)
            before, layout = layout, layout_of(admin)
            if (layout.topics, layout.ongoing) != (before.topics, before.ongoing):
                changes = _plan(layout, broker_id, is_drain=is_drain)
    if json_output and dry_run:
        print_json(plan_json(changes))
        return
    targets = {
        key: one.target
        for key, one in layout.ongoing.items()
        if broker_id in (one.removing if is_drain else one.adding)
    }
    if not json_output and targets:
        say(f"{len(targets)} partitions are moving already.")
    if not json_output and (changes or not targets):
        show_plan(changes)
    targets |= {(change.topic, change.index): change.after for change in changes}
    if not dry_run and (targets or json_output):
        run_plan(targets, throttle, bootstrap, json_output=json_output)


def _plan(layout: ClusterLayout, broker_id: int, *, is_drain: bool) -> list[Change]:
    from ottla.cli.cluster_layout import plan_for
    from ottla.core.reassignment.planner import Wishes

    live, own = frozenset(layout.live_ids), frozenset({broker_id})
    if is_drain:
        return plan_for(layout, (), live - own, Wishes(keep=True))
    return plan_for(replace(layout, drained=layout.drained - own), (), live | own, Wishes(fill=own))


def _set_drained(admin: Admin, broker_id: int, *, drained: bool) -> None:
    """The moves also work without the flag: in an older cluster, or without AlterConfigs."""
    from ottla.client.demotion import set_flag
    from ottla.core.broker_configs import DRAINED
    from ottla.core.errors import ErrorCode, ProtocolError

    try:
        set_flag(admin, broker_id, DRAINED, is_set=drained)
    except ProtocolError as error:
        if error.code in (ErrorCode.INVALID_REQUEST, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
            note(f"The setting {DRAINED.name} of broker {broker_id} is not changed: {error}")
        elif error.code is not ErrorCode.BROKER_ID_NOT_REGISTERED:
            raise
