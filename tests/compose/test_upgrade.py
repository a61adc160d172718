"""A stack of a released version becomes one of this version, as docs/operate/upgrading.md says."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from ottla.tools.local.ports import free_ports
from tests.compose.stack import BROKERS, CONTROLLERS, START, Stack
from tests.compose.stranger_container import results
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.cluster.topics import create_topic
from tests.support.paths import ROOT
from tests.support.security.node_calls import calls_as
from tests.upgrade.releases import RELEASES

RELEASE = RELEASES[-1]
STEP_SECONDS_MAX = 180.0
SCRIPT_SECONDS_MAX = 900.0
CLUSTER_ID = "b3R0bGEtY29tcG9zZS0wMQ"
"""The default of docker-compose.yml."""
WITH_PAUSE = "docker compose stop\ndocker compose up -d --wait"
NODE_BY_NODE = "\n".join(
    f"docker compose up -d --wait --no-deps {node}" for node in (*CONTROLLERS, *BROKERS)
)


@pytest.fixture
def released(engine: Mapping[str, str], tmp_path: Path) -> Iterator[Stack]:
    """The stack of the released version, from its own files."""
    archive = subprocess.run(
        ["git", "-C", ROOT, "archive", RELEASE], check=True, capture_output=True
    )
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive.stdout, check=True)
    stack = Stack(f"ottla-upgrade-{os.getpid()}", tuple(free_ports(7)), engine, folder=tmp_path)
    try:
        stack.build(BROKERS[0])
        stack.docker(*START, seconds_max=STEP_SECONDS_MAX)
        yield stack
    finally:
        stack.remove()


@pytest.mark.parametrize(
    ("way", "patience_ms"),
    [
        pytest.param(WITH_PAUSE, 120_000, id="with-pause"),
        pytest.param(NODE_BY_NODE, 30_000, id="without-pause"),
    ],
)
def test_a_released_stack_with_its_volumes_becomes_this_one(
    released: Stack, way: str, patience_ms: int
) -> None:
    stack = released
    create_topic(stack.outside, "orders")
    patience = {"message.timeout.ms": patience_ms}
    with SteadyProducer(stack.outside, "orders", per_second=100, settings=patience) as producer:
        producer.wait_every_key_after(time.monotonic(), 60)
        stack.folder = ROOT
        stack.shell(f"docker compose build\n{way}", seconds_max=SCRIPT_SECONDS_MAX)
        stack.wait_ready(*CONTROLLERS, *BROKERS)
        producer.wait_every_key_after(time.monotonic(), 60)
        ledger = producer.finish()
    assert not ledger.failed, ledger.failed[:5]
    assert len(ledger.acknowledged) == producer.sent
    account(ledger, asyncio.run(read_all(stack.outside, "orders")), once=False)
    print(f"{producer.sent} sent, longest gap {ledger.longest_gap():.2f} s")  # noqa: T201

    calls = calls_as(CLUSTER_ID, 7, 101, "controller-1:19092", "controller-1:29092")
    assert set(results(stack, calls)) == {"UNAVAILABLE"}
