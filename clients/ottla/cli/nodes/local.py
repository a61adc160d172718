"""The commands for a *local cluster*, which `ottla up` runs on this machine.

This module implements `ottla down`, `restart`, `status`, `logs` and `doctor`. It also registers
`up`, `kill`, `console` and `test-cluster` from the neighbouring modules. `status` and `doctor` work
with remote clusters too. A *finding* is a problem that `ottla doctor` has detected, with its
remedy.
"""

from __future__ import annotations

import contextlib
import time
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from ottla.cli.nodes.console import console as open_console
from ottla.cli.nodes.kill import kill
from ottla.cli.nodes.testing import run_test_cluster
from ottla.cli.nodes.up import up
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.folder import (
    DEFAULT_DATA,
    DataOption,
    chosen_cluster,
    existing_cluster,
    running_bootstrap,
)
from ottla.cli.options.safeguards import YesOption, confirm, must_ask
from ottla.cli.options.units import seconds
from ottla.cli.terminal.output import note, say, suggest
from ottla.cli.terminal.status_view import (
    all_is_well,
    console,
    finding_json,
    finding_markup,
    print_findings,
    print_json_line,
    spinner,
    status_json,
    status_view,
)
from ottla.core.errors import OttlaError
lazy from ottla.client.admin import Admin
lazy from ottla.client.errors import DeadlineError
lazy from ottla.tools.local.checklist import lacks_required, with_checklist
lazy from ottla.tools.local.cluster import locked, require_server
lazy from ottla.tools.local.doctor import Diagnosis, diagnose, urgent_hints
lazy from ottla.tools.local.health import observe, observe_for_doctor
lazy from ottla.tools.local.isolation import explaining_isolation
lazy from ottla.tools.local.restart import restart as restart_nodes
lazy from ottla.tools.local.tail import Follower, follow_files

_HELP_PANEL = "Local cluster"
_EXIT_FAILED = 1


TIMEOUT_SECONDS = 120.0


def register(app: typer.Typer) -> None:
    """Add the commands to the command line."""
    app.command(rich_help_panel=_HELP_PANEL)(up)
    app.command(rich_help_panel=_HELP_PANEL)(down)
    app.command(rich_help_panel=_HELP_PANEL)(kill)
    app.command(rich_help_panel=_HELP_PANEL)(restart)
    app.command(rich_help_panel=_HELP_PANEL)(status)
    app.command(rich_help_panel=_HELP_PANEL)(logs)
    app.command(rich_help_panel=_HELP_PANEL)(doctor)
    app.command("console", rich_help_panel=_HELP_PANEL)(open_console)
    app.command("test-cluster", rich_help_panel=_HELP_PANEL)(run_test_cluster)


def down(
    data: DataOption = DEFAULT_DATA,
    delete: Annotated[
        bool, typer.Option("--delete", help="Delete the cluster's data as well.")
    ] = False,
    json_output: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Stop the cluster and keep its data, unless --delete is given.

    On a terminal, --delete asks first.

    Examples:

      ottla down

      ottla down --delete --data /tmp/one
    """
    existing_cluster(data)
    if delete and must_ask(yes):
        line = f"The cluster in {data.absolute()}: all topics with their records, groups and users"
        confirm([line], "Delete it for good")
    with locked(data):
        cluster = existing_cluster(data)
        running_ids = cluster.running()
        stopped_cleanly = cluster.stop_all()
        # A hidden node runs in a container or on another machine, so it cannot be stopped here.
        if hidden := cluster.hidden():
            raise OttlaError(
                f"node {', '.join(map(str, hidden))} runs in a container or on another machine; "
                "stop it there"
            )
        outside_directories = cluster.log_directories_elsewhere()
        if delete:
            cluster.delete()
    if json_output:
        print_json_line({"stopped": running_ids, "clean": stopped_cleanly, "deleted": delete})
        return
    out = console()
    count = "1 broker" if len(running_ids) == 1 else f"{len(running_ids)} brokers"
    stopped = f"{count} stopped" if running_ids else "no broker was running"
    deleted = f"the cluster in {data}" if data.exists() else data
    data_text = f"{deleted} is deleted" if delete else f"the data stays in {data}"
    out.print(f"{stopped}; {data_text}.", soft_wrap=True, markup=False)
    if delete and outside_directories:
        places = ", ".join(map(str, outside_directories))
        out.print(f"These folders of log.dirs stay: {places}.", soft_wrap=True, markup=False)
    if not stopped_cleanly:
        out.print("A broker had to be killed; its log is checked at the next start.")


def status(
    context: typer.Context,
    data: DataOption = DEFAULT_DATA,
    bootstrap: BootstrapOption = None,
    internal: Annotated[
        bool, typer.Option("--internal", help="Also show internal topics.")
    ] = False,
    json_output: JsonOption = False,
) -> None:
    """Show brokers, leaders, in-sync replicas and topics, and the problems that the doctor finds.

    Up to 20 partitions are listed, each with its leader and its in-sync replicas (ISR). If there
    are more, only those that lack a leader or a replica are listed. Problems do not change the
    exit code.

    Examples:

      ottla status

      ottla status --bootstrap 127.0.0.1:9092 --json
    """
    cluster, target = chosen_cluster(context, data, bootstrap, only_shows=True)
    if cluster is not None:
        running_bootstrap(cluster)

    def run_doctor() -> Diagnosis:
        return diagnose(
            observe_for_doctor(target.bootstrap, cluster, target.security, with_groups=False)
        )

    try:
        with (
            explaining_isolation(target.bootstrap, target.security),
            Admin(target.bootstrap, timeout_seconds=10.0, security=target.security) as admin,
        ):
            cluster_status = observe(
                admin, target.bootstrap, cluster, internal=internal, security=target.security
            )
    except DeadlineError:
        if not json_output:
            print_findings(console(), run_doctor().findings)  # The findings explain the error.
        raise
    diagnosis = run_doctor()
    if json_output:
        findings = [finding_json(finding) for finding in diagnosis.findings]
        print_json_line(
            {**status_json(cluster_status), "healthy": diagnosis.healthy, "findings": findings}
        )
    else:
        out = console()
        out.print(status_view(cluster_status, {}, with_partitions=True))
        print_findings(out, diagnosis.findings)


def logs(
    node: Annotated[int | None, typer.Argument(help="Id of one node. Default: all nodes.")] = None,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Continue with new lines.")
    ] = False,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=0, help="Number of lines from the end.")
    ] = 50,
    data: DataOption = DEFAULT_DATA,
    json_output: Annotated[
        bool, typer.Option("--json", help="Print a JSON object a line: node, line.")
    ] = False,
) -> None:
    """Show the logs of the nodes.

    Examples:

      ottla logs 1 -f

      ottla logs --lines 200
    """
    cluster = existing_cluster(data)
    nodes = cluster.plan.nodes if node is None else (cluster.plan.node(node),)
    node_ids = {cluster.log_file(entry.node_id): entry.node_id for entry in nodes}

    def show(path: Path, line: str) -> None:
        if json_output:
            print_json_line({"node": node_ids[path], "line": line})
        else:
            say(line if node is not None else f"{node_ids[path]}| {line}")

    followers = [Follower(path) for path in node_ids]
    for follower in followers:
        for line in follower.last_lines(lines):
            show(follower.path, line)
    if follow:
        with contextlib.suppress(KeyboardInterrupt):
            for path, line in follow_files(followers):
                show(path, line)


def doctor(
    context: typer.Context,
    data: DataOption = DEFAULT_DATA,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    http: Annotated[
        list[str] | None,
        typer.Option(
            "--http",
            metavar="HOST:PORT",
            help="Also ask the node with this http.listener, such as a controller, or a broker "
            "that serves no clients. Repeatable.",
        ),
    ] = None,
    production: Annotated[
        bool,
        typer.Option(
            "--production",
            help="Check the whole production checklist, and count a required item as a problem.",
        ),
    ] = False,
) -> None:
    """Connect to every address, check every node, and explain each problem and its remedy.

    The exit code is 0 if there is no problem, else 1. A part of the cluster that cannot be checked
    is a problem. Hints, such as unmet items of the production checklist and consumers that have
    stopped fetching, do not change the exit code.

    Examples:

      ottla doctor

      ottla doctor --bootstrap broker.example:9092 --http controller.example:9404
    """
    cluster, target = chosen_cluster(context, data, bootstrap, check_address=False, only_shows=True)
    facts = observe_for_doctor(target.bootstrap, cluster, target.security, http or ())
    health = diagnose(facts)
    diagnosis = with_checklist(health, facts, is_production=production)
    if json_output:
        print_json_line(
            {
                "healthy": diagnosis.healthy,
                "findings": [finding_json(finding) for finding in diagnosis.findings],
                "hints": [finding_json(hint) for hint in diagnosis.hints],
                "load": [
                    {"broker": broker_id, "utilization": load.utilization, **asdict(load)}
                    for broker_id, load in sorted(facts.loads.items())
                ],
            }
        )
    else:
        out = console()
        print_findings(out, diagnosis.findings)
        if diagnosis.healthy:
            summary = all_is_well(facts, has_risks=lacks_required(diagnosis))
            out.print(f"[green]✓[/green] {summary}", soft_wrap=True)
        for hint in diagnosis.hints if health.healthy else urgent_hints(facts):
            out.print(f"[dim]Hint: {finding_markup(hint)}[/dim]", soft_wrap=True)
    if not diagnosis.healthy:
        raise typer.Exit(_EXIT_FAILED)


def restart(
    node: Annotated[
        int | None, typer.Argument(help="Id of one node. Default: all nodes, one after the other.")
    ] = None,
    data: DataOption = DEFAULT_DATA,
    timeout: Annotated[
        float,
        typer.Option(
            "--timeout",
            parser=seconds,
            metavar="SECONDS",
            help="How long to wait for each node, for example 120 or 5m.",
        ),
    ] = TIMEOUT_SECONDS,
    force: Annotated[
        bool, typer.Option("--force", help="Restart even if another node is not ready.")
    ] = False,
    json_output: JsonOption = False,
) -> None:
    """Restart one node, or all nodes one at a time while clients continue.

    A node is restarted only while all others are ready, and the command waits until it is ready
    again. A node that is stopped is started.

    Examples:

      ottla restart            a rolling restart

      ottla restart 2          node 2 alone
    """
    require_server()
    if node is not None:
        existing_cluster(data).plan.node(node)
    else:
        existing_cluster(data)
    started_s = time.monotonic()
    with locked(data), spinner("Restarting", quiet=json_output) as show:
        cluster = existing_cluster(data)
        result = restart_nodes(
            cluster, node, timeout_seconds=timeout, force=force, on_step=show, on_delay=note
        )
    seconds = time.monotonic() - started_s
    if json_output:
        print_json_line(
            {
                "started": result.started,
                "restarted": result.restarted,
                "killed": result.killed,
                "ready": not result.waiting,
                "seconds": round(seconds, 3),
            }
        )
        return
    out = console()
    for verb, nodes in (("started", result.started), ("restarted", result.restarted)):
        if nodes:
            noun = "Node" if len(nodes) == 1 else "Nodes"
            out.print(f"{noun} {', '.join(map(str, nodes))} {verb}.", soft_wrap=True)
    if result.killed:
        out.print(
            f"Node {', '.join(map(str, result.killed))} did not stop in time and was killed; its "
            "log was checked at the start.",
            soft_wrap=True,
        )
    if result.waiting:
        suggest(
            "The cluster is not ready yet: most of its controllers are stopped. 'ottla restart' "
            "starts them."
        )
    else:
        out.print(f"[green]✓[/green] Ready after {seconds:.1f} s.")
