"""The Python client authenticates at Apache Kafka as at Ottla."""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.client import Admin, AuthenticationError, Consumer, Producer, Security
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.core.security.authorization import AccessRules
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.waiting import attempts, wait_until

SESSION_MS = 3_000
LISTENER = "listener.name.sasl_plaintext"
MODULES = "org.apache.kafka.common.security"
SETTINGS = {
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
    "security.inter.broker.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER",
    f"{LISTENER}.plain.sasl.jaas.config": f"{MODULES}.plain.PlainLoginModule required "
    'username="broker" password="inner" user_broker="inner" user_alice="secret";',
    f"{LISTENER}.scram-sha-512.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
    f"{LISTENER}.oauthbearer.sasl.jaas.config": f"{MODULES}.oauthbearer.OAuthBearerLoginModule "
    'required unsecuredLoginStringClaim_sub="broker";',
    "connections.max.reauth.ms": str(SESSION_MS),
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:broker;User:alice",
}


@pytest.fixture(scope="module")
def kafka(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApacheKafka]:
    folder = tmp_path_factory.mktemp("kafka") / "kafka"
    with ApacheKafka(
        folder, listener="SASL_PLAINTEXT", settings=SETTINGS, users=[("alice", "scrammed")]
    ) as running:
        yield running


def unsecured_token() -> str:
    """A token without a signature (RFC 7515, appendix A.5), which Kafka accepts in tests."""

    def encoded(part: dict[str, object]) -> str:
        return base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=")

    now = time.time()
    claims: dict[str, object] = {"sub": "alice", "iat": now - 1, "exp": now + 60}
    return f"{encoded({'alg': 'none'})}.{encoded(claims)}."


@pytest.mark.parametrize(
    "security",
    [
        Security(user="alice", password="secret", mechanism="PLAIN"),
        Security(user="alice", password="scrammed"),
        Security(token=unsecured_token),
    ],
    ids=lambda one: one.mechanism,
)
def test_records_are_sent_and_read_for_longer_than_a_session(
    kafka: ApacheKafka, security: Security
) -> None:
    topic = str(security.mechanism)
    retries: list[str] = []
    with Admin(kafka.bootstrap, security=security) as admin:
        admin.create_topic(topic)
    with (
        Producer(kafka.bootstrap, security=security, on_retry=retries.append) as producer,
        Consumer(kafka.bootstrap, security=security, on_retry=retries.append) as consumer,
    ):
        consumer.assign_topic(topic, "earliest")
        producer.send(topic, b"0")
        producer.flush()
        retries.clear()  # topic and producer id were new
        read: list[bytes | None] = []
        sent = 1
        deadline = time.monotonic() + 2.5 * SESSION_MS / 1000
        while time.monotonic() < deadline:
            producer.send(topic, b"%d" % sent)
            producer.flush()
            sent += 1
            read += [record.value for record in consumer.poll(0.2)]
        for _ in attempts("all records", pause_seconds=0):
            read += [record.value for record in consumer.poll(0.2)]
            if len(read) >= sent:
                break
    assert read == [b"%d" % number for number in range(sent)]
    assert retries == []


@pytest.mark.parametrize(
    ("security", "reason"),
    [
        (None, "expects a user or a token; it accepts .*SCRAM-SHA-512"),
        (Security(user="alice", password="wrong"), "refused the user 'alice': .*SCRAM-SHA-512"),
        (Security(user="x", password="wrong", mechanism="PLAIN"), "refused the user 'x'"),
        (Security(user="alice", password="x", mechanism="SCRAM-SHA-256"), "does not accept SCRAM-"),
        (Security(token="a.b.c"), "refused the token"),
    ],
)
def test_a_refusal_is_explained(kafka: ApacheKafka, security: Security | None, reason: str) -> None:
    with (
        Admin(kafka.bootstrap, security=security) as admin,
        pytest.raises(AuthenticationError, match=reason),
    ):
        admin.list_topics()


def test_a_port_without_users_is_named(tmp_path: Path) -> None:
    security = Security(user="alice", password="scrammed")
    with (
        ApacheKafka(tmp_path / "kafka") as kafka,
        Admin(kafka.bootstrap, security=security) as admin,
        pytest.raises(AuthenticationError, match="does not authenticate users on this port"),
    ):
        admin.list_topics()


def test_users_and_their_rights_are_managed_as_in_ottla(kafka: ApacheKafka) -> None:
    bob = Security(user="bob", password="first")
    with Admin(kafka.bootstrap, security=Security(user="alice", password="scrammed")) as admin:
        admin.create_topic("orders-1")
        admin.set_password("bob", "first")
        # Kafka responds before its broker has applied a change.
        wait_until(lambda: [user.name for user in admin.describe_users()] == ["alice", "bob"])
        with Admin(kafka.bootstrap, security=bob) as other:
            assert other.list_topics() == []
            for prefix in ("orders-", "nothing-"):
                entry = Acl(
                    ResourceType.TOPIC,
                    PatternType.PREFIXED,
                    prefix,
                    "User:bob",
                    "*",
                    Operation.READ,
                    AclPermission.ALLOW,
                )
                admin.create_acls([entry, entry])
            wait_until(lambda: len(admin.describe_acls(AclFilter(principal="User:bob"))) == 2)
            wait_until(lambda: [topic.name for topic in other.list_topics()] == ["orders-1"])
            wanted = AclFilter(ResourceType.TOPIC, PatternType.MATCH, "orders-1")
            decision = AccessRules(admin.describe_acls(wanted)).decide(
                "User:bob", "127.0.0.1", Operation.DESCRIBE, ResourceType.TOPIC, "orders-1"
            )
            assert str(decision).startswith("allowed: ALLOW READ on TOPIC PREFIXED 'orders-'")
            assert [acl.name for acl in admin.delete_acls([wanted])] == ["orders-"]
            wait_until(lambda: other.list_topics() == [], other.list_topics)
        admin.delete_user("bob")
        wait_until(lambda: [user.name for user in admin.describe_users()] == ["alice"])
        with (
            Admin(kafka.bootstrap, security=bob) as other,
            pytest.raises(AuthenticationError, match="refused the user 'bob'"),
        ):
            other.list_topics()
