"""Nodes start from the converted files of a Kafka cluster."""

from pathlib import Path

from broker.server.settings.kafka.report import kafka_file_error_message
from broker.settings import toml_text
from ottla.client.admin import Admin
from ottla.tools.local.ports import claim_ports, free_ports
from tests.support.cluster.services import Services

ROLES = {1: "controller", 2: "broker,controller", 3: "broker,controller", 4: "broker"}


def free_address() -> str:
    """An address whose port + 500 is free too."""
    while True:
        (port,) = free_ports(1)
        if claim_ports([port + 500]):
            return f"127.0.0.1:{port}"


def test_files_that_are_converted_one_by_one_form_one_cluster(tmp_path: Path) -> None:
    brokers = {one: free_address() for one in (2, 3, 4)}
    voters = {one: free_address() for one in (1, 2, 3)}
    with Services(tmp_path, len(ROLES)) as nodes:
        for node_id, roles in ROLES.items():
            named = (("INSIDE", brokers), ("QUORUM", voters))
            listeners = ",".join(f"{name}://{at[node_id]}" for name, at in named if node_id in at)
            text = f"""
                node.id={node_id}
                cluster.id=shop
                process.roles={roles}
                listeners={listeners}
                listener.security.protocol.map=INSIDE:PLAINTEXT,QUORUM:PLAINTEXT
                controller.listener.names=QUORUM
                controller.quorum.voters={",".join(f"{one}@{at}" for one, at in voters.items())}
                log.dirs={nodes.folder(node_id)}/log
                http.listener={free_address()}
            """
            lines = kafka_file_error_message(text, "server.properties", "localhost").splitlines()[
                1:-1
            ]
            nodes.settings[node_id] = toml_text.parse("\n".join(lines), "node.toml")
            nodes.start(node_id)
        for node_id in brokers:
            nodes.wait_health(node_id, "serving")
        with Admin(brokers[4]) as admin:
            admin.create_topic("orders", 1, 3, {"min.insync.replicas": "3"})
        nodes.user.well("produce", "orders", "--bootstrap", brokers[2], stdin="on all three\n")
