"""`ottla deploy init | install | add | resize | replace | remove | update | uninstall`.

These commands set up a cluster on the user's own machines, with systemd. The *cluster folder*
(`--out`) is on the administrator's machine. It contains the cluster's keys, its `Plan` (the
machines with their node ids and ports), and one *machine folder* for each host. The administrator
copies each machine folder to its host and runs `install` there. `install` and `uninstall` change
the host on which they run, and the other commands write only the cluster folder.
"""

from __future__ import annotations

import contextlib
import dataclasses
import random
import shlex
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated
lazy from concurrent.futures import ThreadPoolExecutor

import typer

from ottla.cli.options.common import JsonOption, SettingsOption
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.security.certs import CLIENT_PORT, old_keys_advice, require_cryptography
from ottla.cli.terminal.output import note, print_json, say
from ottla.core.certificates.names import identity
from ottla.core.errors import ConfigError
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.core.system.operating_system import require_posix
from ottla.core.text.units import parse_duration_ms
from ottla.tools.deploy.checks import Check
from ottla.tools.deploy.plan import (
    BROKERS_MAX,
    Machine,
    Plan,
    archive_folder,
    brokers_for_cores,
    parse_host,
)
from ottla.tools.local.archive import URL_SETTING
from ottla.tools.local.plan import HTTP_PORT_DISTANCE, INTERNAL_PORT_DISTANCE, RAFT_PORT_DISTANCE
lazy from ottla.cli.nodes.up import parse_setting
lazy from ottla.tools.deploy import installing, service
lazy from ottla.tools.deploy.cluster_folder import ClusterFolder
lazy from ottla.tools.deploy.machine_folder import MachineFolder

app = typer.Typer(no_args_is_help=True)

DEFAULT_FOLDER = Path("ottla-cluster")
DAYS_MAX = 3650

HostsArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="HOST…", help="DNS names or IP addresses at which nodes and clients connect."
    ),
]
OutOption = Annotated[Path, typer.Option("--out", "-o", help="Folder of the cluster.")]
RacksOption = Annotated[
    list[str] | None,
    typer.Option("--rack", metavar="NAME", help="Zone or rack: once for each host, in order."),
]
BrokersOption = Annotated[
    list[int] | None,
    typer.Option(
        "--brokers",
        metavar="N",
        min=1,
        max=BROKERS_MAX,
        help="Brokers on a machine: once for all hosts, or once for each, in order.",
    ),
]
CoresOption = Annotated[
    list[int] | None,
    typer.Option(
        "--cores",
        metavar="N",
        min=1,
        help="Cores of a machine, in place of --brokers: it runs three brokers per four cores.",
    ),
]
ForceOption = Annotated[bool, typer.Option("--force", help="Even if the node still responds.")]


@app.callback()
def deploy() -> None:
    """Set up a secure cluster on your own machines, with systemd."""


@app.command()
def init(
    hosts: HostsArgument,
    archive: Annotated[
        str | None,
        typer.Option(
            "--archive",
            metavar="DIR-OR-URL",
            help="Back up all topics to s3://, gs:// or az://BUCKET/PREFIX, or to a folder that "
            "all machines mount.",
        ),
    ] = None,
    env_file: Annotated[
        Path | None,
        typer.Option(
            "--env-file", metavar="FILE", help="The archive's credentials, as lines NAME=VALUE."
        ),
    ] = None,
    racks: RacksOption = None,
    settings: SettingsOption = None,
    controllers: Annotated[
        int, typer.Option("--controllers", help="How many hosts are controllers too: 3 or 5.")
    ] = 3,
    port: Annotated[
        int,
        typer.Option(
            "--port",
            min=1024,
            max=65535 - RAFT_PORT_DISTANCE,
            help="Port for clients. The other ports are 1,000, 10,000 and 20,000 higher.",
        ),
    ] = CLIENT_PORT,
    days: Annotated[
        int,
        typer.Option("--days", min=1, max=DAYS_MAX, help="Days for which certificates are valid."),
    ] = 365,
    out: OutOption = DEFAULT_FOLDER,
    json_output: JsonOption = False,
    brokers: BrokersOption = None,
    cores: CoresOption = None,
) -> None:
    """Write a new cluster: a folder for each machine, and the administrator's settings.

    It connects to no machine, and never overwrites a cluster. Each machine runs one broker, unless
    you pass --cores or --brokers.

    Example:

      ottla deploy init kafka-1 kafka-2 kafka-3 --archive s3://backups/ottla --env-file s3.env
    """
    names = [*map(parse_host, hosts)]
    if controllers not in (3, 5):
        raise typer.BadParameter("expected 3 or 5", param_hint="--controllers")
    if len(names) < controllers:
        raise typer.BadParameter(
            f"name at least {controllers} hosts; 'ottla up --secure' runs a cluster on one machine"
        )
    node_settings = dict(map(parse_setting, settings or ())) | (
        {URL_SETTING: archive} if archive else {}
    )
    cluster_id = uuid_text(random_uuid(random.SystemRandom()))
    broker_counts = _broker_counts(names, brokers, cores)
    plan = Plan(cluster_id, port, days).with_added(names, racks or (), controllers, broker_counts)
    with _open_cluster_folder(out) as folder:
        if folder.exists():
            with folder.locked() as stored_plan:
                plan = dataclasses.replace(plan, cluster_id=stored_plan.cluster_id)
                if plan != stored_plan or not folder.has(node_settings, env_file):
                    raise ConfigError(
                        f"{out} has a cluster with other machines or settings; change it with "
                        "'ottla deploy add', 'resize' or 'update', or choose another --out"
                    )
                folder.check_retention_not_reduced(plan)
                folder.write(plan)
            summary = f"{out} has this cluster already."
        else:
            folder.create(plan, node_settings, env_file)
            summary = f"Wrote cluster {cluster_id} to {out}. {_certificate_expiry_text(plan)}"
    summary += _brokers_and_ports(plan, plan.machines)
    summary += "\nThis folder has all keys of the cluster: keep a copy in a safe place."
    _show_result(folder, plan, summary, plan.machines, json_output)
    if URL_SETTING not in node_settings:
        note(f"warning: there is no backup until {out / 'settings.toml'} has {URL_SETTING}.")
    elif env_file is None and archive_folder(node_settings) is None:
        note(f"Nodes use their machine's identity, unless {out / 'environment'} has credentials.")


@app.command()
def install(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="This machine's folder.")],
    wait: Annotated[
        str,
        typer.Option(
            "--wait",
            metavar="DURATION",
            help="How long to wait until the node may stop, and until it is ready. With 0s, it "
            "need not become ready.",
        ),
    ] = "5m",
    ignore: Annotated[
        list[Check] | None, typer.Option("--ignore", help="Skip this check. Repeatable.")
    ] = None,
) -> None:
    """Install this machine's folder as a service, and start it. Run it as root.

    A running node is restarted only if a change needs that, and only when the cluster can spare it.
    All brokers of the machine restart together.

    Example:

      ottla deploy install kafka-1
    """
    wait_ms = parse_duration_ms(wait)
    if wait_ms is None:
        raise typer.BadParameter(f"expected a time such as 5m, not '{wait}'", param_hint="--wait")
    require_posix("'ottla deploy'")
    with _translate_file_errors():
        installing.install(MachineFolder.read(folder), ignore or (), wait_ms / 1000, say)
    say(f"Delete the copy in {folder}: it has secrets, and the node does not need it.")


@app.command()
def add(
    hosts: HostsArgument,
    racks: RacksOption = None,
    out: OutOption = DEFAULT_FOLDER,
    json_output: JsonOption = False,
    brokers: BrokersOption = None,
    cores: CoresOption = None,
) -> None:
    """Write the folders of further machines. The other machines need no change.

    By default, a new machine runs as many brokers as each of the others.

    Example:

      ottla deploy add kafka-4
    """
    names = [*map(parse_host, hosts)]
    with _open_cluster_folder(out) as folder, folder.locked() as old_plan:
        plan = old_plan.with_added(
            names, racks or (), brokers=_broker_counts(names, brokers, cores)
        )
        folder.check_retention_not_reduced(plan)
        folder.write(plan)
    added = [*map(plan.machine, names)]
    summary = " ".join(
        f"{machine.host} is node "
        f"{machine.node_id}{' already' if machine in old_plan.machines else ''}."
        for machine in added
    )
    _show_result(folder, plan, summary + _brokers_and_ports(plan, added), added, json_output)


@app.command()
def resize(
    hosts: HostsArgument,
    brokers: BrokersOption = None,
    cores: CoresOption = None,
    out: OutOption = DEFAULT_FOLDER,
    json_output: JsonOption = False,
) -> None:
    """Write the folders of machines with another number of brokers.

    The remaining brokers keep their ids, ports and data. 'ottla deploy install' refuses a lower
    number until the other brokers are drained.

    Example:

      ottla deploy resize kafka-1 kafka-2 kafka-3 --cores 8
    """
    names = [*map(parse_host, hosts)]
    if not (counts := _broker_counts(names, brokers, cores)):
        raise typer.BadParameter("add --brokers or --cores")
    with _open_cluster_folder(out) as folder, folder.locked() as old_plan:
        plan = old_plan.with_resized(names, counts)
        folder.check_retention_not_reduced(plan)
        folder.write(plan)
    resized = [*map(plan.machine, names)]
    summary = f"Updated {out}.{_brokers_and_ports(plan, resized)}"
    removed_ids: list[int] = []
    for machine in resized:
        former_ids = old_plan.machine(machine.host).broker_ids
        removed_ids.extend(former_ids[machine.brokers :])
    if removed_ids:
        summary += (
            f"\nFor {_broker_names(removed_ids)}, run 'ottla broker drain ID' before you install, "
            "and 'ottla broker unregister ID' afterwards."
        )
    _show_result(folder, plan, summary, resized, json_output)


@app.command()
def replace(
    old: Annotated[str, typer.Argument(metavar="OLD", help="The host of the dead machine.")],
    new: Annotated[
        str | None, typer.Argument(metavar="[NEW]", help="The new host. Default: the same.")
    ] = None,
    rack: Annotated[
        str | None,
        typer.Option("--rack", metavar="NAME", help="Its zone or rack. Default: the same."),
    ] = None,
    force: ForceOption = False,
    out: OutOption = DEFAULT_FOLDER,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    json_output: JsonOption = False,
) -> None:
    """Give the node of a dead machine to an empty one, and revoke the old certificate.

    The new machine runs the same brokers, however many cores it has.

    Example:

      ottla deploy replace kafka-3 kafka-5
    """
    execute = is_executed(dry_run, execute, by_default=True)
    old, new = parse_host(old), parse_host(new or old)
    with _open_cluster_folder(out) as folder, folder.locked() as plan:
        # `dead` stays None if an earlier run has already stored this replacement.
        successor, dead = plan.find(new), None
        if plan.find(old) or successor is None or successor.replaces != old:
            dead = plan.machine(old)
            plan = plan.with_replaced(dead, new, rack)
            if not force:
                _check_machine_is_stopped(plan, dead, "stop it there with 'ottla deploy uninstall'")
        successor = plan.machine(new)
        folder.check_retention_not_reduced(plan)
        if not execute:
            _show_dry_run(old, f"give node {successor.node_id} to {new}", json_output)
            return
        folder.write(plan, revoked=dead)
    summary = (
        f"{new} is node {successor.node_id}. Each other machine refuses the old certificate once "
        "it has its new folder."
    )
    _show_result(
        folder,
        plan,
        summary,
        sorted(plan.machines, key=lambda machine: machine != successor),
        json_output,
    )


@app.command()
def remove(
    host: Annotated[str, typer.Argument(metavar="HOST", help="A machine that is only a broker.")],
    force: ForceOption = False,
    out: OutOption = DEFAULT_FOLDER,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    json_output: JsonOption = False,
) -> None:
    """Revoke the certificate of a broker that is drained and stopped, and delete its folder.

    Example:

      ottla deploy remove kafka-4
    """
    execute = is_executed(dry_run, execute, by_default=True)
    with _open_cluster_folder(out) as folder, folder.locked() as plan:
        old = plan.machine(parse_host(host))
        plan = plan.without(old)
        if not force:
            drains = ", ".join(f"'ottla broker drain {broker_id}'" for broker_id in old.broker_ids)
            remedy = f"run {drains}, and 'ottla deploy uninstall' there"
            _check_machine_is_stopped(plan, old, remedy)
        folder.check_retention_not_reduced(plan)
        if not execute:
            _show_dry_run(old.host, "delete its folder", json_output)
            return
        folder.write(plan, revoked=old)
    summary = (
        f"Removed {old.host}. Each machine refuses its certificate once it has its new folder."
    )
    _show_result(folder, plan, summary, plan.machines, json_output)


@app.command()
def update(
    out: OutOption = DEFAULT_FOLDER,
    json_output: JsonOption = False,
    allow_data_loss: Annotated[
        bool, typer.Option("--allow-data-loss", help="Allow settings that can remove records.")
    ] = False,
    new_keys: Annotated[
        bool, typer.Option("--new-keys", help="Also replace the keys of all nodes.")
    ] = False,
) -> None:
    """Write all folders again, with the present settings.toml and renewed certificates."""
    with _open_cluster_folder(out) as folder, folder.locked() as plan:
        if not allow_data_loss:
            folder.check_retention_not_reduced(plan)
        if folder.renew(plan, new_keys=new_keys):
            note(f"The authority was renewed too: copy {out / 'clients/ca.pem'} to all clients.")
        folder.write(plan)
    _show_result(
        folder, plan, f"Updated {out}. {_certificate_expiry_text(plan)}", plan.machines, json_output
    )
    if new_keys:
        names = [identity(machine.node_id) for machine in plan.machines]
        note(old_keys_advice(out / "authority", names))
        note("Then update and install once more.")


@app.command()
def uninstall(dry_run: DryRunOption = False, execute: ExecuteOption = False) -> None:
    """Stop this machine's node, and delete its service, settings and keys. Its data stays."""
    execute = is_executed(dry_run, execute, by_default=True)
    require_posix("'ottla deploy'")
    with _translate_file_errors():
        installed = installing.uninstall(execute=execute)
    if installed is None:
        say("No node is installed on this machine.")
    else:
        verb = "Uninstalled" if execute else "Would uninstall"
        say(f"{verb} node {installed.node_id} of cluster {installed.cluster_id}. Its data stays.")


@contextlib.contextmanager
def _open_cluster_folder(path: Path) -> Iterator[ClusterFolder]:
    require_cryptography("'ottla deploy'")
    with _translate_file_errors():
        folder = ClusterFolder(path, datetime.now(UTC))
        yield folder
        for warning in folder.warnings:
            note(f"warning: {warning}")


@contextlib.contextmanager
def _translate_file_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ConfigError(f"cannot use {error.filename or 'a file'}: {error.strerror}") from None


def _broker_counts(
    hosts: Sequence[str], brokers: list[int] | None, cores: list[int] | None
) -> list[int]:
    """Return the number of brokers for each host, from --brokers or --cores.

    The list is empty if neither option was given.
    """
    if brokers and cores:
        raise typer.BadParameter("use either --brokers or --cores")
    counts = brokers or [*map(brokers_for_cores, cores or ())]
    if len(counts) not in (0, 1, len(hosts)):
        option = "--brokers" if brokers else "--cores"
        raise typer.BadParameter(f"give {option} once, or once for each host, in order")
    return counts * len(hosts) if len(counts) == 1 else counts


def _check_machine_is_stopped(plan: Plan, machine: Machine, remedy: str) -> None:
    """Raise ConfigError if a broker of the machine still accepts connections.

    Revoking the machine's certificate would lock that broker out. `remedy` is the error's advice.
    """
    addresses = [plan.address(machine.host, number) for number in range(machine.brokers)]
    # Connect in parallel, because each attempt to reach a dead machine waits for its time-out.
    with ThreadPoolExecutor(len(addresses)) as pool:
        responses = pool.map(service.accepts_connections, addresses)
    for node_id, address, responds in zip(machine.broker_ids, addresses, responses, strict=True):
        if responds:
            raise ConfigError(
                f"node {node_id} still responds at {address}, and would be locked out; "
                f"{remedy}, or add --force"
            )


def _brokers_and_ports(plan: Plan, machines: Sequence[Machine]) -> str:
    """Return a line with the ids and ports of each machine that has several brokers."""
    lines = ""
    for machine in machines:
        if machine.brokers > 1:
            first_ports = (
                plan.port,
                plan.port + HTTP_PORT_DISTANCE,
                plan.port + INTERNAL_PORT_DISTANCE,
            )
            ports = ", ".join(f"{first}-{first + machine.brokers - 1}" for first in first_ports)
            lines += f"\n{machine.host} runs {_broker_names(machine.broker_ids)} on ports {ports}."
    return lines


def _broker_names(broker_ids: Sequence[int]) -> str:
    return f"broker{'s' * (len(broker_ids) > 1)} {', '.join(map(str, broker_ids))}"


def _certificate_expiry_text(plan: Plan) -> str:
    end = datetime.now(UTC) + timedelta(days=plan.certificate_days)
    return f"The certificates expire on {end:%Y-%m-%d}; 'ottla deploy update' renews them."


def _show_dry_run(host: str, action: str, json_output: bool) -> None:
    if json_output:
        print_json({"would_revoke": [host]})
    else:
        say(f"Would revoke the certificate of {host}, and {action}.")


def _show_result(
    folder: ClusterFolder, plan: Plan, summary: str, machines: Sequence[Machine], json_output: bool
) -> None:
    """Print what was done, and how to install `machines`."""
    if json_output:
        listed = [
            {
                "node_id": machine.node_id,
                "host": machine.host,
                "folder": str(folder.folder_of(machine)),
                "broker_ids": [*machine.broker_ids],
            }
            for machine in machines
        ]
        print_json({"cluster_id": plan.cluster_id, "install": listed})
        return
    say(
        f"{summary}\n\nCopy each folder to its machine, and install it there, one after the "
        "other:\n"
    )
    for machine in machines:
        target = f"[{machine.host}]:" if ":" in machine.host else f"{machine.host}:"
        say(f"  {shlex.join(['scp', '-r', str(folder.folder_of(machine)), target])}")
        say(f"  ssh -t {machine.host} sudo ottla deploy install {machine.folder_name}")
    path = str(folder.path) if "/" in str(folder.path) else f"./{folder.path}"
    say(f"\nThen check the cluster:\n\n  ottla doctor --production --cluster {shlex.quote(path)}")
