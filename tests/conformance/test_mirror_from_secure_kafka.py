"""A link follows an Apache Kafka with TLS, SCRAM and rights, as a user that can only read."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka as ck
import pytest

from ottla.client import Admin, Security
from ottla.client.errors import UnsupportedApiError
from ottla.core.security.acls import (
    CLUSTER_NAME,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.mirror.observer import Observer, assert_same_records, wait_copied
from tests.support.mirror.pair import Side
from tests.support.security.certificates import Authority
from tests.support.waiting import wait_until

LINK = "old"
PASSWORDS = {name: f"password-of-{name}" for name in ("root", "mirror", "shop")}
TOPIC, GROUP, CLUSTER = ResourceType.TOPIC, ResourceType.GROUP, ResourceType.CLUSTER


def right(user, operation, resource, name="*", permission=AclPermission.ALLOW) -> Acl:
    return Acl(resource, PatternType.LITERAL, name, f"User:{user}", "*", operation, permission)


OF_THE_LINK = [
    right("mirror", Operation.READ, TOPIC),
    right("mirror", Operation.DESCRIBE_CONFIGS, TOPIC),
    right("mirror", Operation.DESCRIBE, GROUP),
    right("mirror", Operation.DESCRIBE, CLUSTER, CLUSTER_NAME),
]
OF_THE_SHOP = [
    right("shop", Operation.WRITE, TOPIC, "orders"),
    right("shop", Operation.READ, TOPIC, "orders"),
    right("shop", Operation.READ, GROUP, "shop"),
]
NO_WRITES = right("*", Operation.WRITE, TOPIC, permission=AclPermission.DENY)


def login_module(user: str, password: str) -> str:
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    return f'{module} required username="{user}" password="{password}";'


@pytest.fixture
def kafka(tmp_path: Path) -> Iterator[ApacheKafka]:
    signed, key_store = Authority(tmp_path).sign("node", "IP:127.0.0.1"), tmp_path / "node.both"
    key_store.write_bytes(signed.key.read_bytes() + signed.certificate.read_bytes())
    own_login = login_module("root", PASSWORDS["root"])
    settings = {
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "security.inter.broker.protocol": "SASL_SSL",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": own_login,
        "connections.max.reauth.ms": "10000",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(key_store),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(signed.authority),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:root",
    }
    with ApacheKafka(
        tmp_path / "kafka", listener="SASL_SSL", settings=settings, users=[*PASSWORDS.items()]
    ) as running:
        yield running


def test_a_user_keeps_its_records_offsets_and_rights(kafka: ApacheKafka, tmp_path: Path) -> None:
    authority, properties = tmp_path / "authority.pem", tmp_path / "client.properties"
    root = Security("root", PASSWORDS["root"], tls=ssl.create_default_context(cafile=authority))

    def observer(user: str, *, at_source: bool) -> Observer:
        place = {"bootstrap.servers": kafka.bootstrap, "ssl.ca.location": str(authority)}
        login = {"sasl.username": user, "sasl.password": PASSWORDS[user]}
        return Observer(ottla.client_config | login | (place if at_source else {}))

    def create(password: str):
        properties.write_text(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
            f"sasl.jaas.config={login_module('mirror', password)}\n"
            f"ssl.truststore.type=PEM\nssl.truststore.location={authority}\n"
        )
        source = ("--from", kafka.bootstrap, "--from-config", str(properties))
        return ottla.ottla("mirror", "create", LINK, *source)

    with (
        Side(1, secure=True) as ottla,
        ottla.admin() as target,
        Admin(kafka.bootstrap, security=root, timeout_seconds=90) as source,
    ):
        old_shop, new_shop = observer("shop", at_source=True), observer("shop", at_source=False)
        both = observer("root", at_source=True), ottla.observer
        for topic in ("orders", "salaries"):
            source.create_topic(topic)
        source.create_acls([*OF_THE_LINK, *OF_THE_SHOP])
        wait_until(lambda: {*OF_THE_SHOP} <= {*source.describe_acls()})
        old_shop.write("orders", "abc")
        with pytest.raises(UnsupportedApiError):  # `ottla apply` asks every cluster
            source.list_mirrors()

        refused = create("a-wrong-password")
        assert (refused.code, "'mirror'" in refused.error) == (1, True), refused
        created = create(PASSWORDS["mirror"])
        assert created.code == 0, created
        wait_copied(*both, "orders", "salaries")
        wait_until(lambda: {*OF_THE_SHOP} <= {*target.describe_acls()})
        target.set_password("shop", PASSWORDS["shop"])
        with pytest.raises(ck.KafkaException, match="POLICY_VIOLATION"):
            new_shop.write("orders", ["too early"])
        properties.unlink()
        ottla.restart(1)
        old_shop.write("orders", "de")
        source.set_offsets("shop", {("orders", 0): 4})
        shown = [refused, created, ottla.well("mirror", "status", LINK, "--wait")]
        shown += [ottla.well("mirror", "verify", LINK), ottla.well("mirror", "list", "--json")]

        source.create_acls([NO_WRITES])
        wait_until(lambda: NO_WRITES in source.describe_acls())
        with pytest.raises(ck.KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
            old_shop.write("orders", ["too late"])
        shown += [ottla.well("mirror", "promote", LINK, "--yes"), ottla.well("export")]

        assert_same_records(*both, "orders")
        assert new_shop.committed("shop") == {("orders", 0): 4}
        assert new_shop.write("orders", "f") == [5]
        assert new_shop.partitions("salaries") == []
        for password in (PASSWORDS["mirror"], "a-wrong-password"):
            assert password not in f"{shown}{ottla.log(1)}"
