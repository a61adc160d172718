"""The console's pages follow a mirror link from Apache Kafka."""

from __future__ import annotations

import contextlib
import re

import confluent_kafka as ck

from ottla.client import Admin
from ottla.protocol.calls.mirror import LinkRequest
from tests.support.http import web
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.mirror.observer import Observer
from tests.support.mirror.pair import Side
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

SETTINGS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


def wait_for(http, path, pattern):
    """Wait until the page's text matches `pattern`."""
    for _ in attempts(f"{pattern!r} on {path}"):
        page = http.get(f"/console/{path}")
        text = web.text_of(page)
        assert page.status_code == 200, text
        if re.search(pattern, text):
            return


def test_the_console_follows_a_link_from_kafka_until_kafka_stops(tmp_path):
    with Side(1) as ottla, ottla.admin() as admin, web.client(ottla) as http:
        with ApacheKafka(tmp_path, settings=SETTINGS) as kafka:
            source = Observer({"bootstrap.servers": kafka.bootstrap})
            with Admin(kafka.bootstrap, timeout_seconds=SECONDS_MAX) as source_admin:
                source_admin.create_topic("orders", 2, replication_factor=1)
                source.write("orders", ["first", "second", "third"])
                source_admin.set_offsets("billing", {("orders", 0): 1})
            admin.create_mirror(LinkRequest(name="old", bootstrap=kafka.bootstrap))
            wait_for(http, "mirrors", r"100 % Lag in records0 .* orders mirroring 2 0 0 s")
            wait_for(http, "topics/orders", "The link old copies this topic")
            wait_for(http, "topics/orders/records", "third")
            wait_for(http, "groups", "billing")

            reader = ck.Consumer({**source.config, "group.id": "shipping", "client.id": "ship-1"})
            with contextlib.closing(reader):
                reader.subscribe(["orders"])
                wait_until(lambda: reader.poll(0.1) or reader.assignment(), "an assignment")
                wait_for(http, "mirrors", "still use the source .* shipping group orders .*ship-1")

            source.write("orders", ["fourth"])
            wait_for(http, "topics/orders/records", "fourth")
        wait_for(http, "mirrors", "Lag in recordsunknown .* They are unknown at the moment")
        wait_for(http, "topics/orders/records", "fourth")
        web.check_no_errors(ottla)
