"""Fixtures for a cluster with a company's certificates, and probes of its ports."""

from __future__ import annotations

import contextlib
import socket
import ssl
import struct
from collections.abc import Iterator

import grpc
import pytest

from controller.channels import CHANNEL_OPTIONS
from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from tests.support.security.company import Company
from tests.support.waiting import SECONDS_MAX

API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)
HEALTH = b"GET /health/live HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n"
HTTP_2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000 04 00 00000000")
LOCATE, EXCHANGE = "/ottla.control.v1.Control/Locate", "/ottla.raft.v1.Raft/Exchange"


@pytest.fixture(scope="module")
def company(tmp_path_factory: pytest.TempPathFactory) -> Company:
    company = Company(tmp_path_factory.mktemp("company"))
    company.node("node-1", 1)
    company.node("node-2", 2, key=("rsa:2048",))
    company.node("node-3", 3, key=("ec", "-pkeyopt", "ec_paramgen_curve:P-384"))
    company.node("spare", 4)
    company.node("employee", 2, signer="laptops")
    company.issue("nameless", "nodes", "subjectAltName=DNS:printer")
    company.issue("alice", "users")
    company.issue("bob", "users")
    company.join("all.crl", *map(company.revocation_list, ("users", "nodes")))
    return company


@pytest.fixture(scope="module")
def cluster(company: Company) -> Iterator[Cluster]:
    def brokers_seen(address: str, **_: object) -> set[int]:
        with (
            contextlib.suppress(OttlaError, OSError),
            Admin(address, timeout_seconds=1, ssl_context=company.client("bob")) as admin,
        ):
            return {broker.broker_id for broker in admin.describe_cluster().brokers}
        return set()

    settings = {"listener.security.protocol.map": "PLAINTEXT:SSL", "ssl.client.auth": "required"}
    for prefix, authority in (("ssl", "users.crt"), ("internal.ssl", "nodes.crt")):
        settings |= {
            f"{prefix}.certificate.location": company.path("node-{node.id}.pem"),
            f"{prefix}.key.location": company.path("node-{node.id}.key"),
            f"{prefix}.ca.location": company.path(authority),
            f"{prefix}.crl.location": company.path("all.crl"),
        }
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("ottla.testing.cluster.brokers_seen", brokers_seen)
        with Cluster(3, settings=settings) as cluster:
            yield cluster


@pytest.fixture(scope="module")
def node(cluster: Cluster):
    return LocalCluster.load(cluster.directory).plan.nodes[0]


def served(port: int, context: ssl.SSLContext, request: bytes) -> ssl.SSLSocket | None:
    """An open connection whose request has received a response; None if it has received none."""
    plain = socket.create_connection(("127.0.0.1", port), SECONDS_MAX)
    with contextlib.ExitStack() as undo, contextlib.suppress(ssl.SSLError, ConnectionError):
        link = undo.enter_context(context.wrap_socket(plain, server_hostname="127.0.0.1"))
        link.sendall(request)
        if link.recv(65_536):
            undo.pop_all()
            return link
    return None


def is_served(port: int, context: ssl.SSLContext, request: bytes) -> bool:
    with served(port, context, request) or contextlib.nullcontext() as link:
        return link is not None


def call(company: Company, name: str, port: int, method: str) -> str:
    """The status of a call with an empty message."""
    files = map(company.read, ("root.crt", f"{name}.key", f"{name}.pem"))
    credentials = grpc.ssl_channel_credentials(*files)
    with grpc.secure_channel(f"127.0.0.1:{port}", credentials, CHANNEL_OPTIONS) as channel:
        try:
            list(channel.stream_stream(method)(iter([b""]), timeout=SECONDS_MAX))
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"
    return "OK"
