"""A container in the network of the cluster, without the certificate of a node.

tests/integration/security/test_strangers.py does the same without containers, and with other
certificates.
"""

from __future__ import annotations

import json
from typing import Any

import pytest

from ottla.client.admin import Admin
from tests.compose.stack import BROKERS, CONTROLLERS, Stack
from tests.compose.stranger_container import results
from tests.support.security.node_calls import CONTROL, RAFT, calls_as, paths_offered

pytestmark = pytest.mark.xdist_group("stack")

STRANGER_ID = 7
"""No node of the cluster."""


def seen(stack: Stack) -> tuple[set[str], set[int], Any]:
    """Topics, brokers and voters."""
    bootstrap = ("--bootstrap", stack.inside, "--json")
    quorum = json.loads(stack.neighbour("quorum", "describe", *bootstrap))
    with Admin(stack.outside, timeout_seconds=30) as admin:
        brokers = {broker.broker_id for broker in admin.describe_cluster().brokers}
        topics = {topic.name for topic in admin.list_topics()}
    return topics, brokers, {voter["node"] for voter in quorum["voters"]}


@pytest.mark.parametrize("tls", [False, True], ids=["plaintext", "tls"])
def test_it_cannot_read_write_vote_or_register(healthy: Stack, tls: bool) -> None:
    cluster_id = _variable(healthy, "OTTLA_CLUSTER_ID")
    nodes = dict(zip(BROKERS, (1, 2, 3), strict=True))
    nodes |= zip(CONTROLLERS, (101, 102, 103), strict=True)
    calls = [
        call
        for name, node_id in nodes.items()
        for call in calls_as(
            cluster_id,
            STRANGER_ID,
            node_id,
            f"{name}:19092",
            f"{name}:29092" if name in CONTROLLERS else None,
        )
    ]
    assert {call.path for call in calls} == paths_offered()
    before = seen(healthy)
    pem = {"authority": _file(healthy, "ca.pem")} if tls else {}
    assert set(results(healthy, calls, **pem)) == {"UNAVAILABLE"}
    assert seen(healthy) == before


def test_the_certificate_of_a_node_makes_the_same_calls_possible(healthy: Stack) -> None:
    """So what the tests above see is the missing certificate, and not a wrong address."""
    calls = calls_as(
        _variable(healthy, "OTTLA_CLUSTER_ID"),
        STRANGER_ID,
        101,
        "controller-1:19092",
        "controller-1:29092",
    )
    locate = next(call for call in calls if call.path == CONTROL + "Locate")
    vote = next(call for call in calls if call.path == RAFT)
    names = {"authority": "ca.pem", "certificate": "node.pem", "key": "node.key"}
    pem = {name: _file(healthy, file) for name, file in names.items()}
    located, voted = results(healthy, [locate, vote], **pem)
    assert located != "UNAVAILABLE"
    # A node of the cluster cannot vote as another one either.
    assert voted == "PERMISSION_DENIED"


def test_each_node_sees_only_its_own_key(healthy: Stack) -> None:
    keys = set()
    for node in (*BROKERS, *CONTROLLERS):
        found = healthy.docker("exec", healthy.container(node), "ls", "/certificates").split()
        assert found == ["ca.pem", "clients-ca.pem", "node.key", "node.pem"]
        keys.add(_file(healthy, "node.key", node))
    assert len(keys) == 6


def _variable(stack: Stack, name: str) -> str:
    return stack.docker("exec", stack.container("broker-1"), "printenv", name).strip()


def _file(stack: Stack, name: str, node: str = "broker-1") -> str:
    return stack.docker("exec", stack.container(node), "cat", f"/certificates/{name}")
