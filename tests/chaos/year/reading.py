"""Reads all that a cluster has, with new clients."""

from __future__ import annotations

import base64
import contextlib
import json
import urllib.request
from collections.abc import Callable, Collection
from typing import Any

import confluent_kafka as ck

from ottla.client.model import OffsetSpec
from ottla.core.errors import OttlaError
from tests.chaos import bank
from tests.chaos.clients import CLIENT_LOG, NO_REBOOTSTRAP
from tests.chaos.history import Place
from tests.chaos.year.cluster import SECONDS_MAX, AgeingCluster
from tests.chaos.year.model import PROFILES, Reading, Record
from tests.support.waiting import attempts

VISITOR_PREFIX = "visitor-"


def retry[T](action: Callable[[], T]) -> T:
    """Repeat an action that may take effect twice, until it succeeds."""
    last = None
    for _ in attempts(lambda: f"an end of {last!r}", seconds_max=SECONDS_MAX, pause_seconds=0.5):
        try:
            return action()
        except (OttlaError, OSError) as error:
            CLIENT_LOG.info("retrying after %r", last := error)
    raise AssertionError("unreachable")


def read_all(
    cluster: AgeingCluster, places: Collection[Place], node: int, catch_up: Callable[[], None]
) -> Reading:
    """Leaders return the records and the offsets, and `node` returns the schemas."""
    catch_up()
    records = read_records(cluster, set(places) - {bank.TRANSFERS})
    catch_up()
    records |= read_records(cluster, [bank.TRANSFERS])  # last, to have all that is in the books
    offsets = retry(lambda: read_offsets(cluster))
    schemas = {
        one["subject"]: (one["id"], one["schema"])
        for one in retry(lambda: call_registry(cluster, node, "GET", "/schemas"))
    }
    return Reading(cluster.day, records, offsets, schemas)


def read_records(cluster: AgeingCluster, places: Collection[Place]) -> dict[Place, list[Record]]:
    """The committed records, at least up to the present high watermarks."""
    left = list_offsets(cluster, places, OffsetSpec.LATEST)
    found: dict[Place, list[Record]] = {place: [] for place in places}
    settings = {
        **cluster.client_config,
        **NO_REBOOTSTRAP,
        "group.id": "never-joined",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "check.crcs": True,  # for the fields that the model does not know
        "auto.offset.reset": "earliest",
        "fetch.wait.max.ms": 50,
        "fetch.error.backoff.ms": 50,
    }

    def describe() -> str:
        return f"the offsets {left}, after { {place: found[place][-1:] for place in left} }"

    with contextlib.closing(ck.Consumer(settings, logger=CLIENT_LOG)) as consumer:
        consumer.assign([ck.TopicPartition(*place, ck.OFFSET_BEGINNING) for place in places])
        for _ in attempts(describe, seconds_max=SECONDS_MAX, pause_seconds=0):
            for one in consumer.consume(10_000, 0.05):
                place, error = (one.topic(), one.partition()), one.error()
                if place not in left:
                    continue
                if error is None:
                    found[place].append(Record(one.offset(), one.key(), one.value()))
                    continue
                assert error.code() == ck.KafkaError._PARTITION_EOF, f"{place}: {error}"
                if one.offset() >= left[place]:
                    del left[place]
            if not left:
                break
    return found


def list_offsets(cluster: AgeingCluster, places: Collection[Place], spec: int) -> dict[Place, int]:
    listed = retry(lambda: cluster.admin.list_offsets(dict.fromkeys(places, spec)))
    return {place: one.offset for place, one in listed.items()}


def read_offsets(cluster: AgeingCluster) -> dict[str, int]:
    """The committed offset of each visitor's group."""
    return {
        group.group_id: offset
        for group in cluster.admin.list_groups()
        if group.group_id.startswith(VISITOR_PREFIX)
        and (offset := cluster.admin.committed_offsets(group.group_id).get(PROFILES)) is not None
    }


def call_registry(
    cluster: AgeingCluster, node: int, method: str, path: str, body: object = None
) -> Any:
    security = cluster.security
    login = base64.b64encode(f"{security.user}:{security.password}".encode()).decode()
    request = urllib.request.Request(
        f"https://{cluster.http_address(node)}{path}",
        None if body is None else json.dumps(body).encode(),
        {"Authorization": f"Basic {login}", "Content-Type": "application/json"},
        method=method,
    )
    with urllib.request.urlopen(request, timeout=SECONDS_MAX, context=security.tls) as response:
        return json.load(response)
