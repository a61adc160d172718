"""`ottla broker ok-to-stop`: check that a node can stop without an outage.

An *obstacle* is a reason why the node must not stop. It is *permanent* if waiting cannot remove it,
as for a topic with only one replica.
"""

from __future__ import annotations

import time
from dataclasses import asdict
from typing import Annotated, Final

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.units import seconds
from ottla.cli.terminal.output import note, print_json, say
lazy from ottla.client.admin import Admin
lazy from ottla.client.errors import DeadlineError, NoClusterError
lazy from ottla.client.inspection.stopping import find_obstacles
lazy from ottla.core.health.ok_to_stop import VOTER_SILENT_MS_MAX, Obstacle
lazy from ottla.core.health.steps import Action, manual_step

_REQUEST_SECONDS_MAX: Final = 10.0


def ok_to_stop(
    node_id: Annotated[
        int, typer.Argument(metavar="NODE", min=0, help="Id of a broker or a controller.")
    ],
    wait: Annotated[
        float,
        typer.Option(
            "--wait",
            parser=seconds,
            metavar="DURATION",
            help="How long to wait until the node may stop, for example 90s or 10m.",
        ),
    ] = 0.0,
    ignore_permanent: Annotated[
        bool,
        typer.Option(
            "--ignore-permanent",
            help="Accept outages that waiting cannot prevent, as of a topic with one replica.",
        ),
    ] = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Check that the stop of a node would block no write and keep the quorum. Stops nothing.

    The exit code is 0 if the node may stop. It is 1 if it may not, or if that is not known. If the
    node's machine runs several brokers with --brokers, the check covers the stop of all of them.

    Example:

      ottla broker ok-to-stop 2 --wait 10m
    """
    deadline_s = time.monotonic() + wait
    is_ok, shown_reason = False, ""
    with common.admin(bootstrap, _REQUEST_SECONDS_MAX) as admin:
        while True:
            obstacles = _reasons_not_to_stop(admin, node_id)
            blocking = [
                obstacle
                for obstacle in obstacles
                if not (ignore_permanent and obstacle.is_permanent)
            ]
            was_ok, is_ok = is_ok, not blocking
            # Require two successful checks in a row. A quorum voter that has just stopped still
            # looks healthy in the first check.
            if was_ok and is_ok:
                break
            if blocking:
                if time.monotonic() >= deadline_s or any(
                    obstacle.is_permanent for obstacle in blocking
                ):
                    break
                if blocking[0].reason != shown_reason:
                    shown_reason = blocking[0].reason
                    note(f"Waiting: {blocking[0]}.")
            time.sleep(VOTER_SILENT_MS_MAX / 1000)
    if json_output:
        print_json({"node": node_id, "ok": is_ok, "obstacles": [*map(asdict, obstacles)]})
    else:
        say(f"Node {node_id} may stop." if is_ok else f"Do not stop node {node_id}.")
        for obstacle in obstacles:
            say(f"- {obstacle}{' (permanent)' if obstacle.is_permanent else ''}.")
        if any(obstacle.is_permanent for obstacle in blocking):
            say("--ignore-permanent accepts the outages that waiting cannot prevent.")
    if not is_ok:
        raise typer.Exit(1)


def _reasons_not_to_stop(admin: Admin, node_id: int) -> list[Obstacle]:
    """Return the reasons why a node may not stop.

    If the cluster does not respond, as during an election, that error is returned as a reason.
    """
    try:
        return find_obstacles(admin, node_id)
    except (DeadlineError, NoClusterError) as error:
        step = manual_step(Action.INVESTIGATE, "'ottla doctor' shows the cause")
        reason = f"the state of the cluster is not known: {error}; {step.text}"
        return [Obstacle(reason, steps=(step,))]
