"""What `reset`, `advance` and `fresh_topic` add to a test, on three brokers."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from ottla.client import Admin, Producer, TransactionalProducer
from ottla.client.quotas import QuotaEntity
from ottla.testing import Cluster
from tests.benchmark.measure import Measure
from tests.support.coordinators.members import KINDS, Member


def reset(measures: list[Measure], tries: int) -> None:
    empty = Measure("reset of an empty cluster", "ms", True, "50 ms")
    usual = Measure("reset of a topic with 3 partitions and a group", "ms", True, "50 ms")
    full = Measure("reset with 4 members, a transaction, a quota and a fault too", "ms", True)
    fresh = Measure("fresh_topic with 3 partitions", "ms", True)
    advance = Measure("advance by 8 days, which expires records and offsets", "ms", True)
    with Cluster(3) as cluster:
        for _ in range(tries + 1):
            _leave_more(cluster, _usual_test(cluster, fresh))
            with _timed(full):
                cluster.reset()
            with _timed(empty):
                cluster.reset()
            _usual_test(cluster, fresh)
            with _timed(usual):
                cluster.reset()
            _usual_test(cluster, fresh)
            with _timed(advance):
                cluster.advance(days=8)
            cluster.reset()
    for measure in (empty, usual, full, fresh, advance):
        del measure.values[0]  # the first round creates the internal topics
        measures.append(measure)


def _usual_test(cluster: Cluster, fresh: Measure) -> str:
    with _timed(fresh):
        topic = cluster.fresh_topic(partitions=3)
    with Producer(cluster.bootstrap) as producer:
        for number in range(100):
            producer.send(topic, b"value", key=b"%d" % number)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("readers", {(topic, index): 1 for index in range(3)})
    return topic


def _leave_more(cluster: Cluster, topic: str) -> None:
    for kind in KINDS:
        Member(cluster.bootstrap, kind, topic).close()
    producer = TransactionalProducer(cluster.bootstrap, transactional_id="open")
    producer.init_transactions()
    producer.begin()
    producer.send(topic, b"value")
    producer.flush()
    with Admin(cluster.bootstrap) as admin:
        admin.alter_quotas(QuotaEntity({"client-id": "slow"}), {"producer_byte_rate": 1000})
    cluster.delay("Fetch", 1)


@contextlib.contextmanager
def _timed(measure: Measure) -> Iterator[None]:
    began = time.perf_counter()
    yield
    measure.values.append((time.perf_counter() - began) * 1000)
