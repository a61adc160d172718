"""Controls the systemd service of a node for `ottla deploy install`, and polls the node's HTTP
routes /health/….

One service may run several brokers. A broker's `number` is its position on the machine, starting at
0. It is not the broker's id.
"""

from __future__ import annotations

import json
import re
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Final

from ottla.core.addresses import Address
from ottla.core.errors import OttlaError
from ottla.core.machines import BROKER_ID_STEP
from ottla.tools.deploy.plan import Settings, listener_addresses
from ottla.tools.deploy.unit import UNIT
from ottla.tools.local.http_get import http_get
from ottla.tools.local.plan import EVERYWHERE
from ottla.tools.local.processes import node_environment

COMMAND_SECONDS_MAX: Final = 600.0
RESPONSE_SECONDS_MAX: Final = 5.0
CONNECT_SECONDS_MAX: Final = 2.0
_POLL_SECONDS: Final = 0.5
_LOG_LINES_MAX: Final = 10_000
_BROKER_EXIT_LINE_PATTERN: Final = re.compile(r"^error: broker \d+ ended with .*", re.MULTILINE)
"""The last line of a failed service with several brokers."""


def run(*command: str, stdin: bytes = b"") -> str:
    """Run a program, and return its output. Raises OttlaError if it fails."""
    environment = node_environment()
    # After `su`, PATH may lack the sbin folders.
    environment["PATH"] = f"{environment.get('PATH', '/usr/bin')}:/usr/sbin:/sbin"
    try:
        result = subprocess.run(
            command, input=stdin, capture_output=True, env=environment, timeout=COMMAND_SECONDS_MAX
        )
    except subprocess.TimeoutExpired as error:
        raise OttlaError(str(error)) from None
    if result.returncode:
        reason = result.stderr.decode(errors="replace").strip()
        raise OttlaError(f"'{' '.join(command)}' failed: {reason}")
    return result.stdout.decode(errors="replace")


def invocation() -> str | None:
    """Return systemd's id of the node's present run, or None if the node does not run."""
    output = run("systemctl", "show", "--property=MainPID,InvocationID", UNIT)
    state = dict(line.split("=", 1) for line in output.splitlines())
    return None if state["MainPID"] == "0" else state["InvocationID"]


def is_enabled() -> bool:
    output = run("systemctl", "show", "--property=UnitFileState", UNIT)
    return output.strip() == "UnitFileState=enabled"


def restart() -> None:
    try:
        run("systemctl", "restart", UNIT)
    except OttlaError:
        raise _service_ended_error() from None


def accepts_connections(address: Address) -> bool:
    try:
        socket.create_connection(address, CONNECT_SECONDS_MAX).close()
    except OSError:
        return False
    return True


def absent_controllers(settings: Settings) -> list[Address]:
    """Return the other controllers to which this machine cannot connect."""
    voters = dict(voter.split("@") for voter in settings["controller.quorum.voters"])
    voters.pop(str(settings["node.id"]), None)
    return [
        address
        for address in map(_parse_address, voters.values())
        if not accepts_connections(address)
    ]


def wait_for(
    route: str,
    settings: Settings,
    seconds: float,
    report: Callable[[str], None],
    numbers: Sequence[int] = (0,),
) -> str:
    """Wait up to `seconds` until /health/`route` returns 200. Returns an empty text on success, and
    otherwise the reasons that a broker reports.

    All brokers with these `numbers` must return 200 in the same round. The first broker is 0.
    Raises OttlaError if the node ends meanwhile.
    """
    deadline, first_invocation, is_reported = time.monotonic() + seconds, invocation(), False
    while reasons := _first_health_failure_text(route, settings, numbers):
        if first_invocation is None or invocation() != first_invocation:
            raise _service_ended_error()
        if time.monotonic() >= deadline:
            break
        if not is_reported:
            report(f"Waiting up to {seconds:g} s until the node is {route}: {reasons}")
            is_reported = True
        time.sleep(_POLL_SECONDS)
    return reasons


def health_address(settings: Settings, number: int) -> Address:
    host, port = listener_addresses(settings, "http.listener", number)[0]
    if host in EVERYWHERE:
        host = "::1" if ":" in host else "127.0.0.1"
    return Address(host, port)


def _first_health_failure_text(route: str, settings: Settings, numbers: Sequence[int]) -> str:
    for number in numbers:
        if reasons := _reasons(route, *health_address(settings, number)):
            broker_id = settings["node.id"] + number * BROKER_ID_STEP
            return f"broker {broker_id}: {reasons}" if len(numbers) > 1 else reasons
    return ""


def _reasons(route: str, host: str, port: int) -> str:
    """Return why /health/`route` of one broker fails, or an empty text if it returns 200."""
    try:
        status, data = http_get(str(Address(host, port)), f"/health/{route}", RESPONSE_SECONDS_MAX)
        if status == HTTPStatus.OK:
            return ""
        body = json.loads(data)
        problems = [
            f"{problem['cause']}: {problem['remedy']}" for problem in body.get("problems", ())
        ]
        return "; ".join([*problems, *body["reasons"]][:3]) or f"status {status}"
    except OSError, ValueError, KeyError:
        return f"it does not respond at {Address(host, port)}"


def _parse_address(text: str) -> Address:
    host, _, port = text.rpartition(":")
    return Address(host.strip("[]"), int(port))


def _journal_tail(lines: int) -> str:
    return run("journalctl", "--unit", UNIT, f"--lines={lines}", "--output=cat", "--no-pager")


def _service_ended_error() -> OttlaError:
    log = _journal_tail(10)
    # With several brokers, the output of the other brokers has pushed the cause out of the last
    # lines. Search the whole last run for error lines.
    if _BROKER_EXIT_LINE_PATTERN.search(log):
        last_run = "".join(_BROKER_EXIT_LINE_PATTERN.split(_journal_tail(_LOG_LINES_MAX))[-2:])
        causes = re.findall(r"^error: .*\n", last_run, re.MULTILINE)
        log = "".join(cause for cause in causes if cause not in log) + log
    state = "has ended"
    if re.search(r"^error: .* has the same node\.id", log, re.MULTILINE):
        # Disable the service. Otherwise this node would keep retrying until the other node with its
        # id restarts. It would then register under that id with an empty disk.
        run("systemctl", "disable", "--now", UNIT)
        state = "is disabled, because another machine has its node.id"
    return OttlaError(f"the node {state}; these are the last lines of its log:\n{log.rstrip()}")
