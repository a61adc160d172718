"""Kafka's tool manages delegation tokens, and Kafka's client authenticates with them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import TypeAlias

import pytest

from ottla.client.admin import Admin
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.kafka.apache_kafka import run_tool

TOKENS = "org.apache.kafka.tools.DelegationTokenCommand"
TOPICS = "org.apache.kafka.tools.TopicCommand"
TOKEN = re.compile(
    r"^(?P<id>[\w-]{22}) +(?P<hmac>[\w+/]{86}==) +(?P<owner>\S+) +(?P<requester>\S+) ", re.M
)
SECRET = "the key of this test"
Run: TypeAlias = Callable[..., str]


@pytest.fixture(scope="module")
def run_as(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    """Runs a tool as a user: (tool, user, password, arguments…, by_token=False)."""
    folder = tmp_path_factory.mktemp("cluster")
    *ports, sasl_port = free_ports(PORTS_PER_NODE + 1)
    nodes = plan_on_ports(ports)
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{nodes[0].client_port},"
        f"SASL_PLAINTEXT://127.0.0.1:{sasl_port}",
        "delegation.token.secret.key": SECRET,
    }
    LocalCluster.create(folder, ClusterPlan(CLUSTER_ID, nodes, settings))

    def run(tool: str, user: str, password: str, *arguments: str, by_token: bool = False) -> str:
        file = tmp_path_factory.mktemp("client") / "client.properties"
        file.write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
            f'username="{user}" password="{password}"{" tokenauth=true" if by_token else ""};\n'
        )
        return run_tool(tool, f"127.0.0.1:{sasl_port}", "--command-config", str(file), *arguments)

    with Cluster(directory=folder) as cluster:
        with Admin(cluster.bootstrap) as admin:
            for user in ("anna", "ben"):
                admin.set_password(user, "secret")
        yield run
        assert SECRET not in cluster.log(1)


def test_a_token_is_created_described_used_renewed_and_expired(run_as: Run) -> None:
    def tokens(user: str, *arguments: str) -> str:
        return run_as(TOKENS, user, "secret", *arguments)

    created = tokens(
        "anna", "--create", "--max-life-time-period", "-1", "--renewer-principal", "User:ben"
    )
    token = TOKEN.search(created)
    assert token is not None, created
    assert (token["owner"], token["requester"]) == ("User:anna", "User:anna")
    described = TOKEN.search(tokens("ben", "--describe", "--owner-principal", "User:anna"))
    assert described is not None
    assert described["hmac"] == token["hmac"]

    by_token = (token["id"], token["hmac"])
    run_as(TOPICS, *by_token, "--create", "--topic", "orders", by_token=True)
    assert "orders" in run_as(TOPICS, *by_token, "--list", by_token=True)
    with pytest.raises(AssertionError, match="UnsupportedByAuthentication"):
        run_as(TOKENS, *by_token, "--create", "--max-life-time-period", "-1", by_token=True)

    of_token = ("--hmac", token["hmac"])
    assert "New expiry date" in tokens("ben", "--renew", *of_token, "--renew-time-period", "-1")
    assert "New expiry date" in tokens("anna", "--expire", *of_token, "--expiry-time-period", "-1")
    with pytest.raises(AssertionError, match="due to invalid credentials"):
        run_as(TOPICS, *by_token, "--list", by_token=True)
    with pytest.raises(AssertionError, match="DelegationTokenNotFound"):
        tokens("anna", "--renew", *of_token, "--renew-time-period", "-1")


def test_a_token_for_another_user_names_both(run_as: Run) -> None:
    arguments = ("--create", "--max-life-time-period", "60000", "--owner-principal", "User:ben")
    created = run_as(TOKENS, "anna", "secret", *arguments)
    token = TOKEN.search(created)
    assert token is not None, created
    assert (token["owner"], token["requester"]) == ("User:ben", "User:anna")
