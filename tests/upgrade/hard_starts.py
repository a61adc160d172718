"""Faults during the first start of this version on a sample, which raises a low level to 31.

Each function receives the stopped cluster, and leaves it stopped or partly running.
"""

import shutil

from ottla.tools.local.cluster import LocalCluster
from tests.support.machine.mounts import Tmpfs
from tests.support.waiting import wait_until


def start_without_a_broker(cluster: LocalCluster) -> None:
    """Nodes 1 and 2 serve while node 3 is dead. It returns later with its old files."""
    _start(cluster, 1, 2)
    _wait_for_line(cluster, "node 1 serves")
    _wait_for_line(cluster, "node 2 serves")


def kill_during_the_raise(cluster: LocalCluster) -> None:
    """Kill all nodes when the raise is proposed, and again when the first broker has registered."""
    for line in ("raising metadata.version", "registered as broker"):
        _start(cluster, 1, 2, 3)
        _wait_for_line(cluster, line)
        cluster.kill_all()


def start_with_a_full_disk(cluster: LocalCluster) -> None:
    """The disk of the logs of node 1 has no free byte until all nodes are killed. Needs root."""
    (logs,) = cluster.log_directories(1)
    saved = logs.rename(logs.with_name("saved"))
    logs.mkdir()
    with Tmpfs(logs, 64).mounted() as disk:
        # A full disk applies retention at once. With new times, the files' records are not expired.
        shutil.copytree(saved, logs, copy_function=shutil.copy, dirs_exist_ok=True)
        shutil.rmtree(saved)
        disk.fill()
        _start(cluster, 1, 2, 3)
        for node_id in (1, 2, 3):
            _wait_for_line(cluster, f"node {node_id} serves")
        cluster.kill_all()
        disk.clear()
        shutil.copytree(logs, saved)
    logs.rmdir()
    saved.rename(logs)


def _start(cluster: LocalCluster, *node_ids: int) -> None:
    """Start the nodes, with empty process logs."""
    for node in cluster.plan.nodes:
        cluster.log_file(node.node_id).write_text("", "utf-8")
    for node_id in node_ids:
        cluster.start(node_id)


def _wait_for_line(cluster: LocalCluster, text: str) -> None:
    files = [cluster.log_file(node.node_id) for node in cluster.plan.nodes]

    def logs() -> str:
        return "".join(file.read_text("utf-8") for file in files)

    wait_until(lambda: text in logs(), lambda: f"'{text}' in\n{logs()}", pause_seconds=0.002)
