"""`ottla test-cluster`: the cluster of `ottla.testing`, for tests in other languages."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
import threading
import time
from typing import Annotated, Final

import typer

from ottla.cli.nodes.up import parse_setting
from ottla.cli.options.common import JsonOption, SettingsOption
from ottla.cli.resources.apply import ApplyOption
from ottla.core.system.operating_system import require_posix
lazy from ottla.testing import Cluster
lazy from ottla.testing.json_commands import JsonCommands
lazy from ottla.tools.local.launcher import shared_launcher

_PARENT_POLL_SECONDS: Final = 0.1


def run_test_cluster(
    brokers: Annotated[
        int, typer.Option("--brokers", "-n", min=1, max=99, help="Number of brokers.")
    ] = 3,
    settings: SettingsOption = None,
    secure: Annotated[
        bool, typer.Option("--secure", help="Demand TLS, a user with a password, and rights.")
    ] = False,
    json_output: JsonOption = False,
    apply: ApplyOption = None,
    topics: Annotated[
        list[str] | None,
        typer.Option("--topic", metavar="NAME[:PARTITIONS]", help="Create this topic; repeatable."),
    ] = None,
    port: Annotated[
        int | None, typer.Option("--port", help="Port of the first broker; a free one by default.")
    ] = None,
    http_port: Annotated[
        int | None,
        typer.Option("--http-port", help="Port of its console and schema registry."),
    ] = None,
) -> None:
    """Run a temporary cluster for tests, with faults and time on command.

    It prints one line when it is ready, and reads commands as JSON lines.

    The cluster is deleted when the input closes, or when the parent process ends.

    Examples:

      ottla test-cluster --json

      echo '{"command": "advance", "days": 8}' | ottla test-cluster --json -n 1
    """
    require_posix()
    parent_pid = os.getppid()
    node_settings = dict(map(parse_setting, settings or []))

    # Start the launcher, the process that starts the nodes, early. It imports the server while this
    # process imports the client.
    shared_launcher()

    cluster = Cluster(
        brokers,
        settings=node_settings,
        secure=secure,
        apply=apply,
        topics=topics or (),
        port=port,
        http_port=http_port,
    )
    try:
        with contextlib.suppress(KeyboardInterrupt, BrokenPipeError):
            _interrupt_on_signal_or_parent_exit(parent_pid)
            with cluster:
                commands = JsonCommands(cluster)
                ready = f"The cluster is ready at {cluster.bootstrap}. Ctrl-D deletes it."
                _print_unbuffered(json.dumps(commands.description()) if json_output else ready)
                if not _stdin_is_not_dev_null():
                    threading.Event().wait()
                for response in commands.responses(sys.stdin.buffer):
                    _print_unbuffered(json.dumps(response))
            _ignore_signals()
    finally:
        _ignore_signals()
        cluster.close()  # A signal may have interrupted the closing at the end of `with cluster`.


def _stdin_is_not_dev_null() -> bool:
    """Return whether standard input is something other than /dev/null.

    The cluster is deleted when standard input ends. Go programs and shells may give a child process
    /dev/null as its input, which ends at once. The cluster must keep running in that case.
    """
    if sys.stdin is None:
        return False
    return not os.path.samestat(os.fstat(sys.stdin.fileno()), os.stat(os.devnull))


def _print_unbuffered(line: str) -> None:
    """Write a line to standard output without buffering.

    If the parent process has ended, the pipe is closed, and flushing a buffer would fail.
    """
    data = f"{line}\n".encode()
    while data:
        data = data[os.write(sys.stdout.fileno(), data) :]


def _interrupt_on_signal_or_parent_exit(parent_pid: int) -> None:
    """Arrange for one KeyboardInterrupt in this thread, on a stop signal or the parent's exit.

    Later signals are ignored, so that they cannot interrupt the cleanup.
    """
    thread_id = threading.get_ident()

    def interrupt(*_: object) -> None:
        _ignore_signals()
        raise KeyboardInterrupt

    def watch_parent() -> None:
        while os.getppid() == parent_pid:
            time.sleep(_PARENT_POLL_SECONDS)
        signal.pthread_kill(thread_id, signal.SIGTERM)

    for number in _stop_signals():
        signal.signal(number, interrupt)
    threading.Thread(target=watch_parent, name="parent", daemon=True).start()


def _ignore_signals() -> None:
    for number in _stop_signals():
        signal.signal(number, lambda *_: None)


def _stop_signals() -> tuple[signal.Signals, ...]:
    return signal.SIGINT, signal.SIGTERM, signal.SIGHUP
