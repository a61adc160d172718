"""All nodes lose their volumes while the clients keep running, and the S3 server has the backup."""

from __future__ import annotations

import os
from collections.abc import Mapping
from types import SimpleNamespace

from ottla.tools.local.ports import free_ports
from tests.compose.stack import BROKERS, CONTROLLERS, START, Stack
from tests.support.archive.running_clients import check_clients_outlive_cluster
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.operating import ottla

START_SECONDS_MAX = 300.0


def test_the_steps_of_the_manual_bring_every_record_back(engine: Mapping[str, str]) -> None:
    s3_port, *ports = free_ports(8)
    profile = {
        "COMPOSE_PROFILES": "archive",
        "OTTLA_ARCHIVE_URL": "s3://archive",
        "OTTLA_S3_PORT": str(s3_port),
    }
    stack = Stack(f"ottla-lost-{os.getpid()}", tuple(ports), {**engine, **profile})

    def start() -> None:
        started = stack.try_docker(*START, seconds_max=START_SECONDS_MAX)
        assert started.returncode == 0, started.stderr + stack.logs()

    def lose_cluster() -> None:
        nodes = (*CONTROLLERS, *BROKERS)
        stack.compose("kill", *nodes)
        stack.compose("down", "-v", "certificates", "format-controllers", *nodes)
        volumes = stack.docker("volume", "ls", "-q").split()
        assert not [node for node in nodes if f"{stack.project}_{node}" in volumes]
        start()

    def run(command: str) -> str:
        done = ottla(SimpleNamespace(bootstrap=stack.outside), command)
        return str(done.output + done.error)

    try:
        stack.build()
        start()
        check_clients_outlive_cluster(
            stack.outside, f"http://127.0.0.1:{ports[4]}", lose_cluster, run
        )
        check_group_and_transaction(stack.outside)
    finally:
        stack.remove()
