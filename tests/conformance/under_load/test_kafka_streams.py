"""Kafka Streams with both group protocols, and Kafka's tools on its group; see `make streams`."""

from __future__ import annotations

import re
from pathlib import Path

from ottla.client.admin import Admin
from tests.chaos.exactly_once.application import GROUP, INPUT, OUTPUT
from tests.chaos.streams.campaign import started
from tests.support.kafka.apache_kafka import run_tool

TOOL = "org.apache.kafka.tools.streams.StreamsGroupCommand"
REPARTITION = f"{GROUP}-remainders-repartition"


def test_the_classic_protocol_is_exactly_once_under_kills(tmp_path: Path) -> None:
    with started("classic", tmp_path) as campaign:
        assert campaign.run(rounds=1, seed=1) > 100


def test_the_streams_protocol_is_exactly_once_and_kafkas_tool_manages_it(tmp_path: Path) -> None:
    # The Java client asks only once to leave its group, so the coordinator must not move then.
    with started("streams", tmp_path, leaders_return=False) as campaign:
        count = campaign.run(rounds=1, seed=1)
        assert count > 100
        check_describing(campaign.cluster.bootstrap, count)
        campaign.running[0].stop()
        check_changing(campaign.cluster.bootstrap)


def check_describing(bootstrap: str, count: int) -> None:
    def describe(*options: str) -> str:
        return run_tool(TOOL, bootstrap, "--describe", "--group", GROUP, *options)

    assert re.search(rf"{GROUP} +Stable", run_tool(TOOL, bootstrap, "--list", "--state"))
    assert re.search(r"ACTIVE: 0:\[[\d,]+\]; 1:\[", describe("--members"))
    assert re.search(rf"{INPUT} +0 +{count // 3} +\S+ +{count // 3} +0", describe("--verbose"))
    assert "by-remainder" in describe("--topology")


def check_changing(bootstrap: str) -> None:
    def change(*options: str) -> None:
        run_tool(TOOL, bootstrap, "--group", GROUP, *options)

    with Admin(bootstrap) as admin:
        change("--reset-offsets", "--input-topic", INPUT, "--to-offset", "5", "--execute")
        assert admin.committed_offsets(GROUP)[INPUT, 0] == 5
        change("--delete-offsets", "--input-topic", INPUT)
        assert {topic for topic, _ in admin.committed_offsets(GROUP)} == {REPARTITION}
        change("--delete", "--delete-all-internal-topics")
        assert not admin.list_groups()
        assert {topic.name for topic in admin.list_topics()} == {INPUT, OUTPUT}
