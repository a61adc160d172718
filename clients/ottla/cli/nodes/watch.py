"""The foreground of `ottla up`: show the cluster until Ctrl-C, then stop it.

Other commands may change the cluster meanwhile. Nodes that `ottla restart` starts again are still
shown and stopped here, and `ottla down` ends this program as well.
"""

from __future__ import annotations

import contextlib
import signal
import sys
import time

lazy from rich.live import Live

from ottla.cli.terminal.status_view import console, spinner, status_view
from ottla.core.errors import OttlaError
lazy from ottla.client.admin import Admin
lazy from ottla.tools.local.cluster import LocalCluster, locked
lazy from ottla.tools.local.health import ClusterStatus, observe

REFRESH_SECONDS = 1.0
LOCK_SECONDS_MAX = 10.0


def watch_until_interrupted(cluster: LocalCluster, *, quiet: bool) -> None:
    """Show the table until Ctrl-C or SIGTERM, or until all nodes have ended; then stop them."""
    interrupted = False
    try:
        if quiet or not sys.stdout.isatty():
            while _is_running_or_restarting(cluster):
                time.sleep(REFRESH_SECONDS)
        else:
            _show_live_status(cluster)
    except KeyboardInterrupt:
        interrupted = True
    finally:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # a second Ctrl-C must not leave nodes running
        with spinner("Stopping", quiet=quiet):
            stopped_cleanly = _stop_nodes(cluster)
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if not interrupted and (reason := cluster.why_all_ended()):
        raise OttlaError(reason)
    if quiet:
        return
    cause = "Stopped" if interrupted else "Another command stopped the cluster"
    note = "" if stopped_cleanly else " A broker had to be killed."
    data_text = (
        f"the data stays in {cluster.directory}"
        if cluster.exists_in(cluster.directory)
        else "its data is deleted"
    )
    console().print(f"{cause}; {data_text}.{note}", soft_wrap=True, markup=False)


def _is_running_or_restarting(cluster: LocalCluster) -> bool:
    """Return whether a node runs, or another command is about to start one again.

    A command such as `ottla restart` holds the lock on the cluster's folder while it works. If no
    node runs and that lock is taken, the cluster therefore counts as restarting.
    """
    if cluster.running():
        return True
    if not cluster.exists_in(cluster.directory):
        return False
    try:
        with locked(cluster.directory):
            cluster.reload()
            return bool(cluster.running())
    except OttlaError:
        return cluster.exists_in(cluster.directory)


def _stop_nodes(cluster: LocalCluster) -> bool:
    """Stop the running nodes. Return whether all stopped cleanly."""
    if not cluster.exists_in(cluster.directory):
        return True
    with contextlib.ExitStack() as stack:
        # Wait for the folder's lock only for a while. A slow `ottla restart` must not keep the user
        # from stopping the cluster.
        with contextlib.suppress(OttlaError):
            stack.enter_context(locked(cluster.directory, LOCK_SECONDS_MAX))
        with contextlib.suppress(OttlaError):
            cluster.reload()
        return cluster.stop_all()


def _show_live_status(cluster: LocalCluster) -> None:
    bootstrap, security = cluster.plan.bootstrap, cluster.security
    last_status: ClusterStatus | None = None
    problem: str | None = None
    with (
        Admin(bootstrap, timeout_seconds=5.0, security=security) as admin,
        Live(console=console(), auto_refresh=False, transient=True) as live,
    ):
        while _is_running_or_restarting(cluster):
            try:
                status = observe(admin, bootstrap, cluster, security=security)
                problem = None
                rates = status.rates(last_status)
                last_status = status
            except OttlaError as error:
                problem = str(error)
            if last_status is not None:
                live.update(status_view(last_status, rates, problem, "Ctrl-C stops"), refresh=True)
            time.sleep(REFRESH_SECONDS)
