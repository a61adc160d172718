"""A cluster that uses TLS everywhere, with the files and settings of `ottla certs create`."""

from __future__ import annotations

import asyncio
import ssl
from typing import Any

import confluent_kafka
import pytest

from broker.rpc.dialing import open_call
from broker.rpc.server import GrpcServer
from broker.rpc.settings import NodeTlsSettings
from broker.rpc.stream import StreamClosed
from broker.rpc.tls import client_tls_context, server_tls_context
from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.cluster.shell import run_in_child
from tests.support.waiting import SECONDS_MAX

NODES = ("node-1", "node-2", "node-3")


@pytest.fixture(scope="module")
def created(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """The output of the command, for three nodes on this machine and the client alice."""
    nodes = [word for name in NODES for word in ("--node", f"{name},127.0.0.1")]
    out = tmp_path_factory.mktemp("tls") / "certs"
    command = ["certs", "create", "--out", out, "--json"]
    return run_in_child(*command, *nodes, "--client", "alice", code=0).json


def context_of(properties: dict[str, str]) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=properties["ssl.ca.location"])
    context.load_cert_chain(properties["ssl.certificate.location"], properties["ssl.key.location"])
    return context


def test_a_client_needs_its_certificate_to_send_a_record(
    created: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice = created["clients"]["alice"]
    settings = {
        name: value.replace(NODES[0], "node-{node.id}")
        for name, value in created["nodes"][NODES[0]].items()
        if ".ssl." in f".{name}"
    }
    # The test cluster chooses the ports, and calls its listener PLAINTEXT.
    settings["listener.security.protocol.map"] = "PLAINTEXT:SSL"

    def brokers_seen(address: str, **_: object) -> set[int]:
        try:
            with Admin(address, timeout_seconds=1, ssl_context=context_of(alice)) as admin:
                return {broker.broker_id for broker in admin.describe_cluster().brokers}
        except Exception:
            return set()

    monkeypatch.setattr("ottla.testing.cluster.brokers_seen", brokers_seen)
    with Cluster(brokers=3, settings=settings) as cluster:
        known = {"bootstrap.servers": cluster.bootstrap, "acks": "all", **alice}
        delivered: list[Any] = []
        producer = confluent_kafka.Producer(known)
        producer.produce("orders", b"one", on_delivery=lambda *result: delivered.append(result))
        assert producer.flush(60) == 0
        assert [error for error, _ in delivered] == [None]

        unknown = {name: known[name] for name in known if "certificate" not in name}
        del unknown["ssl.key.location"]
        stranger = confluent_kafka.Producer({**unknown, "log_level": 0})
        with pytest.raises(confluent_kafka.KafkaException):
            stranger.list_topics(timeout=5)
        assert "orders" in producer.list_topics(timeout=30).topics


def test_a_client_cannot_act_as_a_node(created: Any) -> None:
    def node_tls(files: dict[str, str], authority: str) -> NodeTlsSettings:
        return NodeTlsSettings(
            files["ssl.certificate.location"], files["ssl.key.location"], authority
        )

    node, alice = created["nodes"][NODES[0]], created["clients"]["alice"]
    authority = node["internal.ssl.ca.location"]

    async def connect(listening: NodeTlsSettings, dialling: NodeTlsSettings) -> None:
        server = GrpcServer(message_bytes_max=1_000)
        await server.start("127.0.0.1", 0, server_tls_context(listening))
        try:
            async with open_call(
                "127.0.0.1",
                server.port,
                "/test/Nothing",
                tls=client_tls_context(dialling),
                connect_seconds_max=SECONDS_MAX,
                window_bytes=1 << 16,
                message_bytes_max=1_000,
            ) as call:
                await call.read()
        finally:
            await server.stop(0)

    good, client = node_tls(node, authority), node_tls(alice, authority)
    with pytest.raises(StreamClosed, match="Nothing"):  # connected: only the method is unknown
        asyncio.run(connect(good, good))
    for listening, dialling in ((good, client), (client, good)):
        with pytest.raises(StreamClosed) as refused:
            asyncio.run(connect(listening, dialling))
        assert "Nothing" not in str(refused.value)
