"""The HTTP API reports an offset that is outside of the log, and a group skips no record."""

import pytest

from ottla.client import Admin
from tests.support.http.web import ok


@pytest.mark.parametrize(("committed", "note"), [(1, "offsets 1 to 1"), (70, "has no offset 70")])
def test_a_poll_outside_of_the_log_starts_at_the_oldest_record(
    cluster, http, topic, committed, note
):
    records = [{"value": "x", "partition": 0}] * 4
    ok(http.post(f"/v1/topics/{topic}/batches", json={"records": records}))
    with Admin(cluster.bootstrap) as admin:
        admin.delete_records({(topic, 0): 2})
        admin.set_offsets(topic, {(topic, 0): committed})
    polled = ok(http.post(f"/v1/groups/{topic}/poll", json={"topic": topic, "partition": "0"}))
    assert [record["offset"] for record in polled["records"]] == [2, 3]
    assert note in polled["notes"][0]
    read = ok(http.get(f"/v1/topics/{topic}/records?partition=0&from=0:{committed}"))
    assert note in read["notes"][0]
