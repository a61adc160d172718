"""All certificates of a running cluster are replaced, those of their authority too, under load."""

from __future__ import annotations

import os
import random
import shutil
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import confluent_kafka

from ottla.core.identifiers import random_uuid, uuid_text
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, plan_ports
from tests.support.cluster.shell import first_port
from tests.support.cluster.topics import create_topic
from tests.support.security.certificates import Authority, Signed
from tests.support.waiting import SECONDS_MAX, wait_until

NODES = 3
NAMES = (*(f"DNS:node-{number}" for number in range(1, NODES + 1)), "IP:127.0.0.1")
RENEWED = "new connections use the new certificate for "


def put(files: dict[str, Path], folder: Path) -> None:
    """Replace the files in `folder` by renaming, one after the other."""
    for name, source in files.items():
        shutil.copy(source, folder / "new")
        os.replace(folder / "new", folder / name)


def put_secret(signed: Signed, folder: Path) -> None:
    """Replace the files in `folder` as Kubernetes does: by a link to another folder."""
    version = folder / signed.certificate.stem
    version.mkdir(parents=True)
    shutil.copy(signed.certificate, version / "tls.crt")
    shutil.copy(signed.key, version / "tls.key")
    (folder / "new").symlink_to(version.name)
    os.replace(folder / "new", folder / "data")


def shown(port: int, signed: Signed | None = None) -> bytes:
    """The certificate that a new connection sees. With `signed` the caller shows one too."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if signed is not None:
        context.load_cert_chain(signed.certificate, signed.key)
    with (
        socket.create_connection(("127.0.0.1", port), timeout=SECONDS_MAX) as plain,
        context.wrap_socket(plain) as client,
    ):
        return client.getpeercert(binary_form=True) or b""


def content(signed: Signed) -> bytes:
    text = signed.certificate.read_text()
    return ssl.PEM_cert_to_DER_cert(text[text.index("-----BEGIN") :])


@contextmanager
def load(bootstrap: str, authorities: Path) -> Iterator[None]:
    """Records are sent all the time, and each of them arrives."""
    errors: list[Any] = []
    delivered = [0]
    stop = threading.Event()
    producer = confluent_kafka.Producer(
        {
            "bootstrap.servers": bootstrap,
            "security.protocol": "ssl",
            "ssl.ca.location": str(authorities),
            "acks": "all",
        }
    )

    def note(error: Any, _: object) -> None:
        if error is None:
            delivered[0] += 1
        else:
            errors.append(error)

    def send() -> None:
        while not stop.wait(0.005):
            producer.produce("orders", b"x", on_delivery=note)
            producer.poll(0)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        wait_until(lambda: delivered[0], lambda: errors)
        yield
        wait_until(lambda: delivered[0] > 100, lambda: errors)
    finally:
        stop.set()
        thread.join()
    assert producer.flush(SECONDS_MAX) == 0
    assert errors == []


def test_all_certificates_of_a_cluster_are_replaced_under_load(tmp_path: Path) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    first, second = old.sign("first", *NAMES), new.sign("second", *NAMES)
    both = tmp_path / "both.pem"
    both.write_bytes(old.certificate.read_bytes() + new.certificate.read_bytes())
    clients, nodes = tmp_path / "clients", tmp_path / "nodes"
    nodes.mkdir()
    put_secret(first, clients)
    put({"ca": old.certificate, "certificate": first.certificate, "key": first.key}, nodes)
    port = int(first_port(NODES, also_at=500))
    plain, secure = port // 10, (port + 500) // 10
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{plain}{{node.id}},"
        f"SSL://127.0.0.1:{secure}{{node.id}}",
        "ssl.certificate.location": str(clients / "data" / "tls.crt"),
        "ssl.key.location": str(clients / "data" / "tls.key"),
        "internal.ssl.ca.location": str(nodes / "ca"),
        "internal.ssl.certificate.location": str(nodes / "certificate"),
        "internal.ssl.key.location": str(nodes / "key"),
    }
    cluster_id = uuid_text(random_uuid(random.SystemRandom()))
    plan = ClusterPlan(cluster_id, plan_ports(NODES, port), settings)
    LocalCluster.create(tmp_path / "cluster", plan)
    with Cluster(directory=tmp_path / "cluster") as cluster:

        def wait_renewed(purpose: str, times: int) -> None:
            wait_until(
                lambda: all(
                    cluster.log(node).count(RENEWED + purpose) == times for node in cluster.node_ids
                ),
                f"all nodes have renewed the certificate for {purpose} {times} times",
                pause_seconds=0.2,
            )

        def wait_shown(ports: list[int], signed: Signed) -> None:
            for port in ports:
                wait_until(
                    lambda port=port: shown(port, signed) == content(signed),
                    f"port {port} shows {signed.certificate}",
                    pause_seconds=0.2,
                )

        client_ports = [10 * secure + node.node_id for node in plan.nodes]
        node_ports = [port for node in plan.nodes for port in (node.internal_port, node.raft_port)]
        create_topic(cluster.bootstrap, "orders")
        wait_shown([*client_ports, *node_ports], first)
        with load(",".join(f"127.0.0.1:{port}" for port in client_ports), both):
            put_secret(second, clients)
            wait_shown(client_ports, second)
            # Every node trusts both authorities before one shows a certificate of the new one.
            put({"ca": both}, nodes)
            wait_renewed("nodes", 1)
            put({"certificate": second.certificate, "key": second.key}, nodes)
            wait_renewed("nodes", 2)
            wait_shown(node_ports, second)
            put({"ca": new.certificate}, nodes)
            wait_renewed("nodes", 3)
            # A file that is broken changes nothing.
            certificate = (clients / "data" / "tls.crt").resolve()
            certificate.write_text("no certificate")
            wait_until(
                lambda: all(str(clients) in cluster.log(node) for node in cluster.node_ids),
                "all nodes name the broken file",
                pause_seconds=0.2,
            )
            wait_shown(client_ports, second)
            certificate.write_bytes(second.certificate.read_bytes())
            wait_renewed("clients", 2)
            # This node knows the new authority alone, and so do the others by now.
            cluster.restart(cluster.controller())
            cluster.wait_in_sync("orders")
        assert cluster.ended == []
