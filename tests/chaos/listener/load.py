"""Writes the input of one listener, and reads its answers and dead letters."""

from __future__ import annotations

import random
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import confluent_kafka as ck
import msgspec

from ottla.client.admin import Admin
from ottla.dead_letters.failure import read_failure
from tests.chaos.listener.history import ATTEMPTS, History, Input, Journal, Reply, Stored, Task
from tests.support.waiting import attempts

PARTITIONS = 6
KEYS = 120
WAIT_SECONDS_MAX = 90.0
_FAILURES = {0: 96, 1: 2, 2: 1, ATTEMPTS: 0.5, None: 0.5}
"""Per cent of the records by their failing attempts. None: the value cannot be decoded."""
_SECONDS = {0.0: 95, 0.002: 4.7, 0.1: 0.3}
"""Per cent of the records by the duration of a call."""
_UNDECODABLE = (b"\xff\xfe%d", b'{"number": %d', b'{"number": "%d"}')
_CLIENT = {"log_level": 0, "reconnect.backoff.max.ms": 500}


class Load:
    """Two threads run from the start: one writes, one reads. Key k is in partition k % 6."""

    def __init__(
        self, admin: Admin, bootstrap: str, mode: str, rate: int, seed: int, backlog_max: float
    ) -> None:
        self.mode = mode
        self.topics = (mode, f"{mode}.out", f"{mode}.dlt")
        self.sent = 0
        self.answered = [0] * PARTITIONS
        """For each input partition, the highest number with a visible answer."""
        self.owners = [0] * PARTITIONS
        """The processes that wrote these answers."""
        self.longest_gap_seconds = 0.0
        """The longest time in which a number in `answered` did not rise."""
        self._bootstrap = bootstrap
        self._backlog_max = backlog_max
        self._history = History()
        self._input_ends, self._closed = threading.Event(), threading.Event()
        for topic in self.topics:
            admin.create_topic(topic, partitions=PARTITIONS, replication_factor=3)
        self._threads = [
            threading.Thread(target=self._write, args=(rate, random.Random(seed)), daemon=True),
            threading.Thread(target=self._watch, daemon=True),
        ]
        for thread in self._threads:
            thread.start()

    def end_input(self) -> None:
        self._input_ends.set()
        self._threads[0].join()
        assert len(self._history.inputs) == self.sent, "some input was not acknowledged"

    def history(self, folder: Path) -> History:
        """Call it when the application has stopped, and no transaction is open."""
        self.close()
        history = self._history
        history.inputs.sort(key=lambda one: one.number)
        with closing(Journal(folder, self.mode)) as journal:
            history.events = journal.read()
        history.answers = [_answer(message) for message in self._read_all(self.topics[1])]
        history.letters = [_letter(message) for message in self._read_all(self.topics[2])]
        return history

    def close(self) -> None:
        self._input_ends.set()
        self._closed.set()
        for thread in self._threads:
            thread.join(5.0)

    def _write(self, rate: int, source: random.Random) -> None:
        settings = {**_CLIENT, "bootstrap.servers": self._bootstrap, "enable.idempotence": True}
        producer = ck.Producer(settings)
        while not self._input_ends.wait(0.1):
            is_behind = self.sent - min(self.answered) > self._backlog_max
            for _ in range(0 if is_behind else rate // 10):
                self.sent += 1
                self._send(producer, self.sent, source)
            producer.poll(0)
        producer.flush(0 if self._closed.is_set() else WAIT_SECONDS_MAX)

    def _send(self, producer: ck.Producer, number: int, source: random.Random) -> None:
        key, failures = source.randrange(KEYS), _draw(source, _FAILURES)
        if failures is None:
            value = source.choice(_UNDECODABLE) % number
        else:
            value = msgspec.json.encode(Task(number, failures, _draw(source, _SECONDS)))

        def on_delivery(error: ck.KafkaError | None, message: ck.Message) -> None:
            if error is None:
                stored = Stored(str(key), value, message.partition(), message.offset())
                self._history.inputs.append(Input(number, failures, stored))

        producer.produce(self.mode, value, str(key), key % PARTITIONS, on_delivery=on_delivery)

    def _watch(self) -> None:
        rose_at: dict[int, float] = {}
        with closing(self._reader(self.topics[1])) as consumer:
            while not self._closed.is_set():
                messages = consumer.consume(2_000, 0.05)
                now = time.monotonic()
                for key, reply in (_answer(one) for one in messages if one.error() is None):
                    self._history.seen_answers.append((key, reply))
                    index = int(key) % PARTITIONS
                    if reply.number > self.answered[index]:
                        self.owners[index], self.answered[index] = reply.tenure[0], reply.number
                        gap, rose_at[index] = now - rose_at.get(index, now), now
                        self.longest_gap_seconds = max(self.longest_gap_seconds, gap)

    def _read_all(self, topic: str) -> list[ck.Message]:
        records, ended = [], set()
        with closing(self._reader(topic)) as consumer:
            for _ in attempts(f"the end of {topic}", pause_seconds=0):
                if len(ended) == PARTITIONS:
                    break
                for message in consumer.consume(2_000, 0.05):
                    if (error := message.error()) is None:
                        records.append(message)
                    elif error.code() == ck.KafkaError._PARTITION_EOF:
                        ended.add(message.partition())
        return records

    def _reader(self, topic: str) -> ck.Consumer:
        consumer = ck.Consumer(
            {
                **_CLIENT,
                "bootstrap.servers": self._bootstrap,
                "group.id": "judge",
                "isolation.level": "read_committed",
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 100,
            }
        )
        consumer.assign([ck.TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
        return consumer


def _draw(source: random.Random, weights: dict[Any, float]) -> Any:
    return source.choices(list(weights), list(weights.values()))[0]


def _answer(message: Any) -> tuple[str, Reply]:
    return message.key().decode(), msgspec.json.decode(message.value(), type=Reply)


def _letter(message: Any) -> Stored:
    failure = read_failure(message.headers() or [])
    return Stored(message.key().decode(), message.value(), failure.partition, failure.offset)
