"""A stopped Apache Kafka is restored as Ottla: `ottla restore --from-kafka`."""

from __future__ import annotations

from pathlib import Path

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from ottla.client import Admin
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.model import OffsetSpec
from ottla.client.quotas import QuotaEntity
from ottla.testing import Cluster
from tests.support.cluster.shell import User
from tests.support.kafka.apache_kafka import ApacheKafka, run_tool
from tests.support.kafka.kafka_traffic import (
    WAIT_SECONDS_MAX,
    consume,
    make_topic,
    produce_all_codecs,
    produce_transactions,
    producer,
)
from tests.support.waiting import wait_until

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
SETTINGS = {
    "offsets.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "metadata.log.max.record.bytes.between.snapshots": "2000",
    **AUTHORIZER,
}
SEGMENTS = {"internal.segment.bytes": "5000", "retention.ms": "-1"}
COMPACTED = {**SEGMENTS, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
TOPICS = {"codecs": SEGMENTS, "transactions": SEGMENTS, "prices": COMPACTED, "empty": {}}
GROUPS = ("classic", "consumer", "exactly-once")
START_OFFSET = 27


def admin_of(bootstrap: str) -> AdminClient:
    return AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})


def commit_as_a_member(bootstrap: str, protocol: str, count: int) -> None:
    settings = {"group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    member = Consumer({"bootstrap.servers": bootstrap, "enable.auto.commit": False, **settings})
    member.subscribe(["codecs"])
    member.commit(member.consume(count, WAIT_SECONDS_MAX)[-1], asynchronous=False)
    member.close()


def leave_a_transaction_open(bootstrap: str) -> None:
    """The first transaction commits offset 40. The second never ends."""
    client = producer(bootstrap, transactional_id="open", transaction_timeout_ms=900_000)
    member = Consumer({"bootstrap.servers": bootstrap, "group.id": "exactly-once"})
    client.init_transactions(WAIT_SECONDS_MAX)
    for offset in (40, 50):
        client.begin_transaction()
        client.produce("transactions", f"up to {offset}")
        assert client.flush(WAIT_SECONDS_MAX) == 0
        client.send_offsets_to_transaction(
            [TopicPartition("codecs", 0, offset)],
            member.consumer_group_metadata(),
            WAIT_SECONDS_MAX,
        )
        if offset == 40:
            client.commit_transaction(WAIT_SECONDS_MAX)
    member.close()


def fill(bootstrap: str) -> None:
    admin = admin_of(bootstrap)
    for name, settings in {**TOPICS, "deleted": {}}.items():
        make_topic(bootstrap, name, settings)
    admin.delete_topics(["deleted"])["deleted"].result(WAIT_SECONDS_MAX)
    produce_all_codecs(bootstrap, "codecs", 40)
    for deletion in admin.delete_records([TopicPartition("codecs", 0, START_OFFSET)]).values():
        deletion.result(WAIT_SECONDS_MAX)
    produce_transactions(bootstrap, "transactions")
    client = producer(bootstrap)
    for number in range(1000):
        client.produce("prices", f"price {number}", f"article {number % 17}")
    assert client.flush(WAIT_SECONDS_MAX) == 0
    commit_as_a_member(bootstrap, "classic", 100)
    commit_as_a_member(bootstrap, "consumer", 200)
    leave_a_transaction_open(bootstrap)
    right = AclBinding(
        *(ResourceType.TOPIC, "cod", ResourcePatternType.PREFIXED),
        *("User:ada", "*", AclOperation.READ, AclPermissionType.ALLOW),
    )
    admin.create_acls([right])[right].result(WAIT_SECONDS_MAX)
    quota = ("--alter", "--user", "ada", "--add-config", "producer_byte_rate=1000000")
    run_tool("org.apache.kafka.tools.ConfigCommand", bootstrap, *quota)
    wait_until(lambda: len(consume(bootstrap, "prices")) <= 400, "Kafka's compaction")
    # From now on, Kafka's records must stay as they are.
    with Admin(bootstrap) as own:
        lag = ConfigChange("min.compaction.lag.ms", ConfigOperation.SET, "3600000")
        own.alter_configs(ConfigResource(ResourceKind.TOPIC, "prices"), [lag])


def observe(bootstrap: str) -> dict[str, object]:
    admin = admin_of(bootstrap)
    seen: dict[str, object] = {}
    for topic in TOPICS:
        start = START_OFFSET if topic == "codecs" else 0
        seen[f"all of {topic}"] = consume(bootstrap, topic, start=start)
        seen[f"committed of {topic}"] = consume(bootstrap, topic, start=start, committed=True)
    for group in GROUPS:
        found = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])
        partitions = found[group].result(WAIT_SECONDS_MAX).topic_partitions
        seen[group] = [(one.topic, one.partition, one.offset) for one in partitions]
    with Admin(bootstrap) as own:
        seen["topics"] = {topic.name: topic.topic_id for topic in own.list_topics()}
        seen["start"] = own.list_offsets({("codecs", 0): OffsetSpec.EARLIEST})["codecs", 0].offset
        settings = own.describe_configs(ConfigResource(ResourceKind.TOPIC, "prices"))
        wanted = COMPACTED.keys() - {"internal.segment.bytes"}
        seen["settings"] = {one.name: one.value for one in settings if one.name in wanted}
        seen["rights"] = own.describe_acls()
        seen["quotas"] = own.describe_quotas(QuotaEntity({}))
        seen["users"] = own.describe_users()
    return seen


def files(folder: Path) -> dict[Path, tuple[int, int]]:
    return {one: (one.stat().st_size, one.stat().st_mtime_ns) for one in folder.rglob("*")}


def test_every_record_and_committed_offset_is_equal(tmp_path: Path) -> None:
    user = User(tmp_path)
    with ApacheKafka(tmp_path / "kafka", settings=SETTINGS, users=[("ada", "secret")]) as kafka:
        fill(kafka.bootstrap)
        expected = observe(kafka.bootstrap)
        refused = user.ottla("restore", "--archive", "unused", "--from-kafka", str(kafka.data))
        assert (refused.code, "is in use" in refused.error) == (1, True)
        kafka.stop()
    assert [expected[group] for group in GROUPS] == [[("codecs", 0, at)] for at in (127, 227, 40)]
    before = files(kafka.data)
    with Cluster(archive=tmp_path / "archive", settings=AUTHORIZER) as cluster:
        bootstrap = cluster.bootstrap
        shown = user.well("restore", "--bootstrap", bootstrap, "--from-kafka", str(kafka.data))
        assert "Open transactions, which are aborted: transactions-0." in shown.output
        assert observe(bootstrap) == expected
        # The open transaction hides nothing, and the new producer's id is none of Kafka's.
        client = producer(bootstrap, enable_idempotence=True)
        client.produce("transactions", "in Ottla")
        assert client.flush(WAIT_SECONDS_MAX) == 0
        last = [one.value for one in consume(bootstrap, "transactions", committed=True)[-2:]]
        assert last == [b"up to 40", b"in Ottla"]
    assert files(kafka.data) == before
