"""Kafka's tools for security learn from a cluster without an authorizer what Kafka would say."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.testing import Cluster
from tests.support.kafka.apache_kafka import run_tool

ACLS = "org.apache.kafka.tools.AclCommand"
TOKENS = "org.apache.kafka.tools.DelegationTokenCommand"
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
TOPICS = "org.apache.kafka.tools.TopicCommand"
ACL = ("--allow-principal", "User:anna", "--operation", "Read", "--topic", "orders")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1) as running:
        yield running


@pytest.mark.parametrize(
    ("tool", "arguments", "error"),
    [
        (ACLS, ("--list",), "SecurityDisabledException: No Authorizer is configured"),
        (ACLS, ("--add", *ACL), "SecurityDisabledException: No Authorizer is configured"),
        (ACLS, ("--remove", "--force", *ACL), "SecurityDisabledException: No Authorizer is conf"),
        (TOKENS, ("--create", "--max-life-time-period", "-1"), "UnsupportedByAuthentication"),
        (TOKENS, ("--describe",), "UnsupportedByAuthentication"),
    ],
)
def test_a_tool_for_security_names_the_reason(
    cluster: Cluster, tool: str, arguments: tuple[str, ...], error: str, tmp_path: Path
) -> None:
    if tool == TOKENS:
        (tmp_path / "empty").touch()
        arguments = (*arguments, "--command-config", str(tmp_path / "empty"))
    with pytest.raises(AssertionError, match=error):
        run_tool(tool, cluster.bootstrap, *arguments)


def test_a_client_that_is_set_to_sasl_learns_that_the_listener_is_not(
    cluster: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "sasl.properties"
    file.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
        'username="a" password="b";\n'
    )
    with pytest.raises(AssertionError, match="Unexpected handshake request with client mechanism"):
        run_tool(TOPICS, cluster.bootstrap, "--list", "--command-config", str(file))


def test_kafka_configs_sets_describes_and_removes_passwords(cluster: Cluster) -> None:
    users = ("--entity-type", "users")
    anna = (*users, "--entity-name", "anna")

    def configs(*arguments: str) -> str:
        return run_tool(CONFIGS, cluster.bootstrap, *arguments)

    wanted = "SCRAM-SHA-256=[iterations=8192,password=x],SCRAM-SHA-512=[password=x]"
    configs("--alter", *anna, "--add-config", wanted)
    stored = "'anna' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096"
    assert stored in configs("--describe", *users)
    assert stored in configs("--describe", *anna)
    configs("--alter", *anna, "--delete-config", "SCRAM-SHA-256")
    assert "'anna' are SCRAM-SHA-512=iterations=4096" in configs("--describe", *users)
    with pytest.raises(AssertionError, match="ResourceNotFoundException"):
        configs("--alter", *anna, "--delete-config", "SCRAM-SHA-256")
