"""A node with an authorizer keeps its metrics from other machines."""

from __future__ import annotations

import httpx2

from ottla.testing import Cluster
from tests.support.cluster.operating import ottla


def test_behind_a_proxy_without_a_token_the_node_serves_no_metrics_and_the_doctor_says_so() -> None:
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "http.trusted.proxies": "127.0.0.1",
    }
    with (
        Cluster(1, settings=settings) as cluster,
        httpx2.Client(base_url=f"http://{cluster.http_address(1)}", trust_env=False) as http,
    ):
        assert http.get("/health/ready").is_success
        for headers in ({}, {"authorization": "Bearer"}):
            refusal = http.get("/metrics", headers=headers)
            assert refusal.status_code == 401
            assert "set http.metrics.token" in refusal.text
        text = " ".join(ottla(cluster, "ottla doctor", code=0).output.split())
        assert "/metrics of broker 1 responds with 401" in text
