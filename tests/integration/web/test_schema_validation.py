"""A real producer, and topics that demand a schema of the cluster's registry."""

import json
from urllib.request import Request, urlopen

import confluent_kafka
import pytest

from ottla.client import Admin
from ottla.core.errors import ErrorCode
from ottla.schemas.wire import frame
from ottla.testing import Cluster
from tests.support.waiting import wait_until

SECONDS_MAX = 60


def call(cluster, method, path, body=None):
    data = body and json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    request = Request(f"http://{cluster.http_address(1)}{path}", data, headers, method=method)
    with urlopen(request, timeout=SECONDS_MAX) as response:
        return json.load(response)


@pytest.mark.parametrize("brokers", [1, 3])
def test_a_topic_accepts_only_the_schemas_of_its_subject(brokers):
    with Cluster(brokers=brokers) as cluster, Admin(cluster.bootstrap) as admin:
        for topic, level in (("ids", "id"), ("contents", "full")):
            settings = {"ottla.value.schema.validation": level}
            admin.create_topic(topic, partitions=brokers, configs=settings)
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "linger.ms": 0}
        )

        def errors(topic, value):
            found = []
            for partition in range(brokers):
                producer.produce(
                    topic, value, partition=partition, on_delivery=lambda e, _: found.append(e)
                )
            assert producer.flush(SECONDS_MAX) == 0
            return {one and one.code() for one in found}

        refused = {ErrorCode.INVALID_RECORD}
        assert errors("ids", frame(1, b"\2x")) == refused
        assert "_schemas" not in producer.list_topics(timeout=SECONDS_MAX).topics
        for topic in ("ids", "contents"):
            path = f"/subjects/{topic}-value/versions"
            schema_id = call(cluster, "POST", path, {"schema": '"string"'})["id"]
            assert errors(topic, frame(schema_id, b"\2x")) == {None}
            assert errors(topic, b"plain") == refused
            assert errors(topic, None) == {None}
        assert errors("ids", frame(schema_id, b"\x7ex")) == {None}
        assert errors("contents", frame(schema_id, b"\x7ex")) == refused
        log = "".join(cluster.log(node_id) for node_id in cluster.node_ids)
        assert "topic ids demands a schema, and refuses a batch of client 'rdkafka' at" in log
        assert "record 0: the value names schema 1, which is not registered" in log
        assert admin.list_offsets({("contents", 0): -1})["contents", 0].offset == 2
        call(cluster, "DELETE", "/subjects/ids-value")
        wait_until(lambda: errors("ids", frame(schema_id, b"\2x")) == refused)
