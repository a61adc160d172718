from __future__ import annotations

import io
from dataclasses import replace

import pytest

from ottla.cli.terminal.status_view import (
    all_is_well,
    console,
    escape,
    finding_json,
    status_json,
    status_view,
)
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.tools.local.doctor import AddressFacts, ClusterFacts, Finding, PartitionFacts
from ottla.tools.local.health import BrokerRow, ClusterStatus

ID = bytes(16)


def status(leader_id: int | None = 1) -> ClusterStatus:
    partition = PartitionDescription(
        index=0, leader_id=leader_id, leader_epoch=0, replicas=(1, 2), isr=(1,), offline=()
    )
    topic = TopicDescription(name="a[b]", topic_id=ID, internal=False, partitions=(partition,))
    rows = (
        BrokerRow(1, "127.0.0.1:1", "up", True, 1, 1, 0, "127.0.0.1:1001"),
        BrokerRow(2, "127.0.0.1:2", "stopped", False, 0, 1, 1),
    )
    return ClusterStatus("id", "127.0.0.1:1", 1, rows, (topic,), {"a[b]": 1234}, 0.0)


def shown(seen: ClusterStatus, rates: dict[str, float], problem: str | None = None) -> list[str]:
    from rich.console import Console

    out = io.StringIO()
    Console(file=out, width=200).print(status_view(seen, rates, problem, "hint"))
    return [" ".join(line.split()) for line in out.getvalue().splitlines() if line.strip()]


def test_the_table_shows_brokers_topics_and_rates() -> None:
    lines = shown(status(), {"a[b]": 99_999.6}, "something is wrong")
    assert lines[0] == "cluster id at 127.0.0.1:1"
    assert "1 127.0.0.1:1 127.0.0.1:1001 up, controller 1 1 0" in lines
    assert "2 127.0.0.1:2 stopped 0 1 1" in lines
    assert "a[b] 1 1 1/2 1,234 100,000" in lines
    assert lines[-2:] == ["something is wrong", "hint"]


@pytest.mark.parametrize(
    ("width", "columns"),
    [
        (80, "id broker metrics state leads replicas behind"),
        (60, "id broker state leads behind"),
        (40, "id broker state"),
    ],
)
def test_a_narrow_terminal_leaves_out_columns_and_cuts_nothing_off(
    width: int, columns: str
) -> None:
    from rich.console import Console

    address, http = "127.0.0.1:19092", "127.0.0.1:20092"
    row = BrokerRow(99, address, "up", True, 100, 9999, 9999, http)
    seen = ClusterStatus("id", address, 1, (row,), status().topics, {}, 0.0)
    out = io.StringIO()
    Console(file=out, width=width).print(status_view(seen, {"a[b]": 1.0}))
    lines = [" ".join(line.split()) for line in out.getvalue().splitlines()]
    assert "…" not in out.getvalue()
    assert columns in lines
    assert any(line.startswith(f"99 {address} ") for line in lines)


def test_a_long_address_is_folded() -> None:
    from rich.console import Console

    address = f"broker.{'x' * 40}.example:9092"
    seen = ClusterStatus("id", "b:1", 7, (BrokerRow(7, address, "up", True, 0, 0, 0),), (), {}, 0.0)
    out = io.StringIO()
    Console(file=out, width=40).print(status_view(seen, {}))
    table = [line for line in out.getvalue().splitlines() if "─" not in line][3:]
    assert "".join(line[3:].split()[0] for line in table if line.strip()) == address


def test_a_pipe_gets_whole_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdout", io.StringIO())
    assert console().width > 1000


def test_an_active_controller_that_is_no_broker_is_named() -> None:
    assert "Node 101 is the active controller." in shown(replace(status(), controller_id=101), {})
    lines = shown(replace(status(), controller_id=None), {})
    assert "No controller is active. 'ottla doctor' says what to do." in lines
    assert "Leaders and in-sync replicas may be outdated, and offsets missing." in lines


def test_without_rates_there_is_no_column_of_them() -> None:
    lines = shown(status(leader_id=None), {})
    assert "a[b] 1 none 1/2 1,234" in lines
    assert not [line for line in lines if "records/s" in line]
    assert [line.split()[-1] for line in lines if "partitions" in line] == ["offsets"]


def test_json_has_the_same() -> None:
    seen = status_json(status())
    assert seen["brokers"][1]["state"] == "stopped"
    assert [row["http"] for row in seen["brokers"]] == ["127.0.0.1:1001", None]
    assert seen["topics"] == [
        {
            "name": "a[b]",
            "records": 1234,
            "partitions": [{"index": 0, "leader": 1, "replicas": [1, 2], "isr": [1]}],
        }
    ]
    assert finding_json(Finding("cause", "remedy")) == {
        "kind": "",
        "problem": "cause",
        "remedy": "remedy",
        "steps": [],
    }


@pytest.mark.parametrize(
    ("brokers", "partitions", "sentence"),
    [
        (1, 0, "All is well: 1 broker answers; there are no topics yet."),
        (
            1,
            1,
            "All is well: 1 broker answers; the one partition has a leader and all its replicas in "
            "sync.",
        ),
        (
            3,
            6,
            "All is well: all 3 brokers answer; each of 6 partitions has a leader and all its "
            "replicas in sync.",
        ),
    ],
)
def test_what_a_doctor_says_who_found_nothing(brokers: int, partitions: int, sentence: str) -> None:
    address = AddressFacts("a:1", 1, brokers_seen=frozenset(range(brokers)))
    parts = [PartitionFacts("t", index, 1, (1,), (1,)) for index in range(partitions)]
    assert all_is_well(ClusterFacts(addresses=[address], partitions=parts)) == sentence


def test_brackets_of_names_are_no_markup() -> None:
    assert escape("[red]") == "\\[red]"


def partition_lines(*partitions: tuple[int | None, tuple[int, ...]]) -> list[str]:
    """The status of a topic whose partitions have these leaders and ISRs, from its last table."""
    from rich.console import Console

    described = tuple(
        PartitionDescription(
            index=index, leader_id=leader, leader_epoch=0, replicas=(3, 1, 2), isr=isr, offline=()
        )
        for index, (leader, isr) in enumerate(partitions)
    )
    seen = replace(status(), topics=(replace(status().topics[0], partitions=described),))
    out = io.StringIO()
    Console(file=out, width=200).print(status_view(seen, {}, with_partitions=True))
    lines = [" ".join(line.split()) for line in out.getvalue().splitlines()]
    return [line for line in lines if line.startswith(("a[b]-", "Only"))]


def test_a_small_cluster_shows_the_leader_and_the_isr_of_each_partition() -> None:
    assert partition_lines((3, (3, 1, 2)), (2, (3, 2)), (None, ())) == [
        "a[b]-0 3 1,2,3 1,2,3",
        "a[b]-1 2 1,2,3 2,3 1",
        "a[b]-2 none 1,2,3 none 1,2,3",
    ]


def test_a_large_cluster_shows_a_bounded_list_that_starts_with_the_offline_partitions() -> None:
    healthy = [(3, (3, 1, 2))] * 100
    assert partition_lines(*healthy) == []
    *rows, note = partition_lines(*healthy, *[(2, (3, 2))] * 100, (None, ()))
    assert [row.split()[0] for row in rows] == [f"a[b]-{n}" for n in (200, *range(100, 119))]
    assert "(20 of 101)" in note
