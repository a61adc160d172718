"""The scenario `rolling-restart`. ../../README.md describes the lines that it prints."""

from __future__ import annotations

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial

from tests.conformance.clients.shared.python.contract import Passed
from tests.conformance.clients.shared.python.driver import (
    ConsumerOptions,
    Driver,
    Place,
    ProducerOptions,
)

PARTITIONS = 3
SEND_SECONDS = 0.02
DESCRIBE_SECONDS = 0.5

Step = Callable[[], None]


def report(line: str) -> None:
    os.write(sys.stdout.fileno(), line.replace("\n", " ").encode() + b"\n")


def keep_working(send: Step, read: Step, describe: Step | None) -> Passed:
    """Repeat each step in its own thread, until the program's input ends."""

    def repeat(role: str, seconds: float, step: Step) -> None:
        while True:
            next_at = time.monotonic() + seconds
            try:
                step()
            except Exception as error:
                report(f"error {role}: {error!r}")
            time.sleep(max(0.0, next_at - time.monotonic()))

    roles = [("producer", SEND_SECONDS, send), ("consumer", 0.1, read)]
    if describe is not None:
        roles.append(("admin", DESCRIBE_SECONDS, describe))
    for role in roles:
        threading.Thread(target=repeat, args=role, daemon=True).start()
    sys.stdin.read()
    return Passed("the input has ended")


def rolling_restart(driver: Driver, prefix: str) -> Passed:
    name = f"{prefix}-group"
    producer = driver.producer(ProducerOptions(idempotent=True))
    consumer = driver.consumer(name, ConsumerOptions(group=name))
    numbers = itertools.count()

    def report_result(number: int, sent: Future[Place]) -> None:
        error = sent.exception()
        report(f"error producer: {error!r}" if error else f"acknowledged {number}")

    def send() -> None:
        number = next(numbers)
        sent = producer.send(name, str(number).encode(), partition=number % PARTITIONS)
        sent.add_done_callback(partial(report_result, number))
        producer.serve(0)

    def read() -> None:
        for record in consumer.poll(0.1):
            report(f"read {int(record.value or b'')}")

    def describe() -> None:
        driver.describe_groups()
        report("described")

    return keep_working(send, read, describe)
