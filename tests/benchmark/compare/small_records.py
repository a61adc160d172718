"""Records of 100 bytes, from one franz-go producer with acks=all and to one consumer.

The producer's rate is a sustained one. A burst's rate depends on what ran before it: a virtual
machine returns free memory to its host, and the first write to such a page is several times slower.
So retention deletes old segments as fast as new ones fill, and the first seconds do not count.
"""

from __future__ import annotations

import contextlib
import os
import select
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.benchmark.compare.session import Session

SOURCE = Path(__file__).with_name("franz-go")
SIZE = 100
LEAD_IN_SECONDS, MEASURED_SECONDS = 10, 15
"""The rate rises and falls with the retention checks, so each time spans several of them."""
CONSUMED_COUNT = 8_000_000
SEGMENTS = {"segment.bytes": str(128 << 20)}
RETENTION = SEGMENTS | {"retention.bytes": str(128 << 20)}
PRODUCE_ROW = "produce records of 100 bytes, sustained"
CONSUME_ROW = "consume records of 100 bytes"
_ENDLESS = 1 << 62
_SECONDS_MAX = 120


@dataclass(frozen=True, slots=True)
class Progress:
    """The records that are acknowledged or read, and the nodes' CPU time, at one moment."""

    seconds: float
    records: int
    cpu_seconds: float


def run(session: Session) -> None:
    with _built() as program:
        session.when_warm(partial(_produce, session, program))
        session.delete_topics()
        topic = _filled_topic(session, program)
        os.sync()  # the consumer does not share the machine with write-back
        session.when_warm(partial(_consume, session, program, topic))


def warm_up_cycle(session: Session) -> None:
    """Write, read and delete as `run` does, but for a shorter time and without figures."""
    with _built() as program:
        session.delete_topics(settle=False)
        topic, count = _filled_topic(session, program), session.scaled(CONSUMED_COUNT)
        _finish(session, [program, "consume"], topic, count)


def client_version() -> str:
    return "franz-go " + (SOURCE / "go.mod").read_text("utf-8").split("franz-go v")[1].split()[0]


def window(
    steps: Iterable[Progress], lead_in_seconds: int, measured_seconds: int
) -> tuple[Progress, Progress]:
    """Return the first step after the lead-in, and the step that ends the measured time."""
    first = None
    for step in steps:
        if first is None:
            first = step if step.seconds >= lead_in_seconds else None
        elif round(step.seconds - first.seconds) >= measured_seconds:
            return first, step
    raise RuntimeError("the producer ended before the measured time")


def _produce(session: Session, program: str) -> None:
    session.delete_topics()  # of an attempt that was cold
    topic = session.new_topic(RETENTION)
    with _started(session, [program, "produce"], topic, _ENDLESS) as steps:
        ends = window(steps, session.scaled(LEAD_IN_SECONDS), session.scaled(MEASURED_SECONDS))
    _note(session, PRODUCE_ROW, *ends)


def _consume(session: Session, program: str, topic: str) -> None:
    first = Progress(0.0, 0, session.system.cpu_seconds())
    last = _finish(session, [program, "consume"], topic, session.scaled(CONSUMED_COUNT))
    _note(session, CONSUME_ROW, first, last)


def _filled_topic(session: Session, program: str) -> str:
    topic = session.new_topic(SEGMENTS)
    _finish(session, [program, "produce"], topic, session.scaled(CONSUMED_COUNT))
    return topic


def _note(session: Session, row: str, first: Progress, last: Progress) -> None:
    records, cpu_seconds = last.records - first.records, last.cpu_seconds - first.cpu_seconds
    if not records:
        raise RuntimeError(f"{row}: no progress in the measured time")
    session.note(row, records / (last.seconds - first.seconds), "records/s")
    session.note(f"{row}: CPU of the nodes", cpu_seconds / records * 1e6, "µs/record")


def _finish(session: Session, command: list[str], topic: str, count: int) -> Progress:
    with _started(session, command, topic, count) as steps:
        return [*steps][-1]


@contextlib.contextmanager
def _started(
    session: Session, command: list[str], topic: str, count: int
) -> Iterator[Iterator[Progress]]:
    """Run the program during the block. Its steps raise RuntimeError if it fails or hangs."""
    arguments = [*command, session.bootstrap, topic, str(SIZE), str(count)]
    deadline = time.monotonic() + _SECONDS_MAX

    def steps() -> Iterator[Progress]:
        while (left := deadline - time.monotonic()) > 0 and select.select([output], [], [], left)[
            0
        ]:
            if not (line := output.readline()):
                if process.wait():
                    raise RuntimeError(f"franz-go failed to {command[-1]}")
                return
            seconds, records = line.split()
            yield Progress(float(seconds), int(records), session.system.cpu_seconds())
        raise RuntimeError(f"franz-go did not end within {_SECONDS_MAX} s")

    with subprocess.Popen(arguments, stdout=subprocess.PIPE, bufsize=0) as process:
        output = process.stdout
        try:
            yield steps()
        finally:
            process.kill()


@contextlib.contextmanager
def _built() -> Iterator[str]:
    with tempfile.TemporaryDirectory(prefix="ottla-compare-") as folder:
        program = os.path.join(folder, SOURCE.name)
        subprocess.run(["go", "build", "-buildvcs=false", "-o", program], cwd=SOURCE, check=True)
        yield program
