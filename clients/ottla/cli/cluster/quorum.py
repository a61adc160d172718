"""`ottla quorum describe | add-voter | remove-voter`.

These commands show and change the controllers' Raft group. A *voter* is a voting member of it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Any

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.options.units import seconds
from ottla.cli.terminal.output import note, print_json, print_table, say
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from ottla.client.errors import DeadlineError
lazy from ottla.client.inspection.stopping import voter_states
lazy from ottla.client.model import QuorumDescription, QuorumReplica
lazy from ottla.core.health.ok_to_stop import VOTER_SILENT_MS_MAX
lazy from ottla.core.health.voter_removal import voter_removal_refusal
lazy from ottla.core.identifiers import uuid_from_text, uuid_text

app = typer.Typer(no_args_is_help=True)

NodeArgument = Annotated[
    int, typer.Argument(metavar="NODE_ID", min=0, help="Id of the controller.")
]
TimeoutOption = Annotated[
    float,
    typer.Option("--timeout", parser=seconds, metavar="SECONDS", help="How long to wait."),
]


@app.callback()
def quorum() -> None:
    """Show the controller quorum, and add or remove voters."""


@app.command()
def describe(bootstrap: BootstrapOption = None, json_output: JsonOption = False) -> None:
    """Show the leader, voters and observers of the quorum, and the lag of each.

    Examples:

      ottla quorum describe

      ottla quorum describe --json
    """
    with common.admin(bootstrap) as admin:
        description = admin.describe_quorum()
    if json_output:
        print_json(_quorum_json(description))
        return
    say(
        f"Node {description.leader_id} leads in epoch {description.leader_epoch}; entries below "
        f"offset {description.high_watermark} are committed."
    )
    rows = [
        [
            str(replica.node_id),
            _replica_role(replica, description),
            *_replica_cells(replica),
            *(
                description.listeners.get(replica.node_id, {}).get(name, "")
                for name in ("RAFT", "INTERNAL")
            ),
        ]
        for replica in (*description.voters, *description.observers)
    ]
    print_table(
        ["#Node", "Role", "#Log end", "#Lag", "Directory", "Raft listener", "Internal listener"],
        rows,
    )


@app.command()
def add_voter(
    node_id: NodeArgument,
    directory_id: Annotated[
        str,
        typer.Option(
            "--directory-id",
            metavar="ID",
            help="Directory id of its metadata folder. The node prints it.",
        ),
    ],
    raft: Annotated[
        str,
        typer.Option(
            "--raft", metavar="HOST:PORT", help="Its raft.listener, as other nodes reach it."
        ),
    ],
    internal: Annotated[
        str | None,
        typer.Option(
            "--internal",
            metavar="HOST:PORT",
            help="Its internal.listener, as brokers reach it.",
        ),
    ] = None,
    timeout: TimeoutOption = 60.0,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Make a controller a voter, after it has caught up.

    Start the controller with 'ottla-server --join' first. It prints this command with its own
    values.

    Example:

      ottla quorum add-voter 4 --directory-id 9gUX…Q --raft n4:29092 --internal n4:19092
    """
    directory = _parse_directory_id(directory_id)
    raft_address = _parse_address(raft, "--raft")
    internal_address = None if internal is None else _parse_address(internal, "--internal")
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap, timeout) as admin:
        voters_text = "" if execute else _check_voter_addition(admin.describe_quorum(), node_id)
        if execute:
            with _warn_if_unfinished(f"the addition of voter {node_id}"):
                admin.add_voter(node_id, directory, raft_address, internal_address)
    if json_output:
        print_json({"node": node_id, "directory_id": directory_id, "added": execute})
    elif execute:
        say(f"Node {node_id} is a voter now.")
    else:
        say(f"Node {node_id} would be added to the voters {voters_text}.")


@app.command()
def remove_voter(
    node_id: NodeArgument,
    directory_id: Annotated[
        str | None,
        typer.Option(
            "--directory-id", metavar="ID", help="Remove it only if it has this directory id."
        ),
    ] = None,
    timeout: TimeoutOption = 60.0,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove a voter from the quorum. The voter may be dead.

    The removal is refused unless a majority of the remaining voters responds.

    On a terminal, the command asks before it removes a healthy voter. In a script, it warns, and
    prints the command that adds the voter again. --directory-id protects a voter whose disk was
    replaced meanwhile.

    Example:

      ottla quorum remove-voter 3
    """
    directory = None if directory_id is None else _parse_directory_id(directory_id)
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap, timeout) as admin:
        voters_text = (
            "" if execute else _check_voter_removal(admin.describe_quorum(), node_id, directory)
        )
        if execute:
            description = None if yes else admin.describe_quorum()
            warning = (
                [] if description is None else _removal_warning(description, node_id, directory)
            )
            if must_ask(yes):
                if description is not None and warning:
                    _check_majority_remains(description, node_id)
                confirm(warning, f"Remove voter {node_id}")
            with _warn_if_unfinished(f"the removal of voter {node_id}"):
                admin.remove_voter(node_id, directory)
            if warning and not must_ask(yes):
                note(f"warning: {' '.join(warning)}")
    if json_output:
        print_json({"node": node_id, "removed": execute})
    elif execute:
        say(f"Node {node_id} is no longer a voter.")
    else:
        say(f"Node {node_id} would be removed from the voters {voters_text}.")


@contextmanager
def _warn_if_unfinished(change: str) -> Iterator[None]:
    """Print a warning if Ctrl-C or a time-out interrupts the wait for a change of the voters.

    The request cannot be withdrawn, so the change may still take effect.
    """
    try:
        yield
    except KeyboardInterrupt, DeadlineError:
        note(
            f"warning: {change} may still take effect. Check the voters with 'ottla quorum "
            "describe', and again after a minute or after --timeout, whichever is longer."
        )
        raise


def _removal_warning(
    description: QuorumDescription, node_id: int, directory_id: bytes | None
) -> list[str]:
    """Return the lines of a warning about removing a healthy voter.

    The list is empty if the node is not a healthy voter, or does not have this directory id.
    """
    healthy_ids = {state.node_id for state in voter_states(description) if state.is_current}
    if node_id not in healthy_ids:
        return []
    voter = next(voter for voter in description.voters if voter.node_id == node_id)
    if directory_id not in (None, voter.directory_id):
        return []  # the quorum refuses the removal
    remaining_count = len(description.voters) - 1
    tolerated_failures = max(len(healthy_ids) - 1 - (remaining_count // 2 + 1), 0)
    lines = [
        f"Voter {node_id} is healthy. Without it, {tolerated_failures} of {remaining_count} "
        "voters may fail."
    ]
    listeners = description.listeners.get(node_id, {})
    if voter.directory_id is not None and "RAFT" in listeners:
        options = "".join(
            f" --{name.lower()} {listeners[name]}"
            for name in ("RAFT", "INTERNAL")
            if name in listeners
        )
        lines.append(
            f"To add it again: ottla quorum add-voter {node_id} --directory-id "
            f"{uuid_text(voter.directory_id)}{options}"
        )
    return lines


def _check_voter_addition(description: QuorumDescription, node_id: int) -> str:
    """Check that a voter can be added, and return the present voters as text.

    Kafka's AddRaftVoter request has no dry run, so `--dry-run` uses this check instead.
    """
    if any(voter.node_id == node_id for voter in description.voters):
        raise OttlaError(f"node {node_id} is already a voter")
    return _voter_ids_text(description)


def _check_voter_removal(
    description: QuorumDescription, node_id: int, directory_id: bytes | None
) -> str:
    """Check that a voter can be removed, and return the present voters as text.

    Kafka's RemoveRaftVoter request has no dry run, so `--dry-run` uses this check instead.
    """
    voter = next((voter for voter in description.voters if voter.node_id == node_id), None)
    if voter is None:
        raise OttlaError(f"node {node_id} is not among the voters {_voter_ids_text(description)}")
    if directory_id is not None and voter.directory_id not in (None, directory_id):
        raise OttlaError(f"voter {node_id} has another directory id; see 'ottla quorum describe'")
    if len(description.voters) == 1:
        raise OttlaError(f"node {node_id} is the last voter: add another one first")
    _check_majority_remains(description, node_id)
    return _voter_ids_text(description)


def _check_majority_remains(description: QuorumDescription, node_id: int) -> None:
    """Raise ProtocolError unless a majority of the voters that remain after the removal responds.

    The quorum's leader would refuse the removal with the same error.
    """
    silent_ids = {
        state.node_id
        for state in voter_states(description)
        if state.node_id != description.leader_id
        and (state.silent_ms is None or state.silent_ms > VOTER_SILENT_MS_MAX)
    }
    if refusal := voter_removal_refusal(
        node_id, [voter.node_id for voter in description.voters], silent_ids
    ):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, refusal)


def _voter_ids_text(description: QuorumDescription) -> str:
    return ", ".join(str(voter.node_id) for voter in description.voters)


def _parse_directory_id(text: str) -> bytes:
    try:
        return uuid_from_text(text)
    except ValueError:
        raise typer.BadParameter(
            f"a directory id has 22 characters of URL-safe base64, not '{text}'",
            param_hint="--directory-id",
        ) from None


def _parse_address(text: str, option: str) -> tuple[str, int]:
    host, separator, port = text.rpartition(":")
    if not separator or not host or not port.isdigit() or not 1 <= int(port) <= 65535:
        raise typer.BadParameter(f"expected HOST:PORT, not '{text}'", param_hint=option)
    return host.strip("[]"), int(port)


def _replica_role(replica: QuorumReplica, description: QuorumDescription) -> str:
    if replica in description.observers:
        return "observer"
    return "leader" if replica.node_id == description.leader_id else "voter"


def _replica_cells(replica: QuorumReplica) -> tuple[str, str, str]:
    return (
        "?" if replica.log_end_offset is None else str(replica.log_end_offset),
        "?" if replica.lag is None else str(replica.lag),
        "" if replica.directory_id is None else uuid_text(replica.directory_id),
    )


def _quorum_json(description: QuorumDescription) -> dict[str, Any]:
    return {
        "leader": description.leader_id,
        "leader_epoch": description.leader_epoch,
        "high_watermark": description.high_watermark,
        "voters": [_replica_json(voter, description) for voter in description.voters],
        "observers": [_replica_json(observer, description) for observer in description.observers],
    }


def _replica_json(replica: QuorumReplica, description: QuorumDescription) -> dict[str, Any]:
    return {
        "node": replica.node_id,
        "directory_id": None if replica.directory_id is None else uuid_text(replica.directory_id),
        "log_end_offset": replica.log_end_offset,
        "lag": replica.lag,
        "last_fetch_timestamp_ms": replica.last_fetch_timestamp_ms,
        "last_caught_up_timestamp_ms": replica.last_caught_up_timestamp_ms,
        "listeners": dict(description.listeners.get(replica.node_id, {})),
    }
