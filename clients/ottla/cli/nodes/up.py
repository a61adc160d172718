"""`ottla up`: start a cluster on this machine, and show its state unless `--detach` is given.

The cluster's folder (`--data`) stores the nodes' data and a `ClusterPlan`, which lists the nodes,
their ports and their settings. A later `ottla up` restarts the cluster from that plan. The optional
*archive* is a folder or bucket to which the cluster backs up its topics.
"""

from __future__ import annotations

import contextlib
import os
import random
import shlex
import signal
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, NoReturn

import typer

from ottla.cli.nodes.watch import watch_until_interrupted
from ottla.cli.options.common import JsonOption, SettingsOption
from ottla.cli.options.folder import DEFAULT_DATA, DataOption
from ottla.cli.options.units import setting_value
from ottla.cli.resources.apply import ApplyOption, apply_at_start, read_file
from ottla.cli.terminal.next_steps import shell_setup
from ottla.cli.terminal.output import note, say
from ottla.cli.terminal.status_view import console, print_json_line, spinner
from ottla.client.settings.target import Target
from ottla.core.errors import OttlaError
from ottla.core.system.operating_system import require_posix
from ottla.tools.local.archive import (
    LAG_SETTING,
    URL_SETTING,
    archive_url,
    change_archive,
    create_archive,
)
lazy from ottla.client.admin import Admin
lazy from ottla.client.errors import LoginRefusedError
lazy from ottla.client.security import Security
lazy from ottla.core.identifiers import random_uuid, uuid_text
lazy from ottla.core.text.units import parse_duration_ms
lazy from ottla.tools.local import parent_pipe
lazy from ottla.tools.local.cluster import LocalCluster, locked, why_refused
lazy from ottla.tools.local.first_start import left_as_found, missing_folders
lazy from ottla.tools.local.launcher import shared_launcher
lazy from ottla.tools.local.leaders import rebalance_leaders
lazy from ottla.tools.local.lost_voters import add_lost_voters, start_lost_voters
lazy from ottla.tools.local.monitoring_files import PROMETHEUS_FILE
lazy from ottla.tools.local.plan import (
    ADMINISTRATOR,
    DEFAULT_BROKERS,
    DEFAULT_PORT,
    EPHEMERAL_PORT_MIN,
    HTTP_PORT_DISTANCE,
    ClusterPlan,
    grown,
    moved,
    plan_ports,
)
lazy from ottla.tools.local.probes import brokers_seen_after_login
lazy from ottla.tools.local.prometheus import is_generated
lazy from ottla.tools.local.readiness import is_serving
lazy from ottla.tools.local.secure_files import CLIENTS, PASSWORD_FILE, administrator_password

READY_SECONDS_MAX = 60.0
ARCHIVE_SECONDS_MAX = 5.0


def up(
    brokers: Annotated[
        int | None,
        typer.Option(
            "--brokers", "-n", min=1, max=99, help="Number of brokers. A new cluster has 3."
        ),
    ] = None,
    data: DataOption = DEFAULT_DATA,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            "-p",
            min=1,
            max=65535,
            metavar="PORT",
            help="Port of the first broker. A new cluster has 9092. The console, health and "
            "metrics are 1,000 higher, or 1,500 to avoid a port of the default cluster. "
            "Each node also takes two internal ports.",
        ),
    ] = None,
    detach: Annotated[
        bool,
        typer.Option("--detach", help="Return when the cluster is ready, and leave it running."),
    ] = False,
    settings: SettingsOption = None,
    unset: Annotated[
        list[str] | None,
        typer.Option(
            "--unset",
            metavar="KEY",
            help="Remove a setting that an earlier --set has stored. Repeatable.",
        ),
    ] = None,
    secure: Annotated[
        bool,
        typer.Option(
            "--secure",
            help="Encrypt all connections, and admit only users with rights. Settings for clients "
            "are in the folder 'clients' of the cluster.",
        ),
    ] = False,
    json_output: JsonOption = False,
    archive: Annotated[
        str | None,
        typer.Option(
            "--archive",
            metavar="DIR-OR-URL",
            help="Back up all topics to a folder, or to s3://, gs:// or az://BUCKET/PREFIX. "
            "Tiered topics use it too.",
        ),
    ] = None,
    archive_lag: Annotated[
        str | None,
        typer.Option(
            "--archive-lag",
            metavar="TIME",
            help="How soon an acknowledged record is in the archive, such as 5s. A new cluster "
            "has one minute.",
        ),
    ] = None,
    apply: ApplyOption = None,
) -> None:
    """Start a cluster on this machine, and keep its data in a folder.

    In the foreground, a table shows brokers, leaders and rates. Ctrl-C stops the cluster.

    Examples:

      ottla up                       three brokers on ports 9092 to 9094

      ottla up --detach              the same, in the background

      ottla up --brokers 1 --port 7092 --data /tmp/one

      ottla up --archive ~/backup    with continuous backup to a folder

      ottla up --apply ottla.yaml    with the topics, users and schemas of a file
    """
    declaration = None if apply is None else read_file(apply, needs_passwords=False)
    node_settings = dict(parse_setting(text) for text in settings or [])
    archive_settings = _archive_settings(archive, archive_lag)
    with started_cluster(
        data,
        brokers,
        port,
        node_settings,
        archive_settings,
        detach=detach,
        secure=secure,
        quiet=json_output,
        unset=unset or (),
    ) as (cluster, seconds):
        _warn_of_ephemeral_port(port, len(cluster.plan.nodes))
        if declaration is not None:
            target = Target(cluster.plan.bootstrap, cluster.security)
            if not apply_at_start(declaration, target, quiet=json_output) and detach:
                raise typer.Exit(1)
        if json_output:
            print_json_line(up_json(cluster, seconds))
        else:
            _print_ready(cluster, seconds, detach=detach)
            if archive:
                _warn_if_archive_unwritten(cluster)
        if not detach:
            watch_until_interrupted(cluster, quiet=json_output)


@contextlib.contextmanager
def started_cluster(
    data: Path,
    brokers: int | None,
    port: int | None,
    chosen: dict[str, str],
    of_archive: dict[str, str],
    *,
    detach: bool,
    secure: bool,
    quiet: bool,
    unset: Sequence[str] = (),
) -> Iterator[tuple[LocalCluster, float]]:
    """Start the cluster, and yield it with the seconds that the start took.

    With `detach`, the cluster keeps running after the `with` block.

    `chosen` has the settings of --set, and `of_archive` those of --archive and --archive-lag.
    `unset` has the names of stored settings to remove.
    """
    require_posix()
    # Start the launcher, the process that starts the nodes, early. It imports the server while this
    # process imports the client.
    shared_launcher()

    signal.signal(signal.SIGTERM, _raise_interrupt)
    absent_folders = missing_folders(data)
    with contextlib.ExitStack() as stack:
        # If the first start fails, `left_as_found` removes what that start has created.
        with locked(data), left_as_found(data, absent_folders):
            cluster = _cluster_to_start(
                data, brokers, port, chosen, of_archive, unset, detach=detach, secure=secure
            )
            running_before = set(cluster.running())
            started = time.monotonic()
            try:
                _start_nodes(cluster, tied=not detach, quiet=quiet)
            except BaseException:
                _undo_start(cluster, running_before)
                raise
            try:
                warnings = cluster.write_prometheus_config()
            except (OttlaError, OSError) as error:
                warnings = [f"the files for Prometheus in {data} are incomplete: {error}"]
            for warning in warnings:
                note(f"warning: {warning}")
            if not detach:
                stack.enter_context(parent_pipe.held(data))
        yield cluster, time.monotonic() - started


def _warn_of_ephemeral_port(port: int | None, brokers: int) -> None:
    port_max = EPHEMERAL_PORT_MIN - HTTP_PORT_DISTANCE - brokers
    if port is not None and port > port_max:
        note(
            f"warning: Linux uses the ports from {EPHEMERAL_PORT_MIN} on for outgoing connections, "
            f"so a restart can find one of them taken; a --port up to {port_max} avoids that."
        )


def _raise_interrupt(*_: object) -> NoReturn:
    """Treat SIGTERM like Ctrl-C, so that no node is left half started."""
    raise KeyboardInterrupt


def _archive_settings(archive: str | None, lag: str | None) -> dict[str, str]:
    settings = {} if archive is None else {URL_SETTING: archive_url(archive)}
    if lag is not None:
        lag_ms = parse_duration_ms(lag)
        if lag_ms is None:
            raise typer.BadParameter(
                f"expected a time such as 5s, not '{lag}'", param_hint="--archive-lag"
            )
        settings[LAG_SETTING] = str(lag_ms)
    return settings


def _cluster_to_start(
    data: Path,
    brokers: int | None,
    port: int | None,
    node_settings: dict[str, str],
    archive_settings: dict[str, str],
    unset: Sequence[str],
    *,
    detach: bool,
    secure: bool,
) -> LocalCluster:
    """Return the cluster in the folder `data`, updated with the options, or create a new one.

    Raises OttlaError if the options do not fit the existing cluster.
    """
    cluster = LocalCluster.load(data)
    old_settings = {} if cluster is None else cluster.plan.settings
    kept_settings = _without_settings(old_settings, unset)
    options = ["--set"] * bool(node_settings) + ["--unset"] * bool(unset)
    if archive_changes := {
        name: value for name, value in archive_settings.items() if old_settings.get(name) != value
    }:
        options.append("--archive" if URL_SETTING in archive_changes else "--archive-lag")
        node_settings = node_settings | archive_changes
    if cluster is None:
        nodes = plan_ports(brokers or DEFAULT_BROKERS, port or DEFAULT_PORT)
        cluster_id = uuid_text(random_uuid(random.SystemRandom()))
        plan = ClusterPlan(cluster_id, nodes, node_settings, secure)
        LocalCluster(data, plan).check_ports_free()
        _check_settings(plan, data, options)
        create_archive(archive_changes.get(URL_SETTING, ""))
        return LocalCluster.create(data, plan)
    plan = cluster.plan
    count_and_port = (brokers or len(plan.nodes), port or plan.nodes[0].client_port)
    becomes_secure = secure and not plan.secure
    is_unchanged = count_and_port == (len(plan.nodes), plan.nodes[0].client_port) and not options
    if cluster.running() and (len(cluster.running()) == len(plan.nodes)):
        if detach and is_unchanged and not becomes_secure:
            return cluster  # The cluster already runs as requested.
        raise OttlaError(
            f"the cluster in {data} already runs at {plan.bootstrap}; stop it with 'ottla down', "
            "or choose another folder with --data and other ports with --port"
        )
    if count_and_port[1] != plan.nodes[0].client_port:
        if cluster.running():
            raise OttlaError("some nodes of the cluster run; stop them before you change the ports")
        plan = moved(plan, count_and_port[1])
    plan = grown(plan, count_and_port[0], plan.nodes[0].client_port)
    plan = replace(plan, settings={**kept_settings, **node_settings})
    _check_settings(plan, data, options)
    if URL_SETTING in archive_changes:
        if cluster.running():
            raise OttlaError(
                "some nodes of the cluster run; stop them before you change the archive"
            )
        change_archive(
            str(old_settings.get(URL_SETTING, "")), archive_changes[URL_SETTING], plan.cluster_id
        )
    if becomes_secure:
        _create_administrator(cluster)
        plan = replace(plan, secure=True)
    if plan != cluster.plan:
        cluster.plan = plan
        cluster.save()
    return cluster


def _without_settings(
    stored: Mapping[str, str | int], names: Sequence[str]
) -> dict[str, str | int]:
    """Return the stored settings without those of --unset. Raises BadParameter."""
    for name in names:
        if name not in stored:
            raise typer.BadParameter(
                f"the cluster has no stored setting '{name}'; it has "
                f"{', '.join(sorted(stored)) or 'none'}",
                param_hint="--unset",
            )
        if name == URL_SETTING:
            raise typer.BadParameter(
                "tiered topics may need the archive; change it with --archive", param_hint="--unset"
            )
    return {name: value for name, value in stored.items() if name not in names}


def _create_administrator(cluster: LocalCluster) -> None:
    """Start an unsecured cluster briefly, to create the administrator that a secure one needs."""
    if cluster.running():
        raise OttlaError("some nodes of the cluster run; stop them before you make it secure")
    try:
        _start_nodes(cluster, tied=True, quiet=True)
        with Admin(cluster.plan.bootstrap, timeout_seconds=READY_SECONDS_MAX) as admin:
            admin.set_password(ADMINISTRATOR, administrator_password(cluster.directory))
        cluster.stop_all()
    except BaseException:
        _undo_start(cluster, set())
        raise


def _check_settings(plan: ClusterPlan, data: Path, options: list[str]) -> None:
    """Reject invalid settings before they are stored.

    `options` lists the command-line options that changed the settings, for the error message. If it
    is empty, nothing is checked.
    """
    if options and (reason := why_refused(plan, data)):
        raise typer.BadParameter(reason, param_hint=" or ".join(options))


def parse_setting(text: str) -> tuple[str, str]:
    """Return the name and the value in an argument of --set."""
    name, separator, value = text.partition("=")
    if not separator or not name.strip():
        raise typer.BadParameter(f"expected KEY=VALUE, not '{text}'", param_hint="--set")
    return name.strip(), setting_value(name.strip(), value.strip())


def _undo_start(cluster: LocalCluster, running_before: set[int]) -> None:
    """Stop the nodes that a failed start has started. Nodes that ran before keep running."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for node_id in set(cluster.running()) - running_before:
        # The node may have just ended by itself. That error must not hide why the start failed.
        with contextlib.suppress(OttlaError):
            cluster.kill(node_id)


def _start_nodes(cluster: LocalCluster, *, tied: bool, quiet: bool) -> None:
    """Start all nodes and wait until every node is a member of the cluster.

    If `tied` is true, the nodes stop when this process ends. If the administrator's password was
    changed, the nodes keep running, and the steps that need a login are left out.
    """
    node_ids = {node.node_id for node in cluster.plan.nodes}
    unready_ids = set(node_ids)
    security: Security | None = None
    has_run_before = any(map(cluster.is_initialised, node_ids))
    is_full_restart = has_run_before and not cluster.running()
    refusals: list[LoginRefusedError] = []

    def is_member(node_id: int) -> bool:
        try:
            address = cluster.plan.address(node_id)
            return brokers_seen_after_login(address, security=security) >= node_ids
        except LoginRefusedError as error:
            # A broker that does not serve yet may not know the password yet.
            http_address = cluster.plan.http_address(node_id)
            if not has_run_before or (http_address and not is_serving(http_address)):
                return False
            refusals.append(error)
            return True

    def is_ready() -> bool:
        for node in cluster.plan.nodes:
            if node.node_id in unready_ids:
                if not is_member(node.node_id):
                    return False
                unready_ids.discard(node.node_id)
        return True

    with spinner(f"Starting {len(node_ids)} broker{'s' if len(node_ids) > 1 else ''}", quiet=quiet):
        start_lost_voters(cluster, tied=tied)
        cluster.start_all(tied=tied)
        security = cluster.security
        cluster.wait_ready(is_ready, READY_SECONDS_MAX)
        restored_voter_ids = [] if refusals else add_lost_voters(cluster)
        leaderless = rebalance_leaders(cluster) if is_full_restart and not refusals else []
    if refusals:
        note(
            f"warning: {refusals[0]}. If you have changed the password, write the new one into "
            f"{cluster.directory / PASSWORD_FILE}. 'ottla' logs in with that file, and the next "
            "start copies it into the client settings."
        )
    for node_id in [] if quiet else restored_voter_ids:
        console().print(f"Node {node_id} had lost its metadata, and has copied it from the others.")
    if leaderless:
        more = f" and {len(leaderless) - 1:,} more" if len(leaderless) > 1 else ""
        note(f"warning: no broker leads partition {leaderless[0]}{more}; run 'ottla doctor'")


def _warn_if_archive_unwritten(cluster: LocalCluster) -> None:
    """Wait until the cluster has written to its archive, and print a warning if it does not.

    The first write is a manifest, the object that lists the archive's contents. A broker starts
    even if the archive's storage rejects it, so a successful start does not show that backups work.
    """
    deadline = time.monotonic() + ARCHIVE_SECONDS_MAX
    with Admin(cluster.plan.bootstrap, security=cluster.security) as admin:
        while time.monotonic() < deadline:
            try:
                status = admin.backup_status()
            except OttlaError as error:
                note(f"warning: nothing is backed up yet: {error}")
                return
            # The generation numbers the manifests, so a manifest has been written.
            if status.generation:
                return
            if status.obstacle is not None:
                note(f"warning: nothing is backed up yet: {status.obstacle}")
                return
            time.sleep(0.05)
    note("warning: the archive has not responded yet; watch it with 'ottla backup status'")


def _print_ready(cluster: LocalCluster, seconds: float, *, detach: bool) -> None:
    count = len(cluster.plan.nodes)
    noun = "broker is" if count == 1 else "brokers are"
    console().print(f"[green]✓[/green] {count} {noun} ready after {seconds:.1f} s.")
    say(f"  bootstrap.servers  {cluster.plan.bootstrap}")
    if registry := cluster.plan.schema_registry_url(cluster.plan.nodes[0].node_id):
        say(f"  schema registry    {registry}")
    say(f"  data               {cluster.directory}")
    if archive := cluster.plan.settings.get(URL_SETTING):
        say(f"  archive            {archive}")
    if cluster.plan.secure:
        say(f"  client settings    {cluster.directory / CLIENTS}")
        password_file = cluster.directory / PASSWORD_FILE
        say(f"  log in             as {ADMINISTRATOR}, with the password in {password_file}")
    http = [cluster.plan.http_address(node.node_id) for node in cluster.plan.nodes]
    if (url := console_url(cluster)) is not None:
        say(f"  console            {url}")
    if metrics := [f"http://{address}/metrics" for address in http if address]:
        say(f"  metrics            {metrics[0]}" + (" …" if metrics[1:] else ""))
        if is_generated(config := cluster.directory / PROMETHEUS_FILE):
            say(f"  scrape them        prometheus --config.file={shlex.quote(str(config))}")
    steps = shell_setup(cluster.directory)
    if detach:
        command = shlex.quote(_program_command())
        steps += [
            f"{command} topic create greetings --partitions 3",
            f"echo 'hello' | {command} produce greetings",
            f"{command} consume greetings --from-beginning",
            f"{command} status  ·  {command} logs -f  ·  {command} down",
        ]
    if steps:
        say("\n  ".join(["Next:" if detach else "For commands in another terminal:", *steps]))


def console_url(cluster: LocalCluster) -> str | None:
    """Return the URL of the first node's console, or None if the settings disable it."""
    plan = cluster.plan
    address = plan.http_address(plan.nodes[0].node_id)
    is_off = str(plan.settings.get("http.console.enable")).lower() == "false"
    return None if address is None or is_off else f"http://{address}/console/"


def _program_command() -> str:
    """Return the command with which the user can run `ottla`: its path, if it is not on PATH."""
    program = Path(sys.argv[0])
    is_on_path = any(
        (Path(folder) / program.name).is_file() for folder in os.get_exec_path() if folder
    )
    if is_on_path or program.name != "ottla":
        return "ottla"
    with contextlib.suppress(ValueError):
        return str(program.absolute().relative_to(Path.cwd()))
    return str(program)


def up_json(cluster: LocalCluster, seconds: float) -> dict[str, Any]:
    return {
        "bootstrap": cluster.plan.bootstrap,
        "cluster_id": cluster.plan.cluster_id,
        "data": str(cluster.directory),
        "brokers": len(cluster.plan.nodes),
        "console": console_url(cluster),
        "schema_registry_url": cluster.plan.schema_registry_url(cluster.plan.nodes[0].node_id),
        "seconds": round(seconds, 3),
    }
