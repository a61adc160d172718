"""`ottla broker drain | fill | remove | unregister`.

To *drain* a broker is to move all replicas off it, and to *fill* it is to move a fair share of the
replicas onto it. These commands submit a *goal*: a desired placement that the controller stores and
pursues by itself. A broker's `Holdings` list the data that it still stores.
"""

from __future__ import annotations

from typing import Annotated

import typer

from ottla.cli.moves.reassign import DetachOption, ThrottleOption, parse_throttle
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import note, print_json, say, visible
from ottla.core.errors import ConfigError
lazy from ottla.cli.moves.goals import require_goal_support, run_goal
lazy from ottla.client.admin import Admin
lazy from ottla.core.health.problems import named
lazy from ottla.protocol.calls.moves import Goal, Holdings

BrokerArgument = Annotated[int, typer.Argument(metavar="BROKER", min=0, help="Id of the broker.")]


def drain(
    broker_id: BrokerArgument,
    throttle: ThrottleOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    detach: DetachOption = False,
) -> None:
    """Move all partitions off a broker.

    The broker then receives no new replicas until 'ottla broker fill'. If you stop the command,
    the cluster continues.

    Example:

      ottla broker drain 3 --throttle 50MB/s
    """
    dry_run = not is_executed(dry_run, execute, by_default=True)
    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        _move_replicas(
            admin, "drain", broker_id, rate, dry_run=dry_run, detach=detach, json_output=json_output
        )


def fill(
    broker_id: BrokerArgument,
    throttle: ThrottleOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    detach: DetachOption = False,
) -> None:
    """Move a fair share of each topic and its leaders to a new or drained broker.

    Example:

      ottla broker fill 4
    """
    dry_run = not is_executed(dry_run, execute, by_default=True)
    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        _move_replicas(
            admin, "fill", broker_id, rate, dry_run=dry_run, detach=detach, json_output=json_output
        )


def remove(
    broker_id: BrokerArgument,
    throttle: ThrottleOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    detach: DetachOption = False,
) -> None:
    """Drain a broker, and unregister it once it is empty and has stopped.

    The command reports when to stop the broker. It also works for a broker that is dead. If you
    stop the command, the cluster continues.

    Example:

      ottla broker remove 4 --throttle 50MB/s
    """
    dry_run = not is_executed(dry_run, execute, by_default=True)
    rate = parse_throttle(throttle)
    with common.admin(bootstrap) as admin:
        if any(voter.node_id == broker_id for voter in admin.describe_quorum().voters):
            note(
                f"Node {broker_id} is also a controller. If it is to stop for good, also run "
                f"'ottla quorum remove-voter {broker_id}'."
            )
        _move_replicas(
            admin,
            "remove",
            broker_id,
            rate,
            dry_run=dry_run,
            detach=detach,
            json_output=json_output,
        )
    if not (dry_run or detach or json_output):
        say(f"Broker {broker_id} has no replicas, and is not registered.")


def unregister(
    broker_id: BrokerArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove a stopped broker from the metadata, and name the replicas that it still has.

    This moves nothing. 'ottla broker remove' drains the broker first.

    Example:

      ottla broker unregister 3
    """
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        holdings = admin.broker_holdings(broker_id)
        if execute:
            admin.unregister_broker(broker_id)
        elif holdings.is_registered and holdings.refusal is not None:
            raise ConfigError(holdings.refusal)
    if json_output:
        print_json(
            {"broker": broker_id, "unregistered": execute, "partitions": holdings.partitions}
        )
    elif execute:
        say(f"Broker {broker_id} is no longer registered.")
    elif holdings.is_registered:
        say(f"Broker {broker_id} would be removed.")
    else:
        say(f"Broker {broker_id} is not registered.")
    if holdings.partitions:
        names = named("partition", holdings.partitions)
        note(
            f"warning: broker {broker_id} still has replicas of {names}. Keep its disks until "
            f"'ottla broker drain {broker_id}' has succeeded."
        )
    _warn_of_deleted_topics(broker_id, holdings)


def _move_replicas(
    admin: Admin,
    kind: str,
    broker_id: int,
    rate: int | None,
    *,
    dry_run: bool,
    detach: bool,
    json_output: bool,
) -> None:
    """Drain, fill or remove a broker. `kind` is "drain", "fill" or "remove".

    `rate` is the throttle in bytes per second, or None for no throttle.
    """
    require_goal_support(admin)
    if kind != "fill":
        holdings = admin.broker_holdings(broker_id)
        _warn_of_deleted_topics(broker_id, holdings)
        _warn_of_diverged_folders(broker_id, holdings)
    run_goal(
        admin, Goal(kind, broker_id), rate, dry_run=dry_run, detach=detach, json_output=json_output
    )


def _warn_of_diverged_folders(broker_id: int, holdings: Holdings) -> None:
    """Warn of log folders that the broker has taken out of use, but that contain records."""
    for folder in holdings.set_aside:
        note(visible(f"warning: {folder} may have the only copy of committed records."))
    if holdings.set_aside:
        note(
            f"Broker {broker_id} is not empty until you replay and delete these folders, or accept "
            f"their loss with 'ottla reassign give-up {broker_id}'."
        )


def _warn_of_deleted_topics(broker_id: int, holdings: Holdings) -> None:
    if holdings.deleted_topics:
        names = named("deleted topic", holdings.deleted_topics)
        note(
            f"warning: broker {broker_id} keeps the logs of {names}. "
            "These do not move, so an undeletion may need this broker."
        )
