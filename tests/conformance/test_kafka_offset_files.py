"""Ottla and Kafka's tool for consumer groups read each other's files of offsets."""

import shlex

import pytest

from ottla.client import Admin, Producer
from ottla.testing import Cluster
from tests.support.client.command_line import ottla, run_in_process
from tests.support.kafka.apache_kafka import run_tool

GROUPS = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
SAVED = {("t", 0): 1, ("t", 1): 2}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as running:
        ottla(running.bootstrap, "topic create t -p 2")
        with Producer(running.bootstrap) as producer:
            for number in range(6):
                producer.send("t", b"x", partition=number % 2)
        yield running


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap) as connected:
        yield connected


@pytest.mark.parametrize("groups", [["one"], ["a", 'b, "c"; ü']])
def test_each_tool_restores_the_export_of_the_other(cluster, admin, tmp_path, groups):
    def kafka(*arguments):
        options = [word for group in groups for word in ("--group", group)]
        return run_tool(GROUPS, cluster.bootstrap, "--reset-offsets", *options, *arguments)

    def group_command(*arguments):
        run_in_process("group", *arguments, "--bootstrap", cluster.bootstrap, code=0)

    def set_all(offsets):
        for group in groups:
            admin.set_offsets(group, offsets)

    ours, theirs = tmp_path / "ottla.csv", tmp_path / "kafka.csv"
    set_all(SAVED)
    group_command("export-offsets", *groups, "--output", str(ours))
    theirs.write_text(kafka("--all-topics", "--to-current", "--export", "--dry-run"))
    assert sorted(ours.read_text().splitlines()) == sorted(theirs.read_text().strip().splitlines())

    set_all(dict.fromkeys(SAVED, 3))
    kafka("--from-file", str(ours), "--execute")
    assert [admin.committed_offsets(group) for group in groups] == [SAVED] * len(groups)

    set_all(dict.fromkeys(SAVED, 3))
    for group in groups:
        group_command("reset-offsets", group, "--from-file", str(theirs), "--execute")
        assert admin.committed_offsets(group) == SAVED


def test_a_copy_to_a_share_group_is_exported_and_undone(cluster, admin):
    ottla(cluster.bootstrap, "topic create other -p 1")
    admin.set_offsets("source", SAVED)
    admin.set_share_offsets("workers", {("other", 0): 0})
    copied = ottla(cluster.bootstrap, "group reset-offsets workers --from-group source --execute")
    assert ottla(cluster.bootstrap, "group export-offsets workers --topic t").lines == [
        "t,0,1",
        "t,1,2",
    ]
    refused = ottla(cluster.bootstrap, "group reset-offsets workers --set t:0=none --execute", 1)
    assert "whole topics" in refused.errors
    run_in_process(*shlex.split(copied.lines[-1])[1:], code=0)
    assert admin.share_offsets("workers").keys() == {("other", 0)}
