"""A node that serves never ends because of a stranger (docs/operate/recovery.md)."""

import contextlib
import shutil
import subprocess

import pytest

from ottla.client import Admin
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.ports import free_ports
from ottla.tools.local.readiness import problems_at
from tests.support.cluster.operating import (
    BIN,
    log_directory,
    read,
    reported,
    second_process,
    write,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases

RECORDS = list(enumerate(range(100)))


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3) as cluster:
        yield cluster


@pytest.fixture
def topic(cluster):
    topic = cluster.fresh_topic(partitions=1, replication_factor=1)
    write(cluster, topic, range(100))
    return topic


@contextlib.contextmanager
def running(process):
    with process:
        try:
            yield
        finally:
            process.kill()


def logged(folder):
    file = folder / "server.log"
    return file.read_text() if file.exists() else ""


def kinds(cluster, node_id):
    return {one.kind for one in problems_at(cluster.http_address(node_id), "") or ()}


@pytest.mark.parametrize("has_copy_of_disk", [False, True])
def test_a_second_process_with_a_live_id_is_refused(cluster, topic, tmp_path, has_copy_of_disk):
    node_id = cluster.leader(topic, 0)
    if has_copy_of_disk:
        shutil.copytree(log_directory(cluster, node_id), tmp_path / "log")
    with running(second_process(cluster, node_id, tmp_path)):
        wait_until(lambda: "has the same node.id" in logged(tmp_path))
        assert read(cluster, topic) == RECORDS
        cause = f"broker {node_id} runs at"  # the refusal of an earlier test is still reported
        active = wait_until(
            lambda: [
                one
                for one in cluster.node_ids
                if cause in str(problems_at(cluster.http_address(one), ""))
            ]
        )
        assert cause in reported(cluster, active[0], "duplicate_node_id")
    assert "registered as broker" not in logged(tmp_path)
    assert cluster.ended == []


def test_a_node_whose_id_was_taken_during_a_pause_gets_it_back(cluster, topic, tmp_path):
    node_id = cluster.leader(topic, 0)
    process_id = cluster.pid(node_id)
    cluster.pause(node_id)
    with running(second_process(cluster, node_id, tmp_path)):
        wait_until(lambda: f"node {node_id} serves" in logged(tmp_path))
        cluster.resume(node_id)
        wait_until(lambda: "waits to register again" in cluster.log(node_id))
        wait_until(
            lambda: "duplicate_node_id: " in cluster.log(node_id).rpartition("register again")[2]
        )
    cluster.wait_serving(node_id)
    assert read(cluster, topic) == RECORDS
    assert cluster.pid(node_id) == process_id


def test_brokers_ignore_a_controller_of_another_cluster(cluster, tmp_path):
    topic = cluster.fresh_topic(partitions=1)
    cluster.stop(3)
    internal = f"127.0.0.1:{LocalCluster.load(cluster.directory).plan.node(3).internal_port}"
    raft = f"127.0.0.1:{free_ports(1)[0]}"
    stranger = second_process(
        cluster,
        3,
        tmp_path,
        "--initialize",
        cluster_id="c3RhZ2luZy1jbHVzdGVyLQ",
        process_roles="controller",
        internal_listener=internal,
        raft_listener=raft,
        controller_quorum_voters=f"3@{raft}",
    )
    with running(stranger):
        wait_until(lambda: "active controller, epoch" in logged(tmp_path))
        with Admin(cluster.address(1)) as admin:
            active = admin.describe_quorum().leader_id
        cluster.pause(active)
        assert wait_until(lambda: "foreign_controller" in kinds(cluster, 3 - active))
        cluster.resume(active)
        write(cluster, topic, range(100))
        assert "belongs to cluster c3Rh" in reported(cluster, 3 - active, "foreign_controller")
    assert cluster.ended == []
    cluster.start(3)
    assert read(cluster, topic) == RECORDS


def test_a_broker_refuses_new_controllers_and_serves_again_with_the_old_ones():
    with Cluster(brokers=1) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        write(cluster, topic, range(100))
        cluster.stop(1)
        node = cluster.directory / "node-1"
        (node / "metadata").rename(node / "old")
        subprocess.run(
            [BIN / "ottla-server", "--format", "--config", node / "node.toml"], check=True
        )
        cluster.start(1, wait=False)
        finding = reported(cluster, 1, "unknown_quorum", "--data", str(cluster.directory))
        assert "ottla recover brokers" in finding
        assert [one.name for one in (node / "log").glob(f"{topic}*")] == [f"{topic}-0"]

        cluster.stop(1)
        shutil.rmtree(node / "metadata")
        (node / "old").rename(node / "metadata")
        cluster.start(1)
        assert read(cluster, topic) == RECORDS


def test_a_controller_reports_that_its_folder_is_gone(cluster):
    folder = cluster.directory / "node-1" / "metadata"
    folder.rename(folder.with_name("elsewhere"))
    try:
        wait_until(lambda: "metadata_removed" in kinds(cluster, 1))
    finally:
        folder.with_name("elsewhere").rename(folder)
    wait_until(lambda: "metadata_removed" not in kinds(cluster, 1))
