"""An application that keeps running while its cluster is lost and restored."""

from __future__ import annotations

import contextlib
import json
import urllib.error
import urllib.request
from collections.abc import Callable
from types import SimpleNamespace

import confluent_kafka as ck
import pytest

from ottla.client import Admin
from tests.support.archive.restores import committed_records
from tests.support.waiting import wait_until

SECONDS_MAX = 90


def register(url: str, kind: str) -> int:
    """The id of the schema of a primitive type."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def is_serving() -> bool:
        """A node starts its web process at the first request, which is slow on a busy machine."""
        try:
            opener.open(f"{url}/subjects", timeout=SECONDS_MAX).close()
        except urllib.error.HTTPError as error:
            error.close()
            return error.code != 503
        return True

    wait_until(is_serving)
    request = urllib.request.Request(
        f"{url}/subjects/{kind}/versions",
        json.dumps({"schema": json.dumps(kind)}).encode(),
        {"Content-Type": "application/json"},
    )
    with opener.open(request, timeout=SECONDS_MAX) as response:
        return int(json.load(response)["id"])


def check_clients_outlive_cluster(
    bootstrap: str,
    registry_url: str,
    lose_cluster: Callable[[], None],
    run: Callable[[str], str],
) -> None:
    """`lose_cluster` leaves an empty one at the same addresses. `run` returns the output of a
    command line."""
    config = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, "log_level": 0}
    reader = SimpleNamespace(client_config=config)
    delivered: dict[bytes, object] = {}
    consumed: list[bytes] = []

    def send(client: ck.Producer, topic: str, *values: bytes) -> None:
        for value in values:
            client.produce(topic, value, on_delivery=lambda e, m: delivered.update({m.value(): e}))

    def stored(topic: str) -> list[bytes]:
        return [one.value() for one in committed_records(reader, [(topic, 0)])]

    def has_consumed(values: list[bytes]) -> bool:
        consumed.extend(one.value() for one in consumer.consume(1_000, 0.1) if not one.error())
        return set(values) <= set(consumed)

    def start_teller() -> ck.Producer:
        client = ck.Producer({**config, "transactional.id": "teller"})
        client.init_transactions(SECONDS_MAX)
        return client

    def pay(client: ck.Producer, value: bytes) -> None:
        client.begin_transaction()
        send(client, "payments", value)
        assert client.flush(SECONDS_MAX) == 0

    producer = ck.Producer({**config, "enable.idempotence": True})
    consumer = ck.Consumer({**config, "group.id": "billing", "auto.offset.reset": "earliest"})
    with contextlib.closing(consumer):
        before = [b"%d" % number for number in range(100)]
        send(producer, "orders", *before)
        send(producer, "declared", b"declared")
        assert producer.flush(SECONDS_MAX) == 0
        consumer.subscribe(["orders"])
        wait_until(lambda: has_consumed(before))
        consumer.commit(offsets=[ck.TopicPartition("orders", 0, 100)], asynchronous=False)
        pay(teller := start_teller(), b"paid")
        teller.commit_transaction(SECONDS_MAX)
        schema_id = register(registry_url, "string")
        assert "Created" in run("ottla backup create last")
        pay(teller, b"never committed")

        lose_cluster()
        send(producer, "orders", b"waited")
        restarted = ck.Producer({**config, "enable.idempotence": True})
        send(restarted, "orders", b"restarted")
        send(restarted, "new", b"acknowledged")
        wait_until(lambda: restarted.poll(0.1) is None or b"acknowledged" in delivered)
        with Admin(bootstrap) as admin:
            admin.create_topic("declared")
        with pytest.raises(urllib.error.HTTPError) as refusal:
            register(registry_url, "long")
        with refusal.value as response:
            assert b"not created automatically" in response.read()
        has_consumed([])
        assert "not created automatically" in " ".join(run("ottla doctor").split())
        assert "empty topics are replaced: declared" in run("ottla restore --dry-run")
        assert "Restored" in (output := run("ottla restore")), output

        assert producer.flush(SECONDS_MAX) == restarted.flush(SECONDS_MAX) == 0
        assert not any(delivered.values())
        with pytest.raises(ck.KafkaException, match="FENCED"):
            teller.commit_transaction(SECONDS_MAX)
        pay(teller := start_teller(), b"paid again")
        teller.commit_transaction(SECONDS_MAX)
        assert register(registry_url, "long") != schema_id == register(registry_url, "string")
        assert "orders: retention deletes nothing" in run("ottla backup release --yes")
        orders = stored("orders")
        assert (orders[:100], sorted(orders[100:])) == (before, [b"restarted", b"waited"])
        assert (stored("new"), stored("declared")) == ([b"acknowledged"], [b"declared"])
        wait_until(lambda: stored("payments") == [b"paid", b"paid again"])
        wait_until(lambda: has_consumed(orders))
        assert consumed.count(b"0") == 1
