"""From nothing to the first acknowledged record, and what the nodes hold then."""

from __future__ import annotations

import time

import confluent_kafka
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from tests.benchmark.compare.session import QUIET, Session, acknowledged_everywhere
from tests.benchmark.compare.system import NODES, PARTITIONS, System
from tests.support.waiting import attempts

_SETTLE_SECONDS = 8.0  # until the work of the start is over
_SECONDS_MAX = 240.0


def wait_first_acknowledged(system: System, topic: str) -> None:
    """A topic with three replicas is made as soon as that can be, and each partition written."""
    create_first_topic(system.bootstrap, topic)
    acknowledged_everywhere(system.bootstrap, topic, PARTITIONS)


def create_first_topic(bootstrap: str, topic: str) -> None:
    """Poll the metadata until it lists all brokers, and only then create the topic.

    A broker that has just started can list no broker and no controller. CreateTopics of librdkafka
    then waits for its whole time-out, without asking again.
    """
    eager = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 50}
    admin = AdminClient({"bootstrap.servers": bootstrap, **eager, **QUIET})
    for _ in attempts("a topic with three replicas", seconds_max=_SECONDS_MAX, pause_seconds=0.02):
        try:
            cluster = admin.list_topics(timeout=1)
            if len(cluster.brokers) >= len(NODES) and cluster.controller_id in cluster.brokers:
                admin.create_topics([NewTopic(topic, PARTITIONS, 3)])[topic].result()
                return
        except confluent_kafka.KafkaException as error:
            if error.args[0].code() == confluent_kafka.KafkaError.TOPIC_ALREADY_EXISTS:
                return


def run(session: Session) -> None:
    """The session's system has not been started, and is ended."""
    system = session.system
    try:
        began = time.monotonic()
        system.spawn_all()
        wait_first_acknowledged(system, "first")
        session.note("start to the first acknowledged record", time.monotonic() - began, "s")
        time.sleep(_SETTLE_SECONDS)
        session.note("memory of an idle node", max(system.resident_mib()), "MiB")
    finally:
        system.close()
