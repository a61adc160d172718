"""The same requests of transactional producers to Apache Kafka and to Ottla get the same answers.

The stories are random but always the same: mostly what clients do, with ids, epochs and sequences
that are sometimes those of a retry or of a producer that was replaced.
"""

from __future__ import annotations

import os
import random
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.coordinators.transaction_requests import TOPIC, RawProducer, Step
from tests.support.kafka.apache_kafka import ApacheKafka

STORIES = int(os.environ.get("STORIES", "100"))
SEED = int(os.environ.get("SEED", "1"))
KINDS = ("init", "end", "end", "end", "add", "offsets", "produce", "produce", "produce", "start")


def story(rng: random.Random) -> list[Step]:
    is_classic = rng.random() < 0.3
    steps = [Step("init", None)]
    for _ in range(rng.randint(3, 9)):
        kind = rng.choice(KINDS)
        if kind == "start":  # another process with the same transactional id
            steps.append(Step("init", None))
            continue
        if is_classic and kind in ("produce", "offsets") and rng.random() < 0.5:
            kind = "add" if kind == "produce" else "add offsets"
        steps.append(
            Step(
                kind,
                rng.choice((0, 0, 0, 0, 0, 1, 1, 2)),
                is_stranger=rng.random() < 0.05,
                partition=rng.randint(0, 1),
                sequence=rng.choice((0, 0, 0, 1, 2)),
                commit=rng.random() < 0.6,
                is_classic=is_classic,
            )
        )
    return steps


def departs(step: Step, state: object) -> bool:
    """Where Ottla answers otherwise on purpose.

    A producer that was replaced does not abort the transaction of its successor
    (broker/coordinators/transactions/producer.py).
    """
    return step.kind == "init" and bool(step.behind) and state == "Ongoing"


@contextmanager
def both(folder: Path) -> Iterator[tuple[str, str]]:
    settings = {"offsets.topic.num.partitions": 1}  # as the other has
    with ApacheKafka(folder) as kafka, Cluster(brokers=1, settings=settings) as ottla:
        for bootstrap in (kafka.bootstrap, ottla.bootstrap):
            with Admin(bootstrap) as admin:
                admin.create_topic(TOPIC, partitions=2)
        yield kafka.bootstrap, ottla.bootstrap


def test_answers_are_those_of_apache_kafka(tmp_path: Path) -> None:
    rng = random.Random(SEED)
    differences = []
    with both(tmp_path) as (kafka, ottla):
        for number in range(STORIES):
            name = f"tx-{number}"
            with (
                closing(RawProducer(kafka, name)) as theirs,
                closing(RawProducer(ottla, name)) as ours,
            ):
                told = []
                for step in story(rng):
                    if told and departs(step, theirs.describe()[0]):
                        continue
                    expected, answer = theirs.run(step), ours.run(step)
                    told.append(f"{step} -> {expected}")
                    states = theirs.describe(), ours.describe()
                    if answer != expected or states[0] != states[1]:
                        differences.append("\n".join([*told, f"here {answer}, {states}"]))
                        break
    assert not differences, f"{len(differences)} differ\n\n" + "\n\n".join(differences[:20])
