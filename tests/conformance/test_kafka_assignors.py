"""Apache Kafka's server-side assignors and ours, on the same groups, change after change."""

from __future__ import annotations

import random
import subprocess
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from subprocess import PIPE

import pytest

from broker.coordinators.groups.consumer.assignors import assign_ranges, assign_uniformly
from tests.support.kafka.apache_kafka import java

GROUPS = 300
CHANGES = 8
PROGRAM = Path(__file__).parent / "kafka" / "Assign.java"

Partitions = frozenset[tuple[bytes, int]]


class Group:
    """Members that come, go and subscribe otherwise; topics that grow."""

    def __init__(self, source: random.Random, *, is_mixed: bool) -> None:
        self.source = source
        self.counts = {number: source.randint(1, 12) for number in range(1, source.randint(2, 5))}
        self.is_mixed = is_mixed
        self.members: dict[str, list[int]] = {}
        self.instances: dict[str, str] = {}
        self.assigned: Mapping[str, Partitions] = {}

    def change(self) -> None:
        source, topics = self.source, sorted(self.counts)
        what = source.randrange(6)
        if what == 0:
            self.counts[source.choice(topics)] += source.randint(1, 3)
        elif what <= 2 and len(self.members) > 1:
            del self.members[source.choice(sorted(self.members))]
        else:
            member_id = f"m{source.randrange(100)}"
            subscribed = source.sample(topics, source.randint(1, len(topics)))
            self.members[member_id] = subscribed if self.is_mixed else topics
            if source.random() < 0.3:
                self.instances[member_id] = source.choice("az") + member_id

    def assign(self, assignor: str) -> tuple[str, str]:
        """The request for Kafka, and the expected response."""
        previous = {m: self.assigned.get(m, frozenset()) for m in sorted(self.members)}
        asked = [
            f"{m}:{self.instances.get(m, '')}:{','.join(map(str, self.members[m]))}:{told(its)}"
            for m, its in previous.items()
        ]
        subscriptions = {m: frozenset(map(topic_id, t)) for m, t in self.members.items()}
        counts = {topic_id(number): count for number, count in self.counts.items()}
        if assignor == "range":
            instances = {m: i for m, i in self.instances.items() if m in self.members}
            self.assigned = assign_ranges(subscriptions, counts, instances)
        else:
            self.assigned = assign_uniformly(subscriptions, counts, previous)
        sizes = ",".join(f"{number}={count}" for number, count in self.counts.items())
        response = [f"{member_id}:{told(self.assigned[member_id])}" for member_id in previous]
        return " ".join([assignor, sizes, *asked]), " ".join(response)


def topic_id(number: int) -> bytes:
    return number.to_bytes(16)


def told(partitions: Partitions) -> str:
    return ",".join(f"{int.from_bytes(topic)}-{index}" for topic, index in sorted(partitions))


def random_cases(assignor: str, is_mixed: bool) -> list[tuple[str, str]]:
    source = random.Random(7)
    cases = []
    for _ in range(GROUPS):
        group = Group(source, is_mixed=is_mixed)
        for _ in range(CHANGES):
            group.change()
            if group.members:
                cases.append(group.assign(assignor))
    return cases


@pytest.fixture(scope="module")
def kafka() -> Iterator[Callable[[str], str]]:
    """Sends a line to Assign.java, and returns its response."""
    command = java(str(PROGRAM))
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, text=True) as process:

        def assign(request: str) -> str:
            assert process.stdout is not None
            print(request, file=process.stdin, flush=True)
            return canonical(process.stdout.readline().rstrip("\n"))

        yield assign


@pytest.mark.parametrize("is_mixed", [False, True])
@pytest.mark.parametrize("assignor", ["uniform", "range"])
def test_both_assign_the_same(kafka: Callable[[str], str], assignor: str, is_mixed: bool) -> None:
    cases = random_cases(assignor, is_mixed)
    assert len(cases) > GROUPS
    differences = [
        (request, ours, kafkas) for request, ours in cases if ours != (kafkas := kafka(request))
    ]
    assert not differences, (len(differences), differences[0])


def canonical(line: str) -> str:
    """With each member's partitions in order."""
    members = []
    for word in line.split(" "):
        member_id, _, partitions = word.partition(":")
        pairs = sorted(tuple(map(int, one.split("-"))) for one in partitions.split(",") if one)
        members.append(f"{member_id}:{','.join(f'{t}-{index}' for t, index in pairs)}")
    return " ".join(members)
