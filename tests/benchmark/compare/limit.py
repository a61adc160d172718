"""Builds and runs limit.c: three leaders with two followers each, as a topic of a cluster has."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from ottla.protocol.messages.produce_response import (
    PartitionProduceResponse,
    ProduceResponse,
    TopicProduceResponse,
)
from ottla.tools.local.ports import free_ports
from tests.benchmark.compare.raw_load import Target
from tests.benchmark.compare.system import PARTITIONS, cpu_seconds_with_children
from tests.benchmark.requests import PRODUCE_VERSION

TOPIC = "limit"
_SOURCE = Path(__file__).with_suffix(".c")


@contextlib.contextmanager
def running(parent: Path | None = None) -> Iterator[Target]:
    """The logs are in a temporary folder below `parent`. Needs a C compiler, `cc`."""
    with (
        tempfile.TemporaryDirectory(prefix="limit-", dir=parent) as name,
        contextlib.ExitStack() as stack,
    ):
        folder = Path(name)
        program, response = folder / "limit", folder / "response"
        subprocess.run(["cc", "-O2", "-march=native", "-o", program, _SOURCE], check=True)
        response.write_bytes(_response())
        ports, pids = free_ports(PARTITIONS), []
        for port in ports:
            (logs := folder / str(port)).mkdir()
            leader = subprocess.Popen(
                # Each leader is a session, as each node is, and ends with the benchmark.
                ["setpriv", "--pdeathsig", "KILL", program, str(port), logs, response],
                stdout=subprocess.PIPE,
                start_new_session=True,
            )
            stack.enter_context(leader)
            stack.callback(os.killpg, leader.pid, signal.SIGKILL)
            if leader.stdout is None or not leader.stdout.readline():
                raise RuntimeError("the limit did not start")
            pids.append(leader.pid)
        addresses = [f"127.0.0.1:{port}" for port in ports]
        yield Target(TOPIC, addresses, lambda: cpu_seconds_with_children(pids))


def _response() -> bytes:
    topic = TopicProduceResponse(name=TOPIC, partition_responses=[PartitionProduceResponse()])
    header = (1).to_bytes(4) + b"\0"  # the correlation id, and no tagged fields
    body = header + ProduceResponse(responses=[topic]).encode(PRODUCE_VERSION)
    return len(body).to_bytes(4) + body
