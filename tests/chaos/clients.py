"""The numbered load: producers and readers that record a history, which checker.py judges."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Self

import aiokafka
import confluent_kafka

from tests.chaos.history import UNKNOWN_OFFSET, Ack, TopicHistory, identity_of
from tests.support.waiting import WaitTimeoutError, wait_until

CLIENT_LOG = logging.getLogger("chaos.clients")
"""What librdkafka says; nobody hears it unless a handler is added."""
CLIENT_LOG.addHandler(logging.NullHandler())
CLIENT_LOG.propagate = False
NO_REBOOTSTRAP = {"metadata.recovery.strategy": "none"}
"""A consumer of librdkafka 2.16 can deadlock when it drops its brokers to bootstrap again:
rd_kafka_toppar_undelegate and the handler of OffsetForLeaderEpoch wait for each other's lock."""
PATIENT_PRODUCER: dict[str, str | int | bool] = {
    "acks": "all",
    "enable.idempotence": True,
    "linger.ms": 2,
    "message.timeout.ms": 60_000,
    # A frozen broker closes no connection: the client gives up its requests by itself.
    "socket.timeout.ms": 5_000,
    "request.timeout.ms": 4_000,
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 100,
    "reconnect.backoff.ms": 20,
    "reconnect.backoff.max.ms": 200,
    "topic.metadata.refresh.fast.interval.ms": 50,
}
"""Of librdkafka: idempotent, acks=all, and quick to try again."""
KEYS = 20
FLUSH_SECONDS_MAX = 180
MESSAGE_TIMEOUT_MS = 120_000
READ_SECONDS_MAX = 120.0
"""How long the final read may receive nothing."""


def campaign_settings(connect: Mapping[str, str], history: TopicHistory) -> dict[str, object]:
    """The settings of a campaign's producer, which reaches the cluster with `connect`.

    If the topic is written once and in order, the producer is idempotent. Otherwise it has
    librdkafka's defaults, which promise only that nothing is lost.
    """
    return {
        **connect,
        # The log of sequences and epochs helps to explain a duplicate.
        **({**PATIENT_PRODUCER, "debug": "eos"} if history.once else {}),
        "message.timeout.ms": MESSAGE_TIMEOUT_MS,
        "client.id": f"producer-{history.name}",
        "logger": CLIENT_LOG,
    }


class Producer:
    """Sends numbered records to one topic at a steady rate, in a thread, until it is stopped.

    It uses `keys` keys from `first_key` on, in turn. A value is the record's number within its
    key, padded with spaces to `value_bytes`. `settings` are those of librdkafka.
    """

    def __init__(
        self,
        settings: Mapping[str, object],
        history: TopicHistory,
        *,
        per_second: float,
        first_key: int = 0,
        keys: int = KEYS,
        key_is_partition: bool = False,
        value_bytes: int = 0,
    ) -> None:
        self.sent = 0
        self._history = history
        self._keys = range(first_key, first_key + keys)
        self._key_is_partition = key_is_partition
        self._value_bytes = value_bytes
        self._pause = 1.0 / per_second
        self._stop = threading.Event()
        self._producer = confluent_kafka.Producer(dict(settings))
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.finish()

    def fill(self, records_per_key: int) -> None:
        """Before `start`: send records as fast as the cluster accepts them."""
        while self.sent < records_per_key * len(self._keys):
            self._send()
            self._producer.poll(0)
        self._flush()

    def start(self) -> None:
        self._thread.start()

    def finish(self) -> TopicHistory:
        """Stop sending, and wait until every record is acknowledged or has failed."""
        self._stop.set()
        self._thread.join()
        self._flush()
        return self._history

    def abandon(self) -> TopicHistory:
        """Stop sending, and do not retry the records that are not acknowledged."""
        self._stop.set()
        self._thread.join()
        self._producer.purge()
        self._producer.flush(10)
        return self._history

    def mark(self) -> Callable[[], bool]:
        """Asks whether every key has an acknowledged message that was sent after this call. Keys
        are spread over all partitions."""
        sent = {key: self._history.sent.get(key, 0) for key in self._keys}
        latest = self._history.latest

        def is_written() -> bool:
            return all(latest.get(key, -1) >= number for key, number in sent.items())

        return is_written

    def _run(self) -> None:
        due = time.monotonic()
        try:
            while not self._stop.is_set():
                if not self._send():
                    continue
                due += self._pause
                wait = due - time.monotonic()
                self._wait(due)
                if wait < -0.1:
                    due = time.monotonic()  # no burst after a stall
        except confluent_kafka.KafkaException as error:  # fatal: the producer sends no more
            self._history.failed.append(str(error))

    def _wait(self, due: float) -> None:
        """An acknowledgement ends the wait, so a fast cluster receives more than the rate."""
        self._producer.poll(max(0.0, due - time.monotonic()))

    def _send(self) -> bool:
        """Send the next record, or return False if the client's queue is full."""
        sent = self._history.sent
        key = self._keys[self.sent % len(self._keys)]
        number = sent.get(key, 0)
        sent[key] = number + 1  # before it can be read by anybody
        try:
            self._producer.produce(
                self._history.name,
                key=str(key),
                value=str(number).ljust(self._value_bytes),
                partition=key if self._key_is_partition else -1,
                on_delivery=self._delivered,
            )
        except BufferError:
            sent[key] = number
            self._producer.poll(0.01)
            return False
        self.sent += 1
        return True

    def _flush(self) -> None:
        if left := self._producer.flush(FLUSH_SECONDS_MAX):
            self._history.failed.append(f"{left} records had no response at the end")

    def _delivered(
        self, error: confluent_kafka.KafkaError | None, message: confluent_kafka.Message
    ) -> None:
        if error is not None:
            self._history.failed.append(str(error))
            return
        key, number = _content(message)
        partition, offset = message.partition(), message.offset()
        assert partition is not None
        self._history.acks.note(
            Ack(
                identity_of(key, number),
                partition,
                UNKNOWN_OFFSET if offset is None or offset < 0 else offset,
                time.monotonic(),
                message.latency() or 0.0,
            )
        )
        self._history.latest[key] = max(number, self._history.latest.get(key, -1))


class PacedProducer(Producer):
    """Never exceeds its rate."""

    def _wait(self, due: float) -> None:
        super()._wait(due)
        while time.monotonic() < due:
            super()._wait(due)


class Reader:
    """Reads all partitions of all topics from their beginning, in a thread, without a group."""

    def __init__(
        self,
        name: str,
        connect: Mapping[str, str],
        histories: Mapping[str, TopicHistory],
        fetch_wait_ms: int = 100,
    ) -> None:
        self._name = name
        self._histories = histories
        self._stop = threading.Event()
        for history in histories.values():
            history.steady.add(name)
        self._consumer = confluent_kafka.Consumer(
            {
                **connect,
                **NO_REBOOTSTRAP,
                "client.id": name,
                "group.id": f"unused-{name}",
                "enable.auto.commit": False,
                # A position that is gone is an error of the cluster, not a reason to start again.
                "auto.offset.reset": "error",
                "fetch.wait.max.ms": fetch_wait_ms,
                "topic.metadata.refresh.fast.interval.ms": 50,
                "reconnect.backoff.max.ms": 500,
            },
            logger=CLIENT_LOG,
        )
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._consumer.assign(
            [
                confluent_kafka.TopicPartition(history.name, partition, 0)
                for history in self._histories.values()
                for partition in range(history.partitions)
            ]
        )
        self._thread.start()

    def finish(self) -> None:
        self._stop.set()
        self._thread.join()
        self._consumer.close()

    def _run(self) -> None:
        while not self._stop.is_set():
            for message in self._consumer.consume(500, 0.05):
                history = self._histories.get(str(message.topic()))
                error = message.error()
                if error is None:
                    assert history is not None
                    note_read(history, self._name, message)
                elif error.code() in _NEVER:
                    for each in [history] if history else self._histories.values():
                        each.complaints.append(f"{self._name} was told: {error}")


_NEVER = (
    confluent_kafka.KafkaError._AUTO_OFFSET_RESET,
    confluent_kafka.KafkaError._LOG_TRUNCATION,
    confluent_kafka.KafkaError.OFFSET_OUT_OF_RANGE,
)


def note_read(history: TopicHistory, reader: str, message: confluent_kafka.Message) -> int:
    """Write down one record; its offset."""
    partition, offset = message.partition(), message.offset()
    assert partition is not None
    assert offset is not None
    history.reads[reader, partition].note(offset, identity_of(*_content(message)))
    return offset


def wait_read(
    histories: Sequence[TopicHistory], readers: Sequence[str], seconds_max: float
) -> str | None:
    """Wait until every reader has seen everything that is acknowledged by now; else a sentence."""
    wanted: dict[tuple[str, int], int] = {}
    for history in histories:
        for ack in history.acks:
            place = (history.name, ack.partition)
            wanted[place] = max(ack.offset, wanted.get(place, -1))
    by_name = {history.name: history for history in histories}

    def behind() -> str | None:
        for reader in readers:
            for (topic, partition), last in wanted.items():
                offsets = by_name[topic].reads[reader, partition].offsets
                at = offsets[-1] if offsets else None
                if at is None or at < last:
                    return f"{reader} is at {at} of {last} in {topic}-{partition}"
        return None

    try:
        wait_until(lambda: not behind(), seconds_max=seconds_max, pause_seconds=0.02)
    except WaitTimeoutError:
        return behind()
    return None


async def read_to_the_end(bootstrap: str, topic: str) -> dict[int, list[tuple[int, int]]]:
    """All of a topic by a client of another make: partition → (offset, identity)."""
    consumer = aiokafka.AIOKafkaConsumer(
        topic, bootstrap_servers=bootstrap, auto_offset_reset="earliest"
    )
    await consumer.start()
    try:
        assigned = sorted(consumer.assignment())
        assert assigned, f"{topic} has no partitions"
        ends = await consumer.end_offsets(assigned)
        found: dict[int, list[tuple[int, int]]] = {tp.partition: [] for tp in assigned}
        async with asyncio.timeout(READ_SECONDS_MAX) as limit:
            while any([await consumer.position(tp) < ends[tp] for tp in assigned]):
                for tp, records in (await consumer.getmany(timeout_ms=500)).items():
                    limit.reschedule(asyncio.get_running_loop().time() + READ_SECONDS_MAX)
                    found[tp.partition] += [
                        (r.offset, identity_of(int(r.key), int(r.value))) for r in records
                    ]
        return found
    finally:
        with contextlib.suppress(Exception):
            await consumer.stop()


def _content(message: confluent_kafka.Message) -> tuple[int, int]:
    key, value = message.key(), message.value()
    assert key is not None
    assert value is not None
    return int(key), int(value)
