"""A broker that may have been replaced shows no old data in its console, API or registry."""

import json

import pytest

from broker.http.needs import NEEDS_CURRENT_METADATA_BY_SECTION, path_section
from broker.http.routes import REGISTRY_MEDIA_TYPE
from ottla.testing import Cluster
from ottla.tools.local.probes import brokers_seen
from tests.support.http.web import check_no_errors, client, ok, problem
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases

LATEST = "/subjects/orders/versions/latest"


@pytest.fixture
def cluster():
    with Cluster(settings={"auto.leader.rebalance.enable": False}) as cluster:
        yield cluster
        check_no_errors(cluster)


def register(http, subject, field_count):
    fields = [{"name": f"f{one}", "type": "int", "default": 0} for one in range(field_count)]
    schema = json.dumps({"type": "record", "name": "Order", "fields": fields})
    return ok(http.post(f"/subjects/{subject}/versions", json={"schema": schema}))


def metric(http, series):
    lines = http.get("/metrics").text.splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(series + " "))


def test_a_cut_off_broker_refuses_every_route_that_reads_its_own_state(cluster):
    with client(cluster) as http:
        register(http, "orders", 1)
    old = cluster.leader("_schemas", 0)
    other = old % 3 + 1
    with client(cluster, old) as cut_off, client(cluster, other) as healthy:
        for http in (cut_off, healthy):
            ok(http.get("/v1/topics"))
            assert ok(http.get(LATEST))["version"] == 1
        assert metric(cut_off, 'ottla_broker_confirmation{state="confirmed"}') == 1
        cluster.partition(old)
        wait_until(lambda: len(brokers_seen(cluster.address(other))) == 2)
        register(healthy, "orders", 2)
        register(healthy, "payments", 1)
        topic = cluster.fresh_topic(replication_factor=2)

        for path in (LATEST, "/subjects/payments/versions", "/subjects", "/schemas/ids/2"):
            response = cut_off.get(path)
            assert response.status_code == response.json()["error_code"] == 503
            assert response.headers["content-type"] == REGISTRY_MEDIA_TYPE
            assert response.headers["retry-after"] == "1"
        for path in (f"/v1/topics/{topic}", "/v1/topics", "/console/topics", "/console/login"):
            response = cut_off.get(path)
            assert f"broker {old} may be cut off from its cluster" in problem(response, 503)
            assert response.headers["retry-after"] == "1"
        page = cut_off.get("/console/topics", headers={"accept": "text/html,*/*;q=0.8"})
        assert (page.status_code, page.headers["content-type"]) == (503, "text/html; charset=utf-8")
        assert f"<p>broker {old} may be cut off from its cluster" in page.text
        assert "run &#x27;ottla doctor&#x27;" in page.text
        problem(cut_off.post(f"/v1/topics/{topic}/records", content=b"late"), 503)

        wait_until(lambda: cut_off.get("/health/serving").status_code == 503)
        for path in ("/health/live", "/openapi.json", "/console/static/console.css"):
            assert cut_off.get(path).status_code == 200
        own_paths = cut_off.get("/none").text.partition("known paths: ")[2].strip().split(", ")
        assert [NEEDS_CURRENT_METADATA_BY_SECTION[path_section(path)] for path in own_paths] == [
            False
        ] * len(own_paths)
        assert metric(cut_off, 'ottla_broker_confirmation{state="isolated"}') == 1
        assert metric(cut_off, "ottla_broker_confirmation_waits_total") > 0

        cluster.heal()
        wait_until(lambda: cut_off.get(LATEST).status_code != 503)
        assert ok(cut_off.get(LATEST))["version"] == 2
        ok(cut_off.get(f"/v1/topics/{topic}"))


def test_a_resumed_broker_returns_what_was_written_during_its_pause(cluster):
    with client(cluster) as http:
        register(http, "orders", 1)
    old = cluster.leader("_schemas", 0)
    other = old % 3 + 1
    with client(cluster, old) as resumed, client(cluster, other) as healthy:
        assert ok(resumed.get(LATEST))["version"] == 1
        cluster.pause(old)
        wait_until(lambda: len(brokers_seen(cluster.address(other))) == 2)
        register(healthy, "orders", 2)
        cluster.resume(old)
        response = resumed.get(LATEST)
        assert response.status_code == 503 or ok(response)["version"] == 2


def test_a_lone_survivor_serves_reads_if_the_other_nodes_have_ended(cluster):
    with client(cluster) as http:
        register(http, "orders", 1)
    survivor = cluster.leader("_schemas", 0)
    for node_id in {*cluster.node_ids} - {survivor}:
        cluster.kill(node_id)
    with client(cluster, survivor) as http:
        wait_until(lambda: metric(http, 'ottla_broker_confirmation{state="in_doubt"}'))
        assert ok(http.get("/schemas/ids/1"))["schema"]
        assert http.get("/console/topics").status_code == 200
