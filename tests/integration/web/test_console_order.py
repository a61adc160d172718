"""The console's lists and exports are in the order that they state."""

import json

import pytest

from ottla.client import Producer
from ottla.testing import Cluster
from tests.support.http.console_records import places
from tests.support.http.web import text_of


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as cluster:
        yield cluster


def filled(cluster, times_by_partition):
    """Return the address of a new topic in which all records have the key `moved`."""
    topic = cluster.fresh_topic(partitions=len(times_by_partition))
    with Producer(cluster.bootstrap) as producer:
        for index, times in enumerate(times_by_partition):
            for at in times:
                producer.send(topic, b"", b"moved", partition=index, timestamp_ms=10**12 + at)
    return f"/console/topics/{topic}"


def test_a_key_that_is_in_several_partitions_is_listed_and_exported_by_time(cluster, http):
    url = filled(cluster, [[index, index + 5] for index in range(5)])
    expected = [(index, offset) for offset in range(2) for index in range(5)]
    page = http.get(f"{url}/records?key=moved&from=earliest")
    assert (places(page), "Oldest first" in text_of(page)) == (expected, True)
    exported = map(json.loads, http.get(f"{url}/export?key=moved").text.splitlines())
    assert [(one["partition"], one["offset"]) for one in exported] == expected


def test_a_list_with_a_late_record_claims_no_order_of_time(cluster, http):
    text = text_of(http.get(filled(cluster, [[2, 3, 1]]) + "/records"))
    assert "In the order found" in text
    assert "Newest first" not in text


@pytest.mark.parametrize("time", ["10:00", "10:30", "0:30"])
def test_a_time_of_day_in_from_means_today(cluster, http, time):
    page = http.get(filled(cluster, [[0]]) + "/records", params={"from": time})
    assert page.status_code == 200
    assert f"{time.zfill(5)}:00 UTC" in text_of(page)
