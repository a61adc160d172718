"""The topics and clients of one repetition, and the verdict on their history."""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from confluent_kafka import KafkaException

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from tests.chaos.checker import Kind, check_topic
from tests.chaos.clients import Producer, Reader, campaign_settings, read_to_the_end, wait_read
from tests.chaos.damage.files import intact_records
from tests.chaos.damage.machines import Machines
from tests.chaos.damage.results import MODES, Result
from tests.chaos.history import Place, TopicHistory
from tests.chaos.replicas import compare
from tests.chaos.scene import Scene
from tests.support.waiting import wait_until

PARTITIONS = 2
PER_SECOND = 40.0
WAIT_SECONDS_MAX = 60.0
SHOWN_MAX = 3
_SMALL_FILES = {"segment.bytes": "1200", "index.interval.bytes": "256", "file.delete.delay.ms": "0"}
_TRUNCATION = re.compile(r"(\S+)-(\d+): (?:truncating from \d+ to |the log \[)(\d+)")


class Load:
    """A default and a durable topic, each with an idempotent producer, and one reader.

    The first of `nodes` is the victim. It leads one partition of each topic, and follows the other.
    """

    def __init__(self, cluster: Machines, nodes: Sequence[int], result: Result) -> None:
        self._cluster = cluster
        self._nodes = nodes
        self._result = result
        self._topics = {
            mode: TopicHistory(f"{mode}{result.number}", PARTITIONS, once=True) for mode in MODES
        }
        by_name = {topic.name: topic for topic in self._topics.values()}
        self._places = [(name, index) for name in by_name for index in range(PARTITIONS)]
        self._safe: dict[Place, int] = {}
        """Where the records end that were acknowledged before the fault (exclusive)."""
        self._failovers: set[tuple[Place, int]] = set()
        """Where leaders changed before the fault. Replicas drop unacknowledged records there."""
        self._admin = Admin(cluster.bootstrap, timeout_seconds=WAIT_SECONDS_MAX)
        assignments = {0: tuple(nodes), 1: (nodes[1], nodes[0], nodes[2])}
        configs = {"default": _SMALL_FILES, "durable": {**_SMALL_FILES, "flush.messages": "1"}}
        self._admin.create_topics(
            [NewTopic(t.name, -1, -1, configs[m], assignments) for m, t in self._topics.items()]
        )
        connect = cluster.client_config
        self._producers = [
            Producer(
                campaign_settings({**connect, "batch.size": "1000"}, topic),
                topic,
                per_second=PER_SECOND,
            )
            for topic in by_name.values()
        ]
        reader = Reader("reader", {**connect, "check.crcs": "true"}, by_name)
        self._clients: list[Producer | Reader] = [reader, *self._producers]
        for client in self._clients:
            client.start()

    def victims_logs(self) -> dict[Place, Path]:
        folder = self._cluster.folders[self._nodes[0]] / "log"
        return {(name, index): folder / f"{name}-{index}" for name, index in self._places}

    def wait_written(self) -> None:
        """Wait until every partition has acknowledged new records."""
        marks = [producer.mark() for producer in self._producers]
        wait_until(lambda: all(mark() for mark in marks), "writes")

    def wait_whole(self) -> None:
        problems = Scene(self._cluster, {}).problems
        wait_until(lambda: not problems(), lambda: f"all in sync: {problems()}", pause_seconds=0.15)

    def assign(self, replicas: Sequence[int]) -> None:
        """Give all partitions these replicas, and elect the first one."""
        self._admin.alter_reassignments(dict.fromkeys(self._places, replicas))
        moves = self._admin.list_reassignments
        wait_until(lambda: not moves(), lambda: f"the move: {moves()}", pause_seconds=0.15)
        self.wait_whole()
        self._admin.elect_leaders(self._places)

    def note_fault_begins(self) -> None:
        for topic in self._topics.values():
            for ack in topic.acks:
                place = (topic.name, ack.partition)
                self._safe[place] = max(ack.offset + 1, self._safe.get(place, 0))
        for place, log in self.victims_logs().items():
            epochs = intact_records(log)
            self._failovers |= {(place, n) for n in epochs if epochs[n] != epochs.get(n - 1, 0)}

    def count_destroyed(self) -> None:
        """Call this after the damage, while the victim is down."""
        for mode, topic in self._topics.items():
            self._result.destroyed[mode] = sum(
                len(set(range(self._safe[place])) - intact_records(log).keys())
                for place, log in self.victims_logs().items()
                if place[0] == topic.name
            )

    def finish(self) -> None:
        """Stop the producers, and let the reader read all that they wrote."""
        while len(self._clients) > 1:
            try:
                self._clients.pop().finish()
            except (KafkaException, SystemError) as error:  # how librdkafka reports a fatal error
                self._result.problems.append(f"a producer ended: {error.__cause__ or error}")
        if behind := wait_read(list(self._topics.values()), ["reader"], WAIT_SECONDS_MAX):
            self._result.problems.append(behind)
        self._clients.pop().finish()

    def judge(self) -> None:
        """Fill in the result, and delete the topics if it has no problems."""
        result = self._result
        for node in self._nodes[1:]:
            for name, index, offset in _TRUNCATION.findall(self._cluster.log(node)):
                place, end = (name, int(index)), int(offset)
                if end < self._safe.get(place, 0) and (place, end) not in self._failovers:
                    result.truncated += 1
                    result.problems.append(f"node {node} truncated {name}-{index} to {offset}")
        for mode, topic in self._topics.items():
            final = asyncio.run(read_to_the_end(self._cluster.bootstrap, topic.name))
            counts: Counter[Kind] = Counter()
            for violation in check_topic(topic, final):
                counts[violation.kind] += 1
                if counts[violation.kind] <= SHOWN_MAX:
                    result.problems.append(str(violation))
            result.acknowledged[mode] = len(topic.acks)
            result.lost[mode] = counts[Kind.LOST]
        directories = [folder / "log" for folder in self._cluster.folders.values()]
        partitions = {topic.name: PARTITIONS for topic in self._topics.values()}
        wait_until(
            lambda: not compare(directories, partitions),
            lambda: f"equal replicas: {[*map(str, compare(directories, partitions))]}",
            pause_seconds=0.15,
        )
        if not result.problems:
            self._admin.delete_topics(list(partitions))

    def close(self) -> None:
        while self._clients:
            self._clients.pop().finish()
        self._admin.close()
