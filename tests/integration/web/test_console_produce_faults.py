"""Producing in the console and the HTTP API while connections break and leaders are missing."""

import re
import socket
from urllib.parse import urlencode

import pytest

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.console_records import places
from tests.support.http.web import ok, text_of
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3) as cluster:
        yield cluster
        web.check_no_errors(cluster)


def create_topic(http, name, partitions):
    ok(
        http.post(
            "/v1/topics", json={"name": name, "partitions": partitions, "replication_factor": 1}
        )
    )
    wait_until(lambda: http.get(f"/console/topics/{name}/produce").is_success)
    return f"/console/topics/{name}"


def form_of(page, **typed):
    inputs = re.findall(r'<input[^>]* name="(\w+)" value="([^"]*)"', page.text)
    return {**dict(inputs), "value": "paid", **typed}


def test_a_form_that_is_sent_again_after_a_broken_connection_stores_one_record(cluster, http):
    url = create_topic(http, "broken", 6)
    form = form_of(http.get(f"{url}/produce"))
    address, body = cluster.http_address(1), urlencode(form)
    host, _, port = address.rpartition(":")
    with cluster.delay("Produce", 2), socket.create_connection((host, int(port))) as browser:
        browser.sendall(
            f"POST {url}/produce HTTP/1.1\r\nhost: {address}\r\n"
            f"content-length: {len(body)}\r\n\r\n{body}".encode()
        )
        wait_until(lambda: places(http.get(f"{url}/records")))
    assert http.post(f"{url}/produce", data=form).is_redirect
    assert len(places(http.get(f"{url}/records"))) == 1


def test_the_page_reports_an_unknown_outcome_if_the_responses_of_the_leader_are_lost(cluster, http):
    url = create_topic(http, "unconfirmed", 6)
    with cluster.delay("Produce", 5):
        page = http.post(f"{url}/produce", data=form_of(http.get(f"{url}/produce")), timeout=60)
    assert "It is unknown whether the record is stored" in text_of(page)
    assert ">\npaid</textarea>" in page.text
    form = form_of(page)
    assert http.post(f"{url}/produce", data=form).is_redirect
    assert places(http.get(f"{url}/records")) == [(int(form["partition"]), 0)]


def test_a_record_without_a_key_avoids_the_partitions_without_a_leader(cluster, http):
    url = create_topic(http, "degraded", 3)
    offline = next(index for index in range(3) if cluster.leader("degraded", index) == 3)
    cluster.stop(3)
    wait_until(lambda: "without a leader" in text_of(http.get(f"{url}/records")))
    text = text_of(http.get(f"{url}/records"))
    assert f"without a leader (partition {offline})" in text
    assert "It is unknown whether there are records" in text
    assert "No record matches" not in text_of(http.get(f"{url}/records?text=paid"))
    for _ in range(20):
        assert http.post(f"{url}/produce", data=form_of(http.get(f"{url}/produce"))).is_redirect
        ok(http.post("/v1/topics/degraded/records", content=b"paid"))
    form = form_of(http.get(f"{url}/produce"), partition=offline)
    text = text_of(http.post(f"{url}/produce", data=form, timeout=60))
    assert "Press Produce again when the partition is available" in text
    assert "Idempotency-Key" not in text
    cluster.start(3)
