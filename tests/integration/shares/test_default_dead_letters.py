"""What happens to the failed records of a share group that has no settings."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ottla.client import Admin, Consumer, Producer, ShareConsumer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import SECONDS_MAX, wait_until

TOPIC_SETTING = "errors.deadletterqueue.topic.name"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, settings={"auto.create.topics.enable": False}) as cluster:
        yield cluster


def fail_a_job(cluster: Cluster, group: str) -> str:
    """Release a new record five times, and return the group's topic once it is finished."""
    options = {"bootstrap": cluster.bootstrap, "security": cluster.security}
    topic = cluster.fresh_topic(partitions=1)
    with Admin(**options) as admin, Producer(**options) as producer:
        producer.send(topic, b"job", key=b"key")
        producer.flush()
        admin.set_share_offsets(group, {(topic, 0): 0})
        with ShareConsumer(group=group, **options) as worker:
            worker.subscribe([topic])
            for record in worker.records(max_records=5, idle_seconds=SECONDS_MAX):
                worker.release(record)

        def name() -> str:
            entries = admin.describe_configs(ConfigResource(ResourceKind.GROUP, group))
            return next(entry.value for entry in entries if entry.name == TOPIC_SETTING)

        wait_until(lambda: name() in [one.name for one in admin.list_topics()])
        return name()


def first_letter(cluster: Cluster, topic: str) -> tuple[bytes | None, bytes | None, bytes]:
    """Return the key, the value and the group of a topic's first letter."""
    with Consumer(cluster.bootstrap, security=cluster.security) as consumer:
        consumer.assign({(topic, 0): 0})
        letter = next(consumer.records(idle_seconds=SECONDS_MAX))
    return letter.key, letter.value, dict(letter.headers)["__dlq.errors.group"]


def test_each_group_gets_its_own_topic_whose_letters_do_not_expire(cluster: Cluster) -> None:
    topics = {group: fail_a_job(cluster, group) for group in ("a.b", "a_b", "a b/ü" * 60)}
    assert topics["a.b"] == "dlq.a.b"
    for _ in range(2):
        for group, topic in topics.items():
            assert first_letter(cluster, topic) == (b"key", b"job", group.encode())
        cluster.advance(days=30)


def test_with_an_authorizer_a_letter_has_a_copy_unless_a_reader_would_gain_by_it() -> None:
    with Cluster(1, secure=True) as cluster:
        assert first_letter(cluster, fail_a_job(cluster, "closed")) == (b"key", b"job", b"closed")
        letters = (ResourceType.TOPIC, PatternType.PREFIXED, "dlq.")
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.create_acls([Acl(*letters, "User:ann", "*", Operation.READ, AclPermission.ALLOW)])
        assert first_letter(cluster, fail_a_job(cluster, "open")) == (None, None, b"open")


def test_a_record_without_a_letter_stays_unfinished_and_is_reported(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "kept")
    queue.ottla("topic create dlq.kept")
    queue.produce(1)
    with queue.worker() as worker:
        worker.reject(*worker.poll(SECONDS_MAX))
    wait_until(lambda: "'dlq.kept' does not accept them" in cluster.log(cluster.node_ids[0]))
    assert "cannot write their dead letters" in queue.ottla("doctor", code=1).text
    assert queue.column("lag") == [1]
    queue.ottla("config set --topic dlq.kept errors.deadletterqueue.group.enable=true")
    wait_until(lambda: queue.column("lag") == [0])
    assert first_letter(cluster, "dlq.kept") == (None, b"0", b"kept")


def test_an_empty_topic_name_opts_out(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "dropped")
    queue.ottla(f"config set --group dropped {TOPIC_SETTING}=")
    queue.produce(1)
    with queue.worker() as worker:
        worker.reject(*worker.poll(SECONDS_MAX))
    wait_until(lambda: queue.column("lag") == [0])
    assert "dlq.dropped" not in queue.ottla("topic list").text


def test_a_topic_that_a_client_has_created_by_asking_for_it_receives_letters() -> None:
    with Cluster(1) as cluster, Producer(cluster.bootstrap) as producer:
        producer.send("dlq.early", b"by hand")
        producer.flush()
        fail_a_job(cluster, "early")
        with Consumer(cluster.bootstrap) as consumer:
            consumer.assign({("dlq.early", 0): 1})
            assert next(consumer.records(idle_seconds=SECONDS_MAX)).value == b"job"
