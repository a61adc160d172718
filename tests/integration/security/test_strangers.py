"""Callers of the ports between nodes: with no certificate, a client's, or that of another node.

tests/compose/test_strangers.py does the same from a container beside a cluster of docker compose.
"""

from __future__ import annotations

import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from controller.generated import control_pb2
from ottla.client.admin import Admin
from ottla.core.errors import ErrorCode
from ottla.testing import Cluster
from ottla.tools.local.plan import ClusterPlan
from tests.support.cluster.shell import run_in_child
from tests.support.security import stranger
from tests.support.security.node_calls import (
    CONTROL,
    INTRUDER_TOPIC,
    RAFT,
    RAFT_STATUS,
    calls_as,
    paths_offered,
)

NODES = ("node-1", "node-2", "node-3")
LINKS = "/ottla.links.v1.Links/"
REPLICATION = "/ottla.replication.v1.Replication/Stream"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of `ottla certs`, for three nodes on this machine and the client alice."""
    out = tmp_path_factory.mktemp("tls") / "certs"
    nodes = [word for name in NODES for word in ("--node", f"{name},127.0.0.1")]
    run_in_child("certs", "create", "--out", out, *nodes, "--client", "alice", code=0)
    return out


@pytest.fixture(scope="module")
def cluster(certificates: Path) -> Iterator[Cluster]:
    settings = {
        "internal.ssl.certificate.location": str(certificates / "node-{node.id}.pem"),
        "internal.ssl.key.location": str(certificates / "node-{node.id}.key"),
        "internal.ssl.ca.location": str(certificates / "ca.pem"),
    }
    with Cluster(brokers=3, settings=settings) as cluster:
        yield cluster


def call_all(
    cluster: Cluster, certificates: Path, name: str | None, *, broker_id: int, tls: bool = True
) -> dict[str, set[str]]:
    """The results of all calls to the other nodes, by path or kind of command.

    The caller poses as `broker_id` and shows the certificate of `name`.
    """
    plan = cluster_plan(cluster)
    calls = [
        call
        for node in plan.nodes
        if node.node_id != broker_id
        for call in calls_as(
            plan.cluster_id,
            broker_id,
            node.node_id,
            f"127.0.0.1:{node.internal_port}",
            f"127.0.0.1:{node.raft_port}",
        )
    ]
    assert {call.path for call in calls} == paths_offered()
    pem = {"authority": "ca.pem"} if tls else {}
    if name is not None:
        pem |= {"certificate": f"{name}.pem", "key": f"{name}.key"}
    asked = {one: (certificates / file).read_text() for one, file in pem.items()}
    done = subprocess.run(
        [sys.executable, stranger.__file__],
        input=json.dumps({"calls": [call.as_json() for call in calls], **asked}),
        capture_output=True,
        text=True,
        check=True,
        timeout=120,
    )
    found: dict[str, set[str]] = {}
    for call, result in zip(calls, json.loads(done.stdout), strict=True):
        found.setdefault(call.what, set()).add(result)
    return found


def cluster_plan(cluster: Cluster) -> ClusterPlan:
    return ClusterPlan.from_json(json.loads((cluster.directory / "cluster.json").read_text()))


def topics_and_brokers(cluster: Cluster) -> tuple[set[str], set[int]]:
    with Admin(cluster.bootstrap, timeout_seconds=30) as admin:
        brokers = {broker.broker_id for broker in admin.describe_cluster().brokers}
        return {topic.name for topic in admin.list_topics()}, brokers


@pytest.mark.parametrize(
    ("name", "tls"), [(None, False), (None, True), ("alice", True)], ids=["plain", "none", "client"]
)
def test_without_the_certificate_of_a_node_nothing_is_answered(
    cluster: Cluster, certificates: Path, name: str | None, tls: bool
) -> None:
    before = topics_and_brokers(cluster)
    found = call_all(cluster, certificates, name, broker_id=3, tls=tls)
    assert set().union(*found.values()) == {"UNAVAILABLE"}
    assert topics_and_brokers(cluster) == before


def test_a_node_cannot_act_as_another(cluster: Cluster, certificates: Path) -> None:
    controller_id = cluster.controller()
    impostor, victim = (one for one in cluster.node_ids if one != controller_id)
    before = topics_and_brokers(cluster)
    found = call_all(cluster, certificates, f"node-{impostor}", broker_id=victim)
    assert found[REPLICATION] == found[RAFT] == found[RAFT_STATUS] == {"PERMISSION_DENIED"}
    assert found[LINKS + "ShareStates"] == found[LINKS + "DeadLetters"] == {"PERMISSION_DENIED"}
    assert found[LINKS + "Gateway"] == found[LINKS + "Archiving"] == {"PERMISSION_DENIED"}
    assert found[LINKS + "Repair"] == {"PERMISSION_DENIED"}
    assert found[LINKS + "Mirror"] == found[LINKS + "Roles"] == {"PERMISSION_DENIED"}
    assert codes(found["register_broker"]) == {ErrorCode.INVALID_REGISTRATION}
    assert codes(found[CONTROL + "Session"]) == {ErrorCode.CLUSTER_AUTHORIZATION_FAILED}
    assert topics_and_brokers(cluster)[1] == before[1]
    fault = f"node {victim} shows a certificate for node-{impostor}, not for node-{victim}"
    assert fault in cluster.log(controller_id)
    # Its own certificate makes the same calls possible.
    found = call_all(cluster, certificates, f"node-{victim}", broker_id=victim)
    assert "UNAVAILABLE" not in set().union(*found.values())
    assert codes(found["register_broker"]) == {
        ErrorCode.DUPLICATE_BROKER_REGISTRATION,  # the victim is alive
        ErrorCode.NOT_CONTROLLER,
    }
    assert INTRUDER_TOPIC in topics_and_brokers(cluster)[0]


def codes(results: set[str]) -> set[int]:
    """The error codes of a service's responses. Both messages have the code in the same field."""
    return {
        control_pb2.SessionResponse.FromString(base64.b64decode(one)).error_code for one in results
    }
