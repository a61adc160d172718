"""`ottla healing status | pause | resume`: control the automatic re-replication of partitions.

With *healing*, the controller replaces the replicas of a dead broker by new replicas on other
brokers.
"""

from __future__ import annotations

from dataclasses import asdict

import typer

from ottla.cli.moves.plan_output import ids_text
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import fail, print_json, print_table, say, suggest, visible
from ottla.core.text.units import bytes_text
lazy from ottla.client.inspection.demotion import set_flag
lazy from ottla.core.configs.broker_configs import HEALING_PAUSED

app = typer.Typer(
    no_args_is_help=True, help="Show or pause the moves that the cluster makes by itself."
)


@app.command()
def status(bootstrap: BootstrapOption = None, json_output: JsonOption = False) -> None:
    """Show what healing moves and why, and what it waits for.

    The exit code is 1 if healing cannot continue without you.

    Example:

      ottla healing status
    """
    with common.admin(bootstrap) as admin:
        healing = admin.healing_status()
    if json_output:
        print_json(asdict(healing))
    else:
        say(f"Healing is {healing.state}.")
        if healing.state == "off" and not healing.waiting:
            suggest("'ottla config set ottla.healing.enable=true --all-brokers' turns it on.")
        for clause in healing.waiting:
            say(visible(f"{clause[:1].upper()}{clause[1:]}."))
        if healing.moves:
            print_table(
                ["Topic", "#Partition", "From", "To", "Reason", "#To copy"],
                [
                    [
                        move.topic,
                        str(move.partition),
                        ids_text(move.removing),
                        ids_text(move.adding),
                        move.reason,
                        bytes_text(move.bytes_left),
                    ]
                    for move in healing.moves
                ],
            )
    for obstacle in healing.obstacles:
        fail(visible(f"healing is blocked: {obstacle}"))
    if healing.obstacles:
        raise typer.Exit(1)


@app.command()
def pause(
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Begin no further move until 'ottla healing resume'. Moves that have begun continue.

    Example:

      ottla healing pause
    """
    executed = is_executed(dry_run, execute, by_default=True)
    _set_paused(bootstrap, paused=True, executed=executed, json_output=json_output)


@app.command()
def resume(
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """End a pause. Healing then also replaces brokers that have died during the pause.

    Example:

      ottla healing resume
    """
    executed = is_executed(dry_run, execute, by_default=True)
    _set_paused(bootstrap, paused=False, executed=executed, json_output=json_output)


def _set_paused(bootstrap: str | None, *, paused: bool, executed: bool, json_output: bool) -> None:
    with common.admin(bootstrap) as admin:
        set_flag(admin, None, HEALING_PAUSED, is_set=paused, validate_only=not executed)
    if json_output:
        print_json({"paused": paused, "executed": executed})
    else:
        say(f"Healing {'is' if executed else 'would be'} {'paused' if paused else 'resumed'}.")
