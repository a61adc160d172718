"""Runs three nodes that count the instructions which they execute.

    counted.py cluster FOLDER OPTIONS    prints what a client needs, and runs until its input ends
    counted.py node FOLDER ARGUMENTS     is `ottla-server ARGUMENTS`

A node listens on the socket FOLDER/PID. It counts while a client is connected. Each byte from the
client ends a period. After the last one, the node responds with JSON: for each period, a list of
[file, function, instructions, calls].

The Python of a release runs this file too, so it imports nothing from the tests.
"""

from __future__ import annotations

import json
import os
import socket
import sys
import threading
from collections import defaultdict
from functools import cache
from unittest.mock import patch


def count_during(work) -> list[tuple[str, str, int, int]]:
    return count_periods(work() for _ in range(1))[0]


def count_periods(ends) -> list[list[tuple[str, str, int, int]]]:
    """Counts in all threads, and in libraries too. Each item of `ends` ends a period."""
    monitoring = sys.monitoring
    tool, events = monitoring.PROFILER_ID, monitoring.events
    codes, instructions, calls = {}, defaultdict(int), defaultdict(int)

    def on_instruction(code, _offset):
        instructions[id(code)] += 1  # hashing a code object is slow
        codes[id(code)] = code

    def on_call(code, _offset):
        calls[id(code)] += 1

    monitoring.use_tool_id(tool, "instructions")
    monitoring.register_callback(tool, events.INSTRUCTION, on_instruction)
    monitoring.register_callback(tool, events.PY_START, on_call)
    monitoring.set_events(tool, events.INSTRUCTION | events.PY_START)
    periods = []
    for _ in ends:
        periods.append((instructions, calls))
        instructions, calls = defaultdict(int), defaultdict(int)
    monitoring.set_events(tool, 0)
    monitoring.free_tool_id(tool)
    return [_rows(codes, *period) for period in periods]


def _rows(codes, instructions, calls) -> list[tuple[str, str, int, int]]:
    return [
        (_relative(code.co_filename), code.co_qualname, instructions[key], calls[key])
        for key, code in [*codes.items()]
        if key in instructions and code.co_filename != __file__
    ]


@cache
def _relative(path: str) -> str:
    """The same in a checkout and in an installation."""
    folder = max((one for one in sys.path if path.startswith(f"{one}/")), key=len, default="")
    return path.removeprefix(f"{folder}/")


def _serve_counts(server: socket.socket) -> None:
    while True:
        with server.accept()[0] as client:
            client.sendall(json.dumps(count_periods(_ends_from(client))).encode())


def _ends_from(client: socket.socket):
    client.sendall(b" ")  # a period has begun
    while client.recv(1):
        yield
        client.sendall(b" ")


def run_node(folder: str, *arguments: str) -> None:
    from ottla_server import main

    server = socket.create_server(f"{folder}/{os.getpid()}", family=socket.AF_UNIX)
    threading.Thread(target=_serve_counts, args=[server], daemon=True).start()
    sys.argv[1:] = arguments
    main()


def run_cluster(folder: str, options: str) -> None:
    from ottla.testing import Cluster

    command = [sys.executable, "-I", __file__, "node", folder]
    with (
        patch("ottla.tools.local.processes.server_command", lambda: command),
        patch("ottla.tools.local.cluster.shared_launcher", lambda: None),
        Cluster(
            3, directory=f"{folder}/cluster", start_seconds_max=180, **json.loads(options)
        ) as cluster,
    ):
        pids = [cluster.pid(node_id) for node_id in cluster.node_ids]
        print(json.dumps([cluster.client_config, pids, str(cluster.directory)]), flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    {"cluster": run_cluster, "node": run_node}[sys.argv[1]](*sys.argv[2:])
