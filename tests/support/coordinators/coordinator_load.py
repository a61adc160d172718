"""For tests that load one group coordinator and count its CPU time."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from ottla.client.connections.connection import Address, Connection
from ottla.client.options import ClientOptions
from ottla.testing import Cluster

reads_proc = pytest.mark.skipif(not Path("/proc/self/stat").exists(), reason="reads /proc")
SETTINGS = {"offsets.topic.num.partitions": "1"}


def cpu_seconds(cluster: Cluster, node_id: int) -> float:
    fields = Path(f"/proc/{cluster.pid(node_id)}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def connect(cluster: Cluster, node_id: int) -> Connection:
    host, port = cluster.address(node_id).split(":")
    return Connection.open(Address(host, int(port)), ClientOptions(request_timeout_ms=90_000))
