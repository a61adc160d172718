"""`ottla recover` builds a new controller quorum from what stopped nodes have on their disks."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Annotated

import typer

from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import note, say
from ottla.core.errors import ConfigError, OttlaError
lazy from broker.node.recovery import recovery, report
lazy from broker.node.recovery.inventory import (
    BrokerDiskInventory,
    encode_inventory_line,
    parse_inventory_lines,
)
lazy from broker.node.recovery.nodes import (
    SelectedNodes,
    check_folder_owner,
    configured_nodes,
    nodes_of_local_cluster,
    scram_credential_records,
)
lazy from broker.node.recovery.plan import OperatorChoices
lazy from ottla.core.clock import SystemClock
lazy from ottla.core.identifiers import uuid_from_text
lazy from ottla.core.text.terminal_input import read_standard_input
lazy from ottla.core.text.text_files import decode_text, read_text_file

app = typer.Typer(no_args_is_help=True)

_DEFAULT_DATA = ".ottla"

ConfigOption = Annotated[
    list[str] | None,
    typer.Option(
        "--config",
        metavar="FILE.toml",
        help="Settings of a stopped node on this machine; may be repeated. The first controller "
        "becomes the quorum. Default: the variables OTTLA_…, if OTTLA_NODE_ID is set.",
        show_default=False,
    ),
]
DataOption = Annotated[
    Path | None,
    typer.Option(
        "--data",
        "-d",
        help="Folder of a stopped cluster of 'ottla up'. All its controllers become the quorum. "
        f"Default: OTTLA_DATA, else {_DEFAULT_DATA}.",
        show_default=False,
    ),
]
InventoryOption = Annotated[
    list[str] | None,
    typer.Option(
        "--inventory",
        metavar="FILE",
        help="Output of 'ottla recover export' for brokers on other machines; may be repeated. "
        "'-' reads standard input.",
        show_default=False,
    ),
]
WithoutBrokerOption = Annotated[
    list[int] | None,
    typer.Option(
        "--without-broker",
        metavar="ID",
        help="Do not wait for this broker, whose disk is lost; may be repeated.",
        show_default=False,
    ),
]
UnreadBrokerOption = Annotated[
    list[int] | None,
    typer.Option(
        "--unread-broker",
        metavar="ID",
        help="Continue without the inventory of this broker, which will return with its disk. "
        "Settings that only it knows are undone; may be repeated.",
        show_default=False,
    ),
]
PreferOption = Annotated[
    list[str] | None,
    typer.Option(
        "--prefer",
        metavar="TOPIC_ID",
        help="If two topics have one name, this one keeps it; may be repeated.",
        show_default=False,
    ),
]
UserOption = Annotated[
    str | None,
    typer.Option("--add-user", metavar="NAME", help="Create this user, if the metadata lacks it."),
]
PasswordOption = Annotated[
    str | None,
    typer.Option("--password-file", metavar="FILE", help="The password for --add-user."),
]

_CONTROLLER_HELP = """Make a surviving controller a new quorum, after a majority is lost for good.

Stop all nodes first. The command shows its plan and what may be lost. The brokers' copies of the
metadata are used if they are newer, so name every broker with --config or --inventory. Nothing is
deleted, and the command can be repeated.

Examples:

  ottla recover controller --data .ottla

  ottla recover controller --config node.toml --inventory brokers.txt --execute
"""
_BROKERS_HELP = """Build a new quorum from the brokers' disks, after all controllers are lost.

Stop all nodes first, also controllers that were formatted since. The command shows its plan and
what may be lost. Topics, settings, users and rights come from the brokers' copies of the metadata.
Topics that the copies lack are adopted from their folders. Nothing is deleted, and the command can
be repeated.

Examples:

  ottla recover brokers --data .ottla

  ottla recover brokers --config node.toml --inventory brokers.txt --execute
"""


@app.callback()
def recover() -> None:
    """Recover from the loss of the controller quorum."""


@app.command("controller", help=_CONTROLLER_HELP)
@app.command("brokers", help=_BROKERS_HELP)
def _recover(
    context: typer.Context,
    config: ConfigOption = None,
    data: DataOption = None,
    inventory: InventoryOption = None,
    without_broker: WithoutBrokerOption = None,
    unread_broker: UnreadBrokerOption = None,
    prefer: PreferOption = None,
    add_user: UserOption = None,
    password_file: PasswordOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
) -> None:
    execute = is_executed(dry_run, execute, by_default=False)
    if (add_user is None) != (password_file is None):
        raise typer.BadParameter("--add-user and --password-file need each other")
    try:
        preferred = frozenset(map(uuid_from_text, prefer or ()))
    except ValueError:
        raise typer.BadParameter("--prefer needs the id of a topic, as the plan shows it") from None
    nodes, is_local = _resolve_nodes(config, data)
    if not nodes.voter_ids:
        raise ConfigError(
            "none of these nodes is a controller; run 'ottla recover export' here, and this "
            "command with the settings of a controller"
        )
    users = (
        scram_credential_records(add_user, password_file)
        if add_user and password_file
        else nodes.users
    )
    with _explain_disk_errors(), recovery.lock_stopped_nodes(nodes.folders):
        plan = recovery.plan_recovery_from_disks(
            nodes.cluster_id,
            nodes.folders,
            from_voters=context.info_name == "controller",
            timestamp_ms=SystemClock().timestamp_ms(),
            exported=_read_inventories(inventory or ()),
            choices=OperatorChoices(frozenset(without_broker or ()), preferred, users),
        )
        _print_list("Plan", report.describe_actions(plan, nodes.voter_ids))
        _print_list("What may be lost", report.describe_risks(plan))
        if not execute:
            say("Nothing was changed. To carry out this plan, add --execute.")
            return
        if unread := sorted(plan.brokers.unread.difference(unread_broker or ())):
            raise ConfigError(
                f"nothing was changed, because broker {', '.join(map(str, unread))} was not read. "
                "It may know newer settings, and an older retention would delete records. Add its "
                "--inventory, or name it with --without-broker if its disk is lost, or with "
                "--unread-broker if it cannot be read now"
            )
        for folder in recovery.execute(plan, nodes.folders):
            say(f"The earlier files are kept in {folder}.")
    _print_list("Done. Next", _next_steps(nodes, is_local=is_local))


@app.command()
def export(config: ConfigOption = None, data: DataOption = None) -> None:
    """Print the inventory of stopped brokers, for a recovery on another machine.

    An inventory is one line, with the names and ends of a broker's logs and its copy of the
    metadata. It contains the credentials of users, and no records. The lines of several brokers can
    be in one file.

    Example:

      ottla recover export --config node.toml >> brokers.txt
    """
    nodes, _ = _resolve_nodes(config, data)
    with _explain_disk_errors(), recovery.lock_stopped_nodes(nodes.folders):
        inventories = [
            inventory for node in nodes.folders if (inventory := recovery.inventory_of(node))
        ]
    if not inventories:
        raise ConfigError("there is no log directory of a broker here; check log.dirs")
    for inventory in inventories:
        say(encode_inventory_line(inventory))
        copies = "a copy" if inventory.copies else "no copy"
        note(
            f"broker {inventory.node_id}: {len(inventory.logs)} logs, and {copies} of the metadata"
        )


def _resolve_nodes(config: Sequence[str] | None, data: Path | None) -> tuple[SelectedNodes, bool]:
    """Return the named nodes, and whether they are a cluster of `ottla up`."""
    if config and data is not None:
        raise typer.BadParameter("name the nodes with --config or with --data, not with both")
    is_local = not config and (data is not None or "OTTLA_NODE_ID" not in os.environ)
    if is_local:
        nodes = nodes_of_local_cluster(data or Path(os.environ.get("OTTLA_DATA") or _DEFAULT_DATA))
    else:
        nodes = configured_nodes(config or ())
    check_folder_owner(nodes)
    return nodes, is_local


def _read_inventories(files: Sequence[str]) -> list[BrokerDiskInventory]:
    inventories = []
    for file in files:
        if file == "-":
            name = "standard input"
            inventories += parse_inventory_lines(decode_text(read_standard_input(), name), name)
        else:
            inventories += parse_inventory_lines(read_text_file(file), file)
    return inventories


def _next_steps(nodes: SelectedNodes, *, is_local: bool) -> Iterator[str]:
    if is_local:
        yield "Start the cluster with 'ottla up', and check it with 'ottla doctor'."
        return
    yield "Do not run this command for another controller: it would become a second quorum."
    yield f"Start node {nodes.voter_ids[0]}, and then all brokers."
    yield (
        "Before another controller starts, move the content of its metadata.log.dir away. Start it "
        "with --join, and run the command 'ottla quorum add-voter' that it prints. With "
        "controller.quorum.auto.join.enable, it needs neither."
    )
    yield "Check the cluster with 'ottla doctor'."


def _print_list(title: str, sentences: Iterator[str]) -> None:
    say(f"{title}:")
    for sentence in sentences:
        say(f"- {sentence}")
    say("")


@contextlib.contextmanager
def _explain_disk_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise OttlaError(
            f"{error.filename or 'a folder'} cannot be used ({error.strerror or error}); mend "
            "that, and run the command again"
        ) from None
