"""A cluster whose certificates come from another authority than `ottla certs`."""

from __future__ import annotations

from pathlib import Path

import pytest

from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.security.certificates import Authority

BROKER = 4
"""A node that is no controller. Controllers always need their names."""
NAMELESS = f"the certificate of node {BROKER} does not contain the DNS name node-{BROKER}"


@pytest.fixture
def settings(tmp_path: Path) -> dict[str, str | bool]:
    """The certificate of each controller names it, and that of the broker does not."""
    authority = Authority(tmp_path)
    for node_id in (1, 2, 3):
        authority.sign(f"node-{node_id}", f"DNS:node-{node_id}", "IP:127.0.0.1")
    authority.sign(f"node-{BROKER}", "DNS:broker.example.com", "IP:127.0.0.1")
    return {
        "internal.ssl.certificate.location": str(tmp_path / "node-{node.id}.pem"),
        "internal.ssl.key.location": str(tmp_path / "node-{node.id}.key"),
        "internal.ssl.ca.location": str(authority.certificate),
    }


def test_a_certificate_without_the_name_of_its_broker_can_be_allowed(
    settings: dict[str, str | bool],
) -> None:
    settings["internal.ssl.node.name.required"] = False
    with Cluster(brokers=BROKER, settings=settings) as cluster:
        assert cluster.running == [1, 2, 3, BROKER]
        logs = "".join(map(cluster.log, (1, 2, 3)))
        assert f"{NAMELESS}, so its owner can act as any broker" in logs


def test_a_new_cluster_refuses_a_broker_without_its_name(settings: dict[str, str | bool]) -> None:
    with pytest.raises(OttlaError, match="refuses this node: its certificate contains no DNS name"):
        Cluster(brokers=BROKER, settings=settings).__enter__()
