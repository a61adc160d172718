"""Java, librdkafka and franz-go read a topic that is ten times larger than its local retention."""

from __future__ import annotations

import contextlib
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import pytest

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.conformance.compatibility.program import CLIENTS, ClientProgram, build
from tests.support.archive.tiered_topics import (
    EARLIEST_LOCAL,
    LATEST_TIERED,
    SETTINGS,
    fill,
    local_bytes,
    offset_of,
    tiered_topic,
)
from tests.support.kafka.apache_kafka import java, run_tool
from tests.support.waiting import wait_until

LOCAL_BYTES = 2_000_000
RECORDS, RECORD_BYTES, PER_TRANSACTION = 6_000, 4_000, 250
END_OFFSET = RECORDS + RECORDS // PER_TRANSACTION
READ_SECONDS_MAX = 180


def commands(bootstrap: str, topic: str) -> dict[str, list[str]]:
    """Each prints the committed records as lines of key, tab and value."""
    franz_go = build(ClientProgram.load(CLIENTS / "franz-go"), {})
    return {
        "java": java(
            "org.apache.kafka.tools.consumer.ConsoleConsumer",
            *("--bootstrap-server", bootstrap, "--topic", topic, "--partition", "0"),
            *("--offset", "earliest", "--isolation-level", "read_committed"),
            *("--formatter-property", "print.key=true"),
            *("--command-property", "auto.offset.reset=none"),
        ),
        "librdkafka": [
            *("kcat", "-CuE", "-b", bootstrap, "-t", topic, "-o", "beginning", "-K", "\t"),
            *("-X", "queued.max.messages.kbytes=1000", "-X", "auto.offset.reset=error"),
        ],
        "franz-go": [str(franz_go.folder / "program"), "print-committed", bootstrap, topic],
    }


@contextlib.contextmanager
def printing(command: list[str]) -> Iterator[IO[bytes]]:
    """The pipe is small, so the client proceeds only as fast as the test reads."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        deadline = threading.Timer(READ_SECONDS_MAX, process.kill)
        deadline.start()
        try:
            yield process.stdout
        finally:
            deadline.cancel()
            process.kill()


@pytest.fixture(scope="module")
def tiered(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, str, list[int]]]:
    """A cluster, its topic with two replicas, and the keys of the committed records."""
    archive: Path = tmp_path_factory.mktemp("archive")
    with Cluster(3, archive=archive, settings=SETTINGS) as cluster:
        topic = tiered_topic(cluster, LOCAL_BYTES, 2)
        committed = fill(cluster, topic, RECORDS, RECORD_BYTES, PER_TRANSACTION)
        with Admin(cluster.bootstrap) as admin:
            wait_until(lambda: offset_of(admin, topic, LATEST_TIERED) == END_OFFSET - 1)
        wait_until(lambda: local_bytes(cluster, topic) <= 1.5 * LOCAL_BYTES)
        yield cluster, topic, committed


def test_kafkas_tools_show_the_offsets_of_both_tiers(tiered) -> None:
    cluster, topic, _ = tiered

    def shown(time: str) -> int:
        tool = "org.apache.kafka.tools.GetOffsetShell"
        output = run_tool(tool, cluster.bootstrap, "--topic", topic, "--time", time)
        return int(output.strip().removeprefix(f"{topic}:0:"))

    assert shown("earliest") == shown("1") == 0
    assert 0.85 * END_OFFSET < shown("earliest-local") < END_OFFSET
    assert shown("latest-tiered") == END_OFFSET - 1
    assert shown("earliest-pending-upload") == shown("latest") == END_OFFSET


def test_three_clients_read_every_committed_record_through_kills_and_a_reassignment(tiered) -> None:
    cluster, topic, committed = tiered
    with contextlib.ExitStack() as stack:
        admin = stack.enter_context(Admin(cluster.bootstrap))
        outputs = {
            name: stack.enter_context(printing(command))
            for name, command in commands(cluster.bootstrap, topic).items()
        }

        def read_fifth(number: int) -> None:
            count = len(committed) // 5
            for name, output in outputs.items():
                for key in committed[number * count : (number + 1) * count]:
                    assert output.readline() == b"%d\t%b\n" % (key, bytes(RECORD_BYTES)), name

        read_fifth(0)
        killed = cluster.leader(topic, 0)
        cluster.kill(killed)
        read_fifth(1)
        cluster.start(killed)
        (new,) = set(cluster.node_ids) - set(admin.describe_topic(topic).partitions[0].replicas)
        admin.alter_reassignments({(topic, 0): [new]})
        wait_until(lambda: cluster.leader(topic, 0) == new)
        assert offset_of(admin, topic, EARLIEST_LOCAL) > 0.85 * END_OFFSET
        read_fifth(2)
        cluster.kill(new)
        cluster.start(new)
        read_fifth(3)
        read_fifth(4)
