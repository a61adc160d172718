"""Share consumers and a producer that obey commands: "Share groups" in ../README.md."""

from __future__ import annotations

import json
import os
import queue
import sys
import threading
import traceback
from collections.abc import Mapping
from functools import cached_property
from typing import Any

import confluent_kafka as ck

SETTINGS_VARIABLE = "KAFKA_SETTINGS"
"""Additional settings of librdkafka, as JSON."""
SECONDS_MAX = 30.0


class Shares:
    def __init__(self, connect: Mapping[str, Any], prefix: str) -> None:
        self._connect = connect
        self._prefix = prefix
        self._actions: dict[str, queue.SimpleQueue[list[str]]] = {}
        self._printing = threading.Lock()
        self._in_transaction = False

    def obey(self, command: list[str]) -> None:
        match command:
            case ["join", worker, group, topic, "0"]:
                self._actions[worker] = queue.SimpleQueue()
                threading.Thread(target=self._work, args=(worker, group, topic)).start()
            case ["acknowledge", worker, *actions]:
                self._actions[worker].put(actions)
            case ["send", topic, partition, *values]:
                self._report("producer", *self._send(topic, partition, values))
            case ["begin" | "commit" | "abort" as step]:
                getattr(self._transactional, f"{step}_transaction")()
                self._in_transaction = step == "begin"
                self._report("producer")
            case _:
                raise ValueError(f"no such command: {command}")

    @cached_property
    def _plain(self) -> ck.Producer:
        return ck.Producer({**self._connect, "enable.idempotence": True})

    @cached_property
    def _transactional(self) -> ck.Producer:
        producer = ck.Producer({**self._connect, "transactional.id": f"{self._prefix}-producer"})
        producer.init_transactions(SECONDS_MAX)
        return producer

    def _send(self, topic: str, partition: str, values: list[str]) -> list[str]:
        producer = self._transactional if self._in_transaction else self._plain
        offsets: list[str] = []

        def delivered(error: ck.KafkaError | None, record: ck.Message) -> None:
            if error is not None:
                raise ck.KafkaException(error)
            offsets.append(str(record.offset()))

        for value in values:
            producer.produce(topic, value, partition, int(partition), on_delivery=delivered)
        producer.flush(SECONDS_MAX)
        return offsets

    def _work(self, worker: str, group: str, topic: str) -> None:
        settings = {"group.id": group, "share.acknowledgement.mode": "explicit"}
        consumer = ck.ShareConsumer({**self._connect, **settings, "client.id": worker})
        consumer.subscribe([topic])
        while True:
            if not (records := list(consumer.poll(1.0))):
                continue
            self._report(worker, *map(_describe, records))
            for record, action in zip(records, self._actions[worker].get(), strict=True):
                consumer.acknowledge(record, ck.AcknowledgeType[action])
            results = consumer.commit_sync(SECONDS_MAX)
            self._report(
                worker,
                *(
                    f"{place.partition}:{'ok' if error is None else error.args[0].name()}"
                    for place, error in results.items()
                ),
            )

    def _report(self, *words: str) -> None:
        with self._printing:
            print(" ".join(words), flush=True)  # noqa: T201


def _describe(record: Any) -> str:
    if record.error() is not None:
        raise ck.KafkaException(record.error())
    content = f"{int(record.key())}:{int(record.value())}"
    return f"{record.partition()}:{record.offset()}:{record.delivery_count()}:{content}"


def _fail(error: BaseException | None) -> None:
    traceback.print_exception(error)
    os._exit(1)


def serve(bootstrap: str, prefix: str) -> None:
    """End the process when standard input ends, or when a client reports an error."""
    threading.excepthook = lambda failure: _fail(failure.exc_value)
    more = json.loads(os.environ.get(SETTINGS_VARIABLE, "{}"))
    shares = Shares({"bootstrap.servers": bootstrap, **more}, prefix)
    try:
        for line in sys.stdin:
            shares.obey(line.split())
    except Exception as error:
        _fail(error)
    os._exit(0)
