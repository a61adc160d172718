"""A company revokes the certificates of a user and of nodes while its cluster runs."""

from __future__ import annotations

import contextlib
import ssl

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.health.host import HOST_SETTING, HostReport
from ottla.testing import Cluster
from tests.support.security.company_cluster import (
    API_VERSIONS,
    EXCHANGE,
    HEALTH,
    HTTP_2,
    call,
    is_served,
    served,
)
from tests.support.security.company_cluster import (
    cluster as cluster,
)
from tests.support.security.company_cluster import (
    company as company,
)
from tests.support.security.company_cluster import (
    node as node,
)
from tests.support.waiting import wait_until


def reported_revocations(company, cluster: Cluster) -> int:
    """Return how many revoked certificates broker 1 reports to the doctor."""
    with Admin(cluster.address(1), ssl_context=company.client("bob")) as admin:
        (entry,) = admin.describe_configs(ConfigResource(ResourceKind.BROKER, "1"), [HOST_SETTING])
    return HostReport.decode(entry.value).revocations.certificates


def test_a_revocation_ends_open_connections_on_every_port(company, cluster: Cluster, node) -> None:
    ports = (
        (node.client_port, company.client("alice"), API_VERSIONS),
        (node.http_port, company.client("alice"), HEALTH),
        (node.internal_port, company.client("spare"), HTTP_2),
    )
    assert reported_revocations(company, cluster) == 0
    with contextlib.ExitStack() as undo:
        links = [undo.enter_context(served(*one)) for one in ports]
        bob = undo.enter_context(served(node.client_port, company.client("bob"), API_VERSIONS))
        assert "protocol version" in call(company, "spare", node.raft_port, EXCHANGE)
        users = company.revocation_list("users", "alice")
        company.join("all.crl", users, company.revocation_list("nodes", "spare", "node-3"))
        for link in links:
            with contextlib.suppress(ssl.SSLError, ConnectionError):  # a time-out fails the test
                while link.recv(65_536):
                    pass
        bob.sendall(API_VERSIONS)
        assert bob.recv(65_536)
    assert not any(is_served(*one) for one in ports)
    assert "revokes" in call(company, "spare", node.raft_port, EXCHANGE)
    assert reported_revocations(company, cluster) == 3

    def is_left_out() -> bool:
        with Admin(cluster.address(1), ssl_context=company.client("bob")) as admin:
            return {broker.broker_id for broker in admin.describe_cluster().brokers} == {1, 2}

    wait_until(is_left_out, "node 3 is fenced")
    wait_until(
        lambda: "refuses calls from this voter: internal.ssl.crl.location" in cluster.log(3),
        "a voter refuses node 3",
    )
