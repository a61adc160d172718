"""`ottla console`: finds a broker that serves the web console, and opens it in a browser."""

from __future__ import annotations

import json
from http import HTTPStatus
from typing import Annotated
lazy import webbrowser

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.folder import DEFAULT_DATA, DataOption, chosen_cluster, running_bootstrap
from ottla.cli.terminal.output import say
from ottla.core.addresses import Address
from ottla.core.errors import OttlaError
lazy from ottla.tools.local.health import http_address_of
lazy from ottla.tools.local.http_get import http_get
lazy from ottla.tools.local.probes import brokers_seen

_RESPONSE_SECONDS_MAX = 30.0
"""The time-out of the first request. It makes the broker load the console, which is slow on a busy
machine.
"""


def console(
    context: typer.Context,
    data: DataOption = DEFAULT_DATA,
    bootstrap: BootstrapOption = None,
    open_browser: Annotated[
        bool, typer.Option("--open/--no-open", help="Open a browser, or only print the address.")
    ] = True,
    json_output: JsonOption = False,
) -> None:
    """Open the cluster's web console in a browser.

    Examples:

      ottla console

      ottla console --no-open
    """
    cluster, target = chosen_cluster(context, data, bootstrap, only_shows=True)
    if cluster is not None:
        running_bootstrap(cluster)
        addresses = [cluster.plan.http_address(node.node_id) for node in cluster.plan.nodes]
    else:
        with common.admin(target) as admin:
            addresses = [
                http_address_of(admin, broker.broker_id, address)
                for broker in admin.describe_cluster().brokers
                # Probe the broker first. A dead broker is listed until it is fenced, and an admin
                # request to it would block until its deadline.
                if brokers_seen(
                    address := str(Address(broker.host, broker.port)), security=target.security
                )
            ]
    reason = "no broker reports an http.listener; set it, or ask for the right to see settings"
    for address in filter(None, addresses):
        if (fault := _why_unavailable(address)) is None:
            url = f"http://{address}/console/"
            say(json.dumps({"url": url}) if json_output else url)
            if open_browser and not json_output:
                webbrowser.open(url)
            return
        reason = f"{address}: {fault}"
    raise OttlaError(f"the console is not available: {reason}")


def _why_unavailable(address: str) -> str | None:
    """Return why the broker does not serve the console, or None if it does."""
    try:
        status, body = http_get(address, "/console", _RESPONSE_SECONDS_MAX)
    except OSError:
        return "it does not respond"
    if status == HTTPStatus.TEMPORARY_REDIRECT:
        return None
    try:
        return str(json.loads(body)["detail"])
    except ValueError, KeyError, TypeError:
        return f"it responds with status {status}"
