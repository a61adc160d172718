"""Ottla's own consumer passes the gaps that the compatibility table shows to other clients."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ottla.client import Consumer
from tests.conformance.compatibility.gap_clusters import GapTopic, gap_topics
from tests.support.waiting import attempts


@pytest.fixture(scope="module")
def topics() -> Iterator[list[GapTopic]]:
    with gap_topics() as prepared:
        yield prepared


def test_ottlas_consumer_reads_every_record_behind_a_gap(topics: list[GapTopic]) -> None:
    for topic in topics:
        offsets: list[int] = []
        with Consumer(topic.cluster.bootstrap) as consumer:
            consumer.assign({(topic.name, 0): 0})
            for _ in attempts(f"the records of {topic.name}"):
                offsets += [record.offset for record in consumer.poll(0.2)]
                if len(offsets) >= len(topic.offsets):
                    break
        assert offsets == topic.offsets
