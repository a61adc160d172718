"""A bank that moves money exactly once, and the audit of its books.

    transfers ──▶ teller ──one transaction──▶ debits, credits, balances, and its offset

Transfer number n is the record at offset n, and `transfer(n)` is its content. The teller aborts
some transactions on purpose, and begins anew from the committed state after every error.
"""

from __future__ import annotations

import contextlib
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka as ck

from ottla.client import Admin, Producer
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from tests.chaos.exactly_once.application import COORDINATORS, RECONNECTS
from tests.support.archive.restores import committed_records

ACCOUNTS = 12
OPENING_BALANCE = 1_000
PARTITIONS = 2
BOOKS = ("debits", "credits", "balances")
GROUP = "tellers"
TRANSFERS = ("transfers", 0)
ABORT_RATE = 0.1
WAIT_SECONDS = 20.0


def transfer(number: int) -> tuple[int, int, int]:
    """(from account, to account, amount)"""
    chance = random.Random(number)
    payer, payee = chance.sample(range(ACCOUNTS), 2)
    return payer, payee, chance.randint(1, 99)


def create_topics(admin: Admin) -> None:
    admin.create_topic("transfers", 1)
    for name in BOOKS:
        policy = "compact" if name == "balances" else "delete"
        admin.create_topic(name, PARTITIONS, configs={"cleanup.policy": policy})


def order(
    cluster: Cluster, count: int, is_stopped: threading.Event | None = None, per_second: float = 100
) -> int:
    """Append transfers, at a steady rate with `is_stopped`. Return how many there are then."""
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        first = admin.list_offsets({TRANSFERS: OffsetSpec.LATEST})[TRANSFERS].offset
    with Producer(cluster.bootstrap, security=cluster.security) as producer:
        for number in range(first, first + count):
            producer.send("transfers", b"%d %d %d %d" % (number, *transfer(number)), partition=0)
            if is_stopped is not None:
                producer.flush()
                if is_stopped.wait(1 / per_second):
                    break
    return first + producer.sent


def done(admin: Admin) -> int:
    return admin.committed_offsets(GROUP).get(TRANSFERS, 0)


def audit(cluster: Cluster) -> int:
    """Check that the books have exactly the transfers below the committed offset. Return that."""
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        count = done(admin)
    books = [(name, index) for name in BOOKS for index in range(PARTITIONS)]
    records = committed_records(cluster, [*books, TRANSFERS])
    ordered = [(r.offset(), int(r.value().split()[0])) for r in records if r.topic() == "transfers"]
    assert ordered == [(number, number) for number in range(max(len(ordered), count))]
    for name in ("debits", "credits"):
        assert sorted(int(r.value()) for r in records if r.topic() == name) == [*range(count)], name
    balances = _balances(records)
    assert sum(balances) == ACCOUNTS * OPENING_BALANCE
    expected = [OPENING_BALANCE] * ACCOUNTS
    for payer, payee, amount in map(transfer, range(count)):
        expected[payer] -= amount
        expected[payee] += amount
    assert balances == expected
    return count


def _balances(records: list[ck.Message]) -> list[int]:
    latest = {int(r.key()): int(r.value()) for r in records if r.topic() == "balances"}
    return [latest.get(account, OPENING_BALANCE) for account in range(ACCOUNTS)]


@contextlib.contextmanager
def running(*jobs: Callable[[threading.Event], object]) -> Iterator[None]:
    """Run each job in a thread until the block ends, and raise its error."""
    is_stopped = threading.Event()
    with ThreadPoolExecutor(len(jobs)) as threads:
        futures = [threads.submit(job, is_stopped) for job in jobs]
        try:
            yield
        finally:
            is_stopped.set()
    for future in futures:
        future.result()


def teller(cluster: Cluster, is_stopped: threading.Event, slowness: int = 1) -> None:
    """`slowness` multiplies the periods of the requests that idle clients send."""
    periods = {name: slowness * period_ms for name, period_ms in COORDINATORS.items()}
    settings = {**cluster.client_config, **RECONNECTS, "log_level": 0}
    while not is_stopped.is_set():
        producer = ck.Producer({**settings, **periods, "transactional.id": "teller"})
        consumer = ck.Consumer(
            {
                **settings,
                "group.id": GROUP,
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "session.timeout.ms": 6_000,
                "fetch.wait.max.ms": 50 * slowness,
            }
        )
        try:
            _work(cluster, producer, consumer, is_stopped)
        except ck.KafkaException:
            pass
        finally:
            consumer.close()


def _work(
    cluster: Cluster, producer: ck.Producer, consumer: ck.Consumer, is_stopped: threading.Event
) -> None:
    """Trusts the consumer's position, so that a wrong committed offset shows in the books."""
    producer.init_transactions(WAIT_SECONDS)
    balances = _balances(committed_records(cluster, [("balances", i) for i in range(PARTITIONS)]))
    is_revoked = threading.Event()
    consumer.subscribe(["transfers"], on_revoke=lambda *_: is_revoked.set())
    while not is_stopped.is_set():
        messages = [one for one in consumer.consume(50, 0.02) if one.error() is None]
        if is_revoked.is_set():
            return
        while messages:
            after = balances.copy()
            producer.begin_transaction()
            for message in messages:
                number, payer, payee, amount = map(int, message.value().split())
                for name, account, sign in (("debits", payer, -1), ("credits", payee, 1)):
                    after[account] += sign * amount
                    key, index = b"%d" % account, account % PARTITIONS
                    producer.produce(name, b"%d" % number, key, index)
                    producer.produce("balances", b"%d" % after[account], key, index)
            position = ck.TopicPartition(*TRANSFERS, messages[-1].offset() + 1)
            group = consumer.consumer_group_metadata()
            producer.send_offsets_to_transaction([position], group, WAIT_SECONDS)
            producer.flush(WAIT_SECONDS)
            if random.random() < ABORT_RATE:
                producer.abort_transaction(WAIT_SECONDS)
            else:
                producer.commit_transaction(WAIT_SECONDS)
                balances, messages = after, []
