"""Producing and reading over HTTP, compared with what librdkafka sees."""

import base64
import json
import socket
import time

import confluent_kafka
import pytest

from broker.http.site.messages import BODY_BYTES_MAX
from broker.web.api.app import READ_REQUESTS_PER_USER_MAX
from ottla.client import Admin, Producer, TransactionalProducer
from ottla.client.quotas import QuotaEntity
from ottla.core.hashing import partition_for_key
from tests.support.http import web
from tests.support.http.shop import PAYMENT, avro, registered
from tests.support.http.web import events, ok, problem, read_all
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases  # a paused follower must leave the ISR


def consumed(cluster, topic, count):
    consumer = confluent_kafka.Consumer({**cluster.client_config, "group.id": "unused"})
    consumer.assign([confluent_kafka.TopicPartition(topic, index, 0) for index in range(3)])
    records = consumer.consume(count, web.SECONDS_MAX)
    consumer.close()
    return {(one.partition(), one.offset()): one for one in records}


def test_a_kafka_client_reads_what_http_has_produced(cluster, http, topic):
    url = f"/v1/topics/{topic}"
    query = {"key": "ä", "header": ["a:1", "a:x:y"], "partition": 2}
    one = ok(http.post(f"{url}/records", params=query, content=b"\xff\0"))
    body = b"""{"records": [
        {"value_json": {"n": 1.10, "big": 123456789012345678901234567890}, "timestamp": 5000},
        {"key_base64": "AP8=", "value": "\\u00e9", "headers": [{"name": "h"}]},
        {"value_base64": ""}, {"key": "gone", "value": null}, {"value_json": null}]}"""
    many = ok(http.post(f"{url}/batches", content=b"\xef\xbb\xbf" + body))["records"]
    found = consumed(cluster, topic, 6)
    records = [found[place["partition"], place["offset"]] for place in [one, *many]]
    assert [(record.key(), record.value()) for record in records] == [
        ("ä".encode(), b"\xff\0"),
        (None, b'{"n": 1.10, "big": 123456789012345678901234567890}'),
        (b"\0\xff", "é".encode()),
        (None, b""),
        (b"gone", None),
        (None, b"null"),
    ]
    assert one["partition"] == 2
    assert records[0].headers() == [("a", b"1"), ("a", b"x:y")]
    assert records[1].timestamp()[1] == 5000
    assert records[2].headers() == [("h", None)]


def test_keys_go_where_the_java_client_sends_them(cluster, http, topic):
    producer = confluent_kafka.Producer({**cluster.client_config, "partitioner": "murmur2_random"})
    keys, theirs = [f"key-{number}" for number in range(30)], {}
    for key in keys:
        producer.produce(
            topic,
            b"",
            key,
            on_delivery=lambda _, m: theirs.update({m.key().decode(): m.partition()}),
        )
    assert producer.flush(30) == 0
    ours = ok(
        http.post(
            f"/v1/topics/{topic}/batches", json={"records": [{"key": k, "value": ""} for k in keys]}
        )
    )
    assert [one["partition"] for one in ours["records"]] == [theirs[key] for key in keys]


def test_a_request_above_the_size_of_a_batch_keeps_its_order_and_is_repeatable(http, topic):
    records = [{"value": f"{number:06}" + "x" * 1800, "partition": 1} for number in range(1000)]
    for _ in range(2):
        done = http.post(
            f"/v1/topics/{topic}/batches",
            json={"records": records},
            headers={"Idempotency-Key": "large"},
        )
        assert [one["offset"] for one in ok(done)["records"]] == [*range(1000)]
    assert [one["value"] for one in read_all(http, topic)] == [one["value"] for one in records]


def test_a_repeat_after_more_partitions_loses_no_record(http):
    def key(*places):
        candidates = (f"k{number}" for number in range(1000))
        return next(
            k
            for k in candidates
            if places == tuple(partition_for_key(k.encode(), n) for n in (2, 3))
        )

    url = "/v1/topics/growing"
    new = {"name": "growing", "partitions": 2, "settings": {"max.message.bytes": "1000"}}
    ok(http.post("/v1/topics", json=new))
    records = [{"key": key(0, 2), "value": "a"}, {"key": key(1, 0), "value": "b" * 2000}]
    request = {"json": {"records": records}, "headers": {"Idempotency-Key": "once"}}
    problem(http.post(f"{url}/batches", **request), 413)
    ok(http.patch(url, json={"partitions": 3, "settings": {"max.message.bytes": None}}))
    wait_until(lambda: http.post(f"{url}/batches", **request).is_success)
    assert "b" * 2000 in [one["value"] for one in read_all(http, "growing")]


def test_a_key_that_is_used_for_other_records_loses_none(http, topic):
    for value in (b"one", b"two", b"one"):
        headers = {"Idempotency-Key": "same"}
        ok(http.post(f"/v1/topics/{topic}/records?partition=0", content=value, headers=headers))
    for _ in range(2):
        ok(http.post(f"/v1/topics/{topic}/records?partition=0", content=b"no key"))
    assert [one["value"] for one in read_all(http, topic)] == ["one", "two", "no key", "no key"]


@pytest.mark.parametrize(
    ("path", "body", "status", "words"),
    [
        ("records?partition=3", b"", 404, "partitions 0 to 2, not 3"),
        ("records?partition=x", b"", 400, "$.partition"),
        ("records?kye=a", b"", 400, "kye"),
        ("records?key=%ff", b"", 400, "utf-8"),
        ("records?header=a", b"", 400, "$.header[0]"),
        ("records", b"x" * 1_100_000, 413, "max.message.bytes"),
        ("records", b"x" * (BODY_BYTES_MAX + 1), 413, "send less"),
        ("batches", b'{"records": [', 400, "truncated"),
        ("batches", b'{"records": [' + b"{}," * 600_000, 413, "braces"),
        ("batches", b'{"records": []}', 400, "$.records"),
        ("batches", b'{"records": [{"valu": "x"}]}', 400, "valu"),
        ("batches", b'{"records": [{"value": {"a": 1}}]}', 400, "$.records[0].value"),
        ("batches", b'{"records": [{"value": "a", "value_json": 1}]}', 422, "two forms"),
        ("batches", b'{"records": [{"value": "", "key_base64": "?"}]}', 422, "records[0].key"),
        ("batches", b'{"records": [{"value": ""}, {"key": "k"}]}', 422, "records[1] has no value"),
        ("batches", b'{"records": [{"value": "\xff"}]}', 400, "UTF-8"),
        ("batches", b'{"records": [{"value_json": ' + b"[" * 900_000, 400, "nested too deeply"),
        ("batches", '{"records": [{}]}'.encode("utf-16"), 400, "UTF-16"),
    ],
    ids=lambda value: value[:30] if isinstance(value, str | bytes) else None,
)
def test_a_bad_request_gets_a_sentence_and_stores_nothing(http, path, body, status, words):
    http.post("/v1/topics", json={"name": "refusals", "partitions": 3})
    assert words in problem(http.post(f"/v1/topics/refusals/{path}", content=body), status)
    assert read_all(http, "refusals") == []


def test_a_partly_stored_request_says_so(http, topic):
    records = [{"value": "small", "partition": 0}, {"value": "x" * 1_100_000, "partition": 1}]
    failed = http.post(f"/v1/topics/{topic}/batches", json={"records": records})
    assert "1 of the 2 records are stored" in problem(failed, 413)


@pytest.mark.parametrize("compression", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_a_cursor_continues_without_a_gap(cluster, http, topic, compression):
    with Producer(cluster.bootstrap, compression=compression) as producer:
        for number in range(300):
            producer.send(topic, b"%d" % number, partition=number % 3)
    values, cursor = [], "earliest"
    while len(values) < 300:
        found = ok(http.get(f"/v1/topics/{topic}/records", params={"from": cursor, "limit": 70}))
        assert 0 < len(found["records"]) <= 70
        values += [int(one["value"]) for one in found["records"]]
        cursor = found["next"]
    assert sorted(values) == [*range(300)]
    assert cursor == "0:100,1:100,2:100"


def test_reading_begins_at_an_offset_or_a_time(cluster, http, topic):
    now_ms = int(time.time()) * 1000
    with Producer(cluster.bootstrap) as producer:
        for number in range(5):
            producer.send(topic, b"x", partition=1, timestamp_ms=now_ms + number * 1000)

    def offsets(start):
        found = ok(http.get(f"/v1/topics/{topic}/records?partition=1&from={start}"))
        return [one["offset"] for one in found["records"]]

    # The plus sign of the zone is not escaped, as people type it.
    assert offsets(time.strftime("%FT%T+01:00", time.gmtime(now_ms / 1000 + 3602))) == [2, 3, 4]
    assert (offsets("3"), offsets("99"), offsets("latest")) == ([3, 4], [], [])
    assert "earliest, latest" in problem(http.get(f"/v1/topics/{topic}/records?from=soon"), 422)
    assert "does not exist" in problem(http.get("/v1/topics/missing/records"), 404)


def test_values_are_returned_in_the_format_that_fits(http, topic):
    values = [b'{"a":\n 1.10}', b"plain", b"\xff", b'"\xff"']
    for value in values:
        ok(http.post(f"/v1/topics/{topic}/records?partition=0", content=value))
    assert '"value_json":{"a": 1.10}' in http.get(f"/v1/topics/{topic}/records?format=json").text
    fields = [
        {n for n in one if n.startswith("value")} for one in read_all(http, topic, format="json")
    ]
    assert fields == [{"value_json"}, {"value"}, {"value_base64"}, {"value_base64"}]
    encoded = read_all(http, topic, format="base64")
    assert [base64.b64decode(one["value_base64"]) for one in encoded] == values


def test_aborted_records_are_left_out_unless_they_are_wanted(cluster, http, topic):
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as producer:
        producer.init_transactions()
        for value, end in ((b"aborted", producer.abort), (b"committed", producer.commit)):
            producer.begin()
            producer.send(topic, value, partition=0)
            producer.flush()
            end()
    assert [one["value"] for one in wait_until(lambda: read_all(http, topic))] == ["committed"]
    assert len(read_all(http, topic, isolation="read_uncommitted")) == 2


@pytest.mark.parametrize("bomb", [{"value": bytes(20_000_000)}, {"headers": [("", b"")] * 6_000}])
def test_a_batch_that_would_stall_the_broker_is_refused(cluster, http, topic, bomb):
    with Producer(cluster.bootstrap, compression="zstd") as producer:
        producer.send(topic, **{"value": b"", **bomb}, partition=0)
    assert "use a Kafka client" in problem(http.get(f"/v1/topics/{topic}/records"), 422)


def test_events_follow_a_topic_and_continue_after_their_id(cluster, http, topic):
    url = f"/v1/topics/{topic}"
    ok(http.post(f"{url}/records", content=b"before"))
    with http.stream("GET", f"{url}/events?format=json") as stream, web.client(cluster, 2) as other:
        assert stream.headers["content-type"] == "text/event-stream"
        arriving = events(stream)
        for index in range(3):
            ok(other.post(f"{url}/records?partition={index}", content=b'{"n":\r\n%d}' % index))
            last = next(arriving)
            assert last["data"]["value_json"] == {"n": index}
    ok(http.post(f"{url}/records", content=b"missed"))
    with http.stream(
        "GET", f"{url}/events?idle=0.3", headers={"Last-Event-ID": last["id"]}
    ) as again:
        assert [one["data"]["value"] for one in events(again)] == ["missed"]


def test_events_include_partitions_that_are_added(http, topic):
    with http.stream("GET", f"/v1/topics/{topic}/events?limit=1&idle=20") as stream:
        ok(http.patch(f"/v1/topics/{topic}", json={"partitions": 4}))
        ok(http.post(f"/v1/topics/{topic}/records?partition=3", content=b"new"))
        assert [one["id"] for one in events(stream)] == ["0:0,1:0,2:0,3:1"]


def test_a_cursor_behind_an_open_transaction_does_not_move_back(cluster, http, topic):
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as producer:
        producer.init_transactions()
        producer.begin()
        producer.send(topic, b"open", partition=0)
        producer.flush()
        ok(http.post(f"/v1/topics/{topic}/records?partition=0", content=b"behind it"))
        for start, cursor in (("0:2", "0:2"), ("0:99", "0:2"), ("latest", "0:0")):
            found = ok(http.get(f"/v1/topics/{topic}/records?partition=0&from={start}"))
            assert "an open transaction holds back 2 offsets" in found.pop("notes")[-1]
            assert found == {"records": [], "next": cursor}


def test_a_reader_decompresses_one_batch_at_a_time_and_starves_no_partition(cluster, http):
    topic = cluster.fresh_topic(partitions=12)
    with Producer(cluster.bootstrap, compression="zstd", linger_ms=60_000) as producer:
        for index in range(12):
            for _ in range(20):
                producer.send(topic, b"x", partition=index)
    seen = set()

    def has_seen_all():
        response = http.get(f"/v1/topics/{topic}/records?limit=12")
        partitions = {one["partition"] for one in response.json().get("records", ())}
        assert len(partitions) <= 1
        seen.update(partitions)
        return len(seen) == 12

    wait_until(has_seen_all)


def test_readers_are_limited_and_end_with_their_connections(cluster, http, topic):
    host, port = cluster.http_address(1).split(":")
    request = f"GET /v1/topics/{topic}/events?partition=0 HTTP/1.1\r\nhost: {host}\r\n\r\n"
    streams = [
        socket.create_connection((host, int(port)), 30) for _ in range(READ_REQUESTS_PER_USER_MAX)
    ]
    for one in streams:
        one.sendall(request.encode())
    assert {one.recv(12) for one in streams} == {b"HTTP/1.1 200"}
    assert "readers already" in problem(http.get(f"/v1/topics/{topic}/records"), 503)
    ok(http.post(f"/v1/topics/{topic}/records?partition=1", content=b"producers are served"))
    for one in streams:
        one.close()
    wait_until(lambda: http.get(f"/v1/topics/{topic}/records").is_success)


def test_the_response_waits_for_all_in_sync_replicas(cluster):
    topic = cluster.fresh_topic(partitions=1)
    leader = cluster.leader(topic, 0)
    follower = next(one for one in cluster.node_ids if one != leader)
    with web.client(cluster, leader) as there:
        ok(there.post(f"/v1/topics/{topic}/records", content=b"first"))
        cluster.pause(follower)
        try:
            ok(there.post(f"/v1/topics/{topic}/records", content=b"second"))
            assert follower not in ok(there.get(f"/v1/topics/{topic}"))["partitions"][0]["isr"]
        finally:
            cluster.resume(follower)
    cluster.wait_in_sync(topic)
    for node_id in cluster.node_ids:
        with web.client(cluster, node_id) as node:
            wait_until(lambda: node.get("/health/ready").is_success)


def test_the_quota_of_a_user_applies(cluster, http, topic):
    entity = QuotaEntity({"client-id": "ottla-http"})
    with Admin(cluster.bootstrap) as admin:
        admin.alter_quotas(entity, {"producer_byte_rate": 20_000})
        try:
            for _ in range(50):
                url = f"/v1/topics/{topic}/records?partition=0"
                if not (response := http.post(url, content=bytes(300_000))).is_success:
                    break
        finally:
            admin.alter_quotas(entity, {"producer_byte_rate": None})
    assert "quota" in problem(response, 429)
    assert int(response.headers["retry-after"]) >= 2
    assert response.json()["title"] == "Too Many Requests"


def test_a_search_finds_what_is_decoded(cluster, http, topic):
    entry = {"id": 7, "subject": "s", "version": 1, "schemaType": "JSON", "schema": "{}"}
    with Producer(cluster.bootstrap) as producer:
        producer.send("_schemas", registered(1, "payment", PAYMENT), partition=0)
        producer.send("_schemas", json.dumps(entry).encode(), partition=0)
        for number in range(300):
            producer.send(topic, b'{"order": %d}' % number, b"order-%d" % number)
        producer.send(topic, json.dumps({"name": "Müller"}).encode(), b"escaped")
        producer.send(topic, b"\0\0\0\0\1" + avro(PAYMENT, {"order": 4711, "method": "x"}), b"avro")
        producer.send(topic, b'\0\0\0\0\7{"order":4711}', b"json")

    def keys(**query):
        return sorted(one["key"] for one in read_all(http, topic, **query))

    wait_until(lambda: keys(text="4711") == ["avro", "json"])
    assert keys(path="order", equals="4711") == ["avro", "json"]
    assert keys(filter="order > 4000 and key() != json or name") == ["avro", "escaped"]
    assert keys(text="MÜLLER") == ["escaped"]
    assert keys(key="order-17") == ["order-17"]
    assert len(keys(text="order-2", limit=7)) == 111
    url = f"/v1/topics/{topic}/records"
    found = ok(http.get(url, params={"key": "avro", "decode": "true"}))
    assert found["records"][0]["value_decoded"] == {"order": 4711, "method": "x"}
    assert found["remaining"] == 0
    assert ok(http.get(url, params={"text": "order", "limit": 1}))["remaining"] > 0
    assert "at its end" in problem(http.get(url, params={"filter": "a >"}), 422)
    assert "JSON path" in problem(http.get(url, params={"path": "a["}), 422)


def test_a_stream_with_a_filter_sends_old_and_new_matches(http, topic):
    def send(*values):
        for value in values:
            ok(http.post(f"/v1/topics/{topic}/records?partition=0", content=value))

    send("other", "wanted 1")
    query = {"from": "earliest", "text": "wanted", "limit": 2}
    with http.stream("GET", f"/v1/topics/{topic}/events", params=query) as response:
        stream = events(response)
        assert next(stream)["data"]["value"] == "wanted 1"
        send("other", "wanted 2")
        assert [(one["id"], one["data"]["value"]) for one in stream] == [
            ("0:4,1:0,2:0", "wanted 2")
        ]


def test_a_search_skips_aborted_records_and_reports_an_open_transaction(cluster, http, topic):
    url = f"/v1/topics/{topic}/records?partition=0"
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as producer:
        producer.init_transactions()
        for value, end in ((b"paid 1", producer.abort), (b"paid 2", producer.commit)):
            producer.begin()
            producer.send(topic, value, partition=0)
            producer.flush()
            end()
        producer.begin()
        producer.send(topic, b"pending", partition=0)
        producer.flush()
        ok(http.post(url, content=b"paid 3"))
        found = ok(http.get(url + "&text=paid"))
        assert [one["value"] for one in found["records"]] == ["paid 2"]
        assert "incomplete, because an open transaction holds back 2 offsets" in found["notes"][0]
        assert found["remaining"] == 2
        producer.abort()
        found = ok(http.get(f"{url}&text=paid&from={found['next']}"))
        assert ([one["value"] for one in found["records"]], found["remaining"]) == (["paid 3"], 0)


def test_the_last_n_are_records_and_not_markers(cluster, http, topic):
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as producer:
        producer.init_transactions()
        for number in range(6):
            producer.begin()
            producer.send(topic, b"%d" % number, partition=0)
            producer.flush()
            (producer.abort if number == 4 else producer.commit)()
    cluster.records(topic)  # waits for the last marker
    found = ok(http.get(f"/v1/topics/{topic}/records?from=-3"))
    assert [one["value"] for one in found["records"]] == ["2", "3", "5"]
    with http.stream("GET", f"/v1/topics/{topic}/events?from=-2&limit=2") as stream:
        assert [one["data"]["value"] for one in events(stream)] == ["3", "5"]


def test_a_time_is_understood_as_everywhere_and_the_response_says_how(http, topic):
    records = [{"value": str(n), "partition": 0, "timestamp": 10**12 + n * 1000} for n in range(3)]
    ok(http.post(f"/v1/topics/{topic}/batches", json={"records": records}))
    for start in ("2001-09-09 01:46:42", str(10**12 + 2000), "-1"):
        found = ok(http.get(f"/v1/topics/{topic}/records", params={"from": start}))
        assert [one["value"] for one in found["records"]] == ["2"]
        assert start == "-1" or "01:46:42 UTC" in found["notes"][0]


def test_a_body_for_the_rest_proxy_is_not_stored_as_one_record(http, topic):
    url = f"/v1/topics/{topic}/records"
    wrapped = {"records": [{"key": "a", "value": {"n": 1}}, {"value": {"n": 2}}]}
    for body in (wrapped, {"value": {"type": "JSON", "data": 1}, "partition_id": 0}):
        assert "/batches" in problem(http.post(url, json=body), 422)
    binary = {"content-type": "application/vnd.kafka.binary.v2+json"}
    body = b'{"records": [{"value": "AP8="}]}'
    problem(http.post(f"/v1/topics/{topic}/batches", content=body, headers=binary), 422)
    assert read_all(http, topic) == []
    ok(http.post(url + "?raw=true", json=wrapped))
    for body in ({"records": [{"title": "Kind of Blue"}]}, {**wrapped, "page": 1}, {"data": 1}):
        ok(http.post(url, json=body))
