"""The numbered load of the chaos campaign and its checker, for a test with a single topic.

with SteadyProducer(bootstrap, "orders") as producer:
    ...
account(producer.ledger, asyncio.run(read_all(bootstrap, "orders")))
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Mapping

import confluent_kafka

from tests.chaos import history
from tests.chaos.checker import Kind, check_topic
from tests.chaos.clients import KEYS, PATIENT_PRODUCER, Producer, read_to_the_end
from tests.support.waiting import SECONDS_MAX, wait_until

Ledger = history.TopicHistory
Found = dict[int, list[tuple[int, str, int]]]
"""Partition → (offset, key, number), in the order of the log."""


class SteadyProducer(Producer):
    """An idempotent producer with its own history, `ledger`."""

    def __init__(
        self,
        bootstrap: str,
        topic: str,
        *,
        keys: int = KEYS,
        per_second: int = 2_000,
        first_key: int = 0,
        value_bytes: int = 0,
        batch_bytes: int = 1_000_000,
        settings: Mapping[str, str | int | bool] | None = None,
    ) -> None:
        self.ledger = Ledger(topic, partitions=0, once=True)  # only readers need the partitions
        own = {"bootstrap.servers": bootstrap, **PATIENT_PRODUCER, "batch.size": batch_bytes}
        own.update(settings or {})
        super().__init__(
            own,
            self.ledger,
            per_second=per_second,
            first_key=first_key,
            keys=keys,
            value_bytes=value_bytes,
        )

    def wait_acknowledged_after(self, moment: float, seconds_max: float = SECONDS_MAX) -> float:
        """Wait for an acknowledgement at or after `moment`, and return how much later it came."""
        times = self.ledger.acks.times
        wait_until(
            lambda: times and times[-1] >= moment,
            lambda: f"an acknowledgement; failures: {self.ledger.failed[-3:]}",
            seconds_max=seconds_max,
            pause_seconds=0.005,
        )
        return times[bisect_left(times, moment)] - moment

    def wait_every_key_after(self, moment: float, seconds_max: float = SECONDS_MAX) -> float:
        """Wait until every key has an acknowledged record that was sent after this call.

        Keys are spread over all partitions, so this is when the last partition can be written
        again, not the first. Returns the seconds since `moment`.
        """
        wait_until(self.mark(), "writes of all keys", seconds_max=seconds_max, pause_seconds=0.005)
        return time.monotonic() - moment


def identity_of(message: confluent_kafka.Message) -> tuple[int, str, int]:
    """Partition, key and number of a message of ours."""
    partition = message.partition()
    key, value = message.key(), message.value()
    assert partition is not None
    assert key is not None
    assert value is not None
    return partition, key.decode(), int(value)


async def read_all(bootstrap: str, topic: str) -> Found:
    """Read a whole topic with aiokafka."""
    found: Found = {}
    for partition, records in (await read_to_the_end(bootstrap, topic)).items():
        split = ((offset, *history.key_and_number(identity)) for offset, identity in records)
        found[partition] = [(offset, str(key), number) for offset, key, number in split]
    return found


def account(ledger: Ledger, found: Found, *, once: bool = True) -> None:
    """Every acknowledged record is there, in its place, in order per key and, if `once`, once.

    librdkafka begins a new producer epoch when a request in flight comes out of order behind one
    that was refused; what it was not sure of is then there twice.
    The caller decides whether `ledger.failed` must be empty.
    """
    final = {
        partition: [(offset, history.identity_of(int(key), n)) for offset, key, n in records]
        for partition, records in found.items()
    }
    allowed = {Kind.GIVEN_UP} if once else {Kind.GIVEN_UP, Kind.DUPLICATED}
    violations = [str(one) for one in check_topic(ledger, final) if one.kind not in allowed]
    assert not violations, f"{len(violations)} violations, the first: {violations[:5]}"
