"""A secure cluster whose certificates come from intermediate authorities of a company."""

from __future__ import annotations

from tests.support.security.company import Company
from tests.support.security.company_cluster import (
    API_VERSIONS,
    HEALTH,
    HTTP_2,
    LOCATE,
    call,
    is_served,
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


def test_a_certificate_of_a_sibling_authority_reaches_nothing(company: Company, node) -> None:
    employee = company.client("employee")
    for port, request, insider in (
        (node.client_port, API_VERSIONS, "alice"),
        (node.http_port, HEALTH, "alice"),
        (node.internal_port, HTTP_2, "spare"),
        (node.raft_port, HTTP_2, "spare"),
    ):
        context = company.client(insider)
        for one in (context, employee):
            one.set_alpn_protocols(["h2", "http/1.1"])
        assert is_served(port, context, request)
        assert not is_served(port, employee, request)
    assert not is_served(node.internal_port, company.client("alice"), HTTP_2)


def test_a_new_cluster_serves_no_call_without_the_name_of_a_node(company: Company, node) -> None:
    assert call(company, "spare", node.internal_port, LOCATE) == "OK"
    refusal = call(company, "nameless", node.internal_port, LOCATE)
    assert refusal.startswith("PERMISSION_DENIED: its certificate contains no DNS name node-ID")
