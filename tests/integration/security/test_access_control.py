"""Real clients of a cluster with an authorizer: users with few rights, and administrators."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import confluent_kafka
import kafka.admin
import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka import admin as confluent
from confluent_kafka.admin import AclOperation, AclPermissionType, ResourcePatternType
from confluent_kafka.admin import ResourceType as Resource

from ottla.client import Admin
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from tests.support.controller.control_plane import control_plane
from tests.support.security.secured_cluster import SecuredCluster, secured_cluster
from tests.support.waiting import SECONDS_MAX

ANY = {
    "restype": Resource.ANY,
    "name": None,
    "resource_pattern_type": ResourcePatternType.ANY,
    "principal": None,
    "host": None,
    "operation": AclOperation.ANY,
    "permission_type": AclPermissionType.ANY,
}


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredCluster]:
    with secured_cluster(tmp_path_factory.mktemp("secured")) as found:
        admin = confluent.AdminClient({"bootstrap.servers": found.open_address})
        topics = [confluent.NewTopic(name, 1, 1) for name in ("orders", "bills")]
        for created in admin.create_topics(topics).values():
            created.result(SECONDS_MAX)
        allow(admin, Resource.TOPIC, "orders", "alice", AclOperation.WRITE)
        allow(admin, Resource.TOPIC, "orders", "alice", AclOperation.READ)
        allow(admin, Resource.GROUP, "alice-", "alice", AclOperation.READ)
        allow(admin, Resource.TOPIC, "*", "bob", AclOperation.READ)
        yield found


def binding(kind: Resource, name: str, user: str, operation: AclOperation) -> Any:
    pattern = ResourcePatternType.PREFIXED if name.endswith("-") else ResourcePatternType.LITERAL
    return confluent.AclBinding(
        kind, name, pattern, f"User:{user}", "127.0.0.0/8", operation, AclPermissionType.ALLOW
    )


def allow(admin: Any, *of: Any) -> None:
    for created in admin.create_acls([binding(*of)]).values():
        created.result(SECONDS_MAX)


def produce(secured: SecuredCluster, user: str, topic: str) -> int | None:
    """The error of the record, which Kafka reports by its topic; None: it is written."""
    errors: list[Any] = []
    producer = confluent_kafka.Producer(secured.client(user))
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(SECONDS_MAX) == 0
    return None if errors[0] is None else errors[0].code()


def consume(secured: SecuredCluster, user: str, group: str, topic: str) -> bytes | int:
    """The first record, or the error that the client gets."""
    consumer = confluent_kafka.Consumer(
        secured.client(user) | {"group.id": group, "auto.offset.reset": "earliest"}
    )
    try:
        consumer.subscribe([topic])
        message = consumer.poll(SECONDS_MAX)
        assert message is not None
        return message.error().code() if message.error() else message.value()
    finally:
        consumer.close()


def test_a_user_writes_and_reads_what_entries_allow(secured: SecuredCluster) -> None:
    assert produce(secured, "alice", "orders") is None
    assert consume(secured, "alice", "alice-1", "orders") == b"x"


def test_a_refused_topic_and_a_refused_group_are_named(secured: SecuredCluster) -> None:
    assert produce(secured, "alice", "bills") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert produce(secured, "bob", "orders") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    refused = consume(secured, "alice", "alice-2", "bills")
    assert refused == KafkaError.TOPIC_AUTHORIZATION_FAILED
    refused = consume(secured, "bob", "alice-1", "orders")
    assert refused == KafkaError.GROUP_AUTHORIZATION_FAILED


def test_a_user_sees_only_its_topics(secured: SecuredCluster) -> None:
    topics = confluent.AdminClient(secured.client("alice")).list_topics(timeout=SECONDS_MAX).topics
    assert list(topics) == ["orders"]


def test_a_change_counts_for_open_connections_at_once(secured: SecuredCluster) -> None:
    admin = confluent.AdminClient({"bootstrap.servers": secured.open_address})
    carol = confluent.AdminClient(secured.client("carol"))
    of = (Resource.TOPIC, "bills", "carol", AclOperation.DESCRIBE)
    for _ in range(3):
        assert "bills" not in carol.list_topics(timeout=SECONDS_MAX).topics
        allow(admin, *of)
        assert "bills" in carol.list_topics(timeout=SECONDS_MAX).topics
        wanted = confluent.AclBindingFilter(**(ANY | {"principal": "User:carol"}))
        (deleted,) = admin.delete_acls([wanted]).values()
        assert deleted.result(SECONDS_MAX) == [binding(*of)]


def test_the_administrator_of_confluent_kafka(secured: SecuredCluster) -> None:
    admin = confluent.AdminClient({"bootstrap.servers": secured.open_address})
    everything = confluent.AclBindingFilter(**ANY)
    found = admin.describe_acls(everything).result(SECONDS_MAX)
    assert binding(Resource.GROUP, "alice-", "alice", AclOperation.READ) in found
    stranger = confluent.AdminClient(secured.client("bob"))
    with pytest.raises(KafkaException) as refused:
        allow(stranger, Resource.TOPIC, "bills", "bob", AclOperation.WRITE)
    assert refused.value.args[0].code() == KafkaError.CLUSTER_AUTHORIZATION_FAILED


def test_the_administrator_of_kafka_python(secured: SecuredCluster) -> None:
    admin = kafka.admin.KafkaAdminClient(bootstrap_servers=secured.open_address)
    try:
        pattern = kafka.admin.ResourcePattern(
            kafka.admin.ResourceType.TOPIC, "py-", kafka.admin.ACLResourcePatternType.PREFIXED
        )
        acl = kafka.admin.ACL(
            "User:dave",
            "*",
            kafka.admin.ACLOperation.WRITE,
            kafka.admin.ACLPermissionType.DENY,
            pattern,
        )
        assert admin.create_acls([acl]) == {"succeeded": [acl], "failed": []}
        wanted = kafka.admin.ACLFilter(
            "User:dave",
            None,
            kafka.admin.ACLOperation.ANY,
            kafka.admin.ACLPermissionType.ANY,
            kafka.admin.ResourcePatternFilter(
                kafka.admin.ResourceType.ANY, None, kafka.admin.ACLResourcePatternType.ANY
            ),
        )
        assert admin.describe_acls(wanted)[0] == [acl]
        ((_, deleted, error),) = admin.delete_acls([wanted])
        assert (deleted, error.errno) == ([acl], 0)
        assert admin.describe_acls(wanted)[0] == []
    finally:
        admin.close()


def test_a_change_is_done_when_every_broker_has_applied_it() -> None:
    acl = Acl(
        ResourceType.TOPIC,
        PatternType.LITERAL,
        "orders",
        "User:ann",
        "*",
        Operation.READ,
        AclPermission.ALLOW,
    )

    async def change() -> None:
        async with control_plane(lease_ms=600_000) as plane:
            first, *others = await plane.start_brokers(3)
            for _ in range(20):
                (result,) = await first.client.acls.create([acl], 60_000)
                assert result.code == ErrorCode.NONE
                assert all(acl in node.cache.state.acls for node in (first, *others))
                (result,) = await first.client.acls.delete([AclFilter()], 60_000)
                assert result.removed == (acl,)
                assert not any(node.cache.state.acls for node in (first, *others))

    asyncio.run(asyncio.wait_for(change(), SECONDS_MAX))


def test_entries_for_subjects_do_not_disturb_kafkas_clients(secured: SecuredCluster) -> None:
    place = (ResourceType.SUBJECT, PatternType.LITERAL, "orders-value")
    entry = Acl(*place, "User:sam", "*", Operation.READ, AclPermission.ALLOW)
    theirs = confluent.AdminClient({"bootstrap.servers": secured.open_address})
    of_sam = confluent.AclBindingFilter(**ANY | {"principal": "User:sam"})
    with Admin(secured.open_address) as ours:
        ours.create_acls([entry])
        assert theirs.describe_acls(of_sam).result(SECONDS_MAX) == []
        assert theirs.delete_acls([of_sam])[of_sam].result(SECONDS_MAX) == []
        assert entry in ours.describe_acls()
        assert ours.delete_acls([AclFilter(principal="User:sam")]) == [entry]
