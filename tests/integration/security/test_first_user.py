"""Clusters whose administrator exists before their first start."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import confluent_kafka.admin as confluent
import pytest
from confluent_kafka import KafkaError, KafkaException

from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports, to_toml
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.waiting import SECONDS_MAX

SHA_512 = confluent.ScramMechanism.SCRAM_SHA_512


def create_with_admin(folder: Path, plan: ClusterPlan) -> list[Path]:
    """Prepare every controller as an operator does. Returns the files with the first user."""
    password = folder.parent / "password"
    password.write_text("secret\r\n")
    password.chmod(0o600)
    LocalCluster.create(folder, plan)
    files = []
    for node in plan.nodes:
        own = folder / f"node-{node.node_id}"
        own.mkdir(mode=0o700)
        settings = own / "prepared.toml"
        settings.write_text(to_toml(plan.node_settings(node, own)))
        user = ["--add-user", "admin", "--password-file", str(password)]
        command = [sys.executable, "-m", "broker.main", "--format", "--config", str(settings)]
        subprocess.run([*command, *user], check=True, capture_output=True, timeout=SECONDS_MAX)
        files.append(own / "metadata" / "first.users")
    assert all(file.exists() for file in files)
    return files


def test_the_first_user_logs_in_and_changes_the_password(tmp_path: Path) -> None:
    *ports, sasl_port = free_ports(PORTS_PER_NODE + 1)
    nodes = plan_on_ports(ports)
    listeners = (
        f"PLAINTEXT://127.0.0.1:{nodes[0].client_port},SASL_PLAINTEXT://127.0.0.1:{sasl_port}"
    )
    mechanisms = "SCRAM-SHA-256,SCRAM-SHA-512"
    settings = {"listeners": listeners, "sasl.enabled.mechanisms": mechanisms}
    create_with_admin(tmp_path / "cluster", ClusterPlan(CLUSTER_ID, nodes, settings))

    def client(password: str, mechanism: str = "SCRAM-SHA-512") -> confluent.AdminClient:
        return confluent.AdminClient(
            {
                "bootstrap.servers": f"127.0.0.1:{sasl_port}",
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": mechanism,
                "sasl.username": "admin",
                "sasl.password": password,
            }
        )

    with Cluster(directory=tmp_path / "cluster") as cluster:
        client("secret", "SCRAM-SHA-256").list_topics(timeout=SECONDS_MAX)
        admin = client("secret")
        change = confluent.UserScramCredentialUpsertion(
            "admin", confluent.ScramCredentialInfo(SHA_512, 4096), b"changed"
        )
        admin.alter_user_scram_credentials([change])["admin"].result(SECONDS_MAX)
        client("changed").list_topics(timeout=SECONDS_MAX)
        with pytest.raises(KafkaException) as raised:
            client("secret").list_topics(timeout=3)
        assert raised.value.args[0].code() in (KafkaError._TRANSPORT, KafkaError._AUTHENTICATION)
        assert "secret" not in cluster.log(1)


def test_every_controller_forgets_the_first_user_once_the_cluster_exists(tmp_path: Path) -> None:
    plan = ClusterPlan(CLUSTER_ID, plan_on_ports(free_ports(3 * PORTS_PER_NODE)))
    files = create_with_admin(tmp_path / "cluster", plan)
    with Cluster(directory=tmp_path / "cluster") as cluster:
        admin = confluent.AdminClient({"bootstrap.servers": cluster.bootstrap})
        found = admin.describe_user_scram_credentials().result(SECONDS_MAX)
        assert len(found["admin"].scram_credential_infos) == 2
        assert not any(file.exists() for file in files)
        removals = [
            confluent.UserScramCredentialDeletion("admin", one.mechanism)
            for one in found["admin"].scram_credential_infos
        ]
        admin.alter_user_scram_credentials(removals)["admin"].result(SECONDS_MAX)
        cluster.kill_all()
        cluster.start_all()
        assert admin.describe_user_scram_credentials().result(SECONDS_MAX) == {}
