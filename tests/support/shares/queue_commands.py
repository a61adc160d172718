"""What a user does with share and streams groups by `ottla` and its client, on a real cluster."""

from __future__ import annotations

import json
from typing import Any
from unittest.mock import ANY

from ottla.client import Admin, Producer, ShareConsumer, TransactionalProducer
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.options import ClientOptions
from ottla.client.shares.share_records import ShareRecord
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.streams_group_heartbeat_request import (
    StreamsGroupHeartbeatRequest,
    Subtopology,
    Topology,
)
from ottla.protocol.messages.streams_group_heartbeat_response import StreamsGroupHeartbeatResponse
from tests.support.client.command_line import Outcome, ottla
from tests.support.waiting import wait_until

SECONDS_MAX = 60.0


class Queue:
    """A topic, and a share group with the same name that starts at the topic's first record."""

    def __init__(self, bootstrap: str, name: str, partitions: int = 1, replicas: int = -1) -> None:
        self.bootstrap = bootstrap
        self.name = name
        with Admin(bootstrap) as admin:
            admin.create_topic(name, partitions, replicas)
            wait_until(lambda: name in [topic.name for topic in admin.list_topics()])
        self.ottla(f"group reset-offsets {name} --share --topic {name} --to-earliest --execute")

    def ottla(self, line: str, code: int = 0) -> Outcome:
        return ottla(self.bootstrap, line, code)

    def produce(self, count: int, partition: int = 0) -> None:
        with Producer(self.bootstrap) as producer:
            for number in range(count):
                producer.send(self.name, b"%d" % number, partition=partition)

    def consume(self, count: int) -> list[dict[str, Any]]:
        line = f"consume {self.name} --share {self.name} -n {count} --timeout {SECONDS_MAX} --json"
        return [json.loads(one) for one in self.ottla(line).lines]

    def worker(self) -> ShareConsumer:
        consumer = ShareConsumer(self.bootstrap, group=self.name)
        consumer.subscribe([self.name])
        return consumer

    def column(self, name: str) -> list[Any]:
        shown = self.ottla(f"group describe {self.name} --json").json
        return [row[name] for row in shown["offsets"]]


def _deliveries(records: list[ShareRecord]) -> list[tuple[int, int]]:
    return [(record.offset, record.delivery_count) for record in records]


def check_a_count_limit(bootstrap: str) -> None:
    queue = Queue(bootstrap, "limited", partitions=3)
    for partition in range(3):
        queue.produce(5, partition)
    first = queue.consume(7)
    assert len(first) == 7
    wait_until(lambda: sum(queue.column("lag")) == 8, lambda: queue.column("lag"))
    both = first + queue.consume(8)
    assert sorted((one["partition"], one["offset"], one["delivery_count"]) for one in both) == [
        (partition, offset, 1) for partition in range(3) for offset in range(5)
    ]


def check_acknowledgements(bootstrap: str, *, reports_in_flight: bool) -> None:
    queue = Queue(bootstrap, "decided")
    queue.produce(6)
    with queue.worker() as worker:
        good, bad, failed = worker.poll(SECONDS_MAX, 3)
        worker.reject(bad)
        worker.accept(good)
        assert worker.renew()
        worker.release(failed)
        assert worker.commit() == []
        assert _deliveries(worker.poll(SECONDS_MAX, 3)) == [(2, 2), (3, 1), (4, 1)]
        # The rejected record is finished once its dead letter is written.
        wait_until(lambda: queue.column("start_offset") == [2])
        assert queue.column("member_count") == [1]
        assert queue.column("lag") == [4]
        last_line = queue.ottla("group describe decided").lines[-1].split()
        assert last_line[6:-2] == (["3", "1x:2", "2x:1"] if reports_in_flight else ["-", "-"])
        reset = "group reset-offsets decided --all-topics --to-latest --execute"
        assert "stop its consumers" in queue.ottla(reset, code=2).errors
        for command in ("delete decided", "delete-offsets decided decided"):
            assert "NON_EMPTY_GROUP" in queue.ottla(f"group {command} --execute", code=1).errors
    assert sorted(one["offset"] for one in queue.consume(4)) == [2, 3, 4, 5]


def check_reset_and_deletion(bootstrap: str) -> None:
    queue = Queue(bootstrap, "managed")
    with TransactionalProducer(bootstrap, transactional_id="managed") as producer:
        producer.init_transactions()
        for value in (b"a", b"b", b"c"):
            producer.begin()
            producer.send("managed", value)
            producer.commit()
    assert [one["offset"] for one in queue.consume(3)] == [0, 2, 4]  # markers are in between
    queue.ottla("group reset-offsets managed --all-topics --to-offset 2 --execute")
    assert queue.column("start_offset") == [2]
    assert [(one["value"], one["delivery_count"]) for one in queue.consume(1)] == [("b", 1)]

    def listed(kind: str) -> bool:
        return "managed" in queue.ottla(f"group list --type {kind}").text

    assert (listed("share"), listed("classic")) == (True, False)
    assert "whole topics" in queue.ottla("group delete-offsets managed managed:0", code=2).errors
    assert queue.ottla("group delete managed --json").json[0]["offsets"] == 1
    queue.ottla("group delete-offsets managed managed --execute")
    assert queue.column("topic") == []
    queue.ottla("group delete managed --execute")
    assert not listed("share")
    queue.ottla("group reset-offsets managed --topic managed --to-earliest --execute")
    assert listed("classic")
    assert "another type" in queue.ottla("consume managed --share managed", code=1).errors


def check_a_streams_group(bootstrap: str) -> None:
    wide, _ = Queue(bootstrap, "clicks", partitions=2), Queue(bootstrap, "views")
    wide.produce(4)
    request = StreamsGroupHeartbeatRequest(
        group_id="counter",
        member_id="m",
        rebalance_timeout_ms=60_000,
        topology=Topology(0, [Subtopology("0", source_topics=["clicks", "views"])]),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
        process_id="p",
    )
    with Cluster(bootstrap, ClientOptions()) as cluster:
        link = GroupCoordinatorLink(cluster, "counter")

        def beat() -> None:
            key = ApiKey.STREAMS_GROUP_HEARTBEAT
            response = link.ask(key, request, StreamsGroupHeartbeatResponse)
            link.check(response.error_code, message=response.error_message)

        def tasks() -> Any:
            cluster.retry("joining", beat)
            return ottla(bootstrap, "group describe counter --json").json["members"][0]["tasks"]

        wait_until(
            lambda: tasks() == {"active": ["0_0", "0_1"], "standby": [], "warmup": []}, tasks
        )
        shown = ottla(bootstrap, "group describe counter")
        assert "0_0 0_1" in shown.text
        assert [line.split() for line in shown.lines[-3:]] == [
            ["clicks", "0", "-", "4", "4", "m", ANY, ANY, "no", "commit"],
            ["clicks", "1", "-", "0", "0", "m"],
            ["views", "0", "-", "0", "0", "m"],
        ]
        request = StreamsGroupHeartbeatRequest("counter", "m", member_epoch=-1)
        cluster.retry("leaving", beat)
        link.forget()
    reset = "group reset-offsets counter --topic clicks --to-offset 1 --execute"
    assert "not a share group" in ottla(bootstrap, f"{reset} --share", code=2).errors
    ottla(bootstrap, reset)
    title = ottla(bootstrap, "group describe counter").lines[0]
    assert title.startswith("Streams group counter is Empty")
    assert title.endswith("total lag 3.")
    assert "counter" in ottla(bootstrap, "group list --type streams").text
    ottla(bootstrap, "group delete-offsets counter clicks:1 --execute")
    assert ottla(bootstrap, "group delete counter --execute --json").json[0]["offsets"] == 1
    assert "counter" not in ottla(bootstrap, "group list").text
