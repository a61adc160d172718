"""Apache Kafka and Ottla require the rights in required_rights.py, and no others."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from ottla.client.admin import Admin
from ottla.client.connections.connection import Connection
from ottla.client.options import ClientOptions
from ottla.client.security import Security
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import Acl, AclFilter
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.protocol.messages.delete_groups_request import DeleteGroupsRequest
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from tests.support.broker.error_codes import error_codes
from tests.support.broker.willing_broker import GROUP, MEMBER, TOPIC
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.security.required_rights import (
    MISSING,
    NEW_TOPIC,
    SHARE_OPENING,
    STREAMS_JOIN,
    SUFFICIENT,
    Case,
    Need,
    Right,
    allowed,
    allowed_all_but,
)
from tests.support.security.secured_cluster import secured_cluster
from tests.support.shares.share_group_requests import share_beat
from tests.support.waiting import wait_until

CLIENT = "User:client"
REFUSALS = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
}
SETTINGS = {
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
    "security.inter.broker.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": (
        "org.apache.kafka.common.security.plain.PlainLoginModule required "
        'username="broker" password="inner" user_broker="inner" user_client="outer";'
    ),
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "delegation.token.secret.key": "secret",
    "group.share.assignment.interval.ms": "0",
    "super.users": "User:ANONYMOUS;User:broker",
}


class Server:
    """A broker with an authorizer, its administrator, and a client that needs rights.

    Both are an address and how to authenticate there.
    """

    def __init__(
        self, admin: tuple[str, Security | None], client: tuple[str, Security | None]
    ) -> None:
        address, security = admin
        self.admin = Admin(address, security=security)
        self._of_admin = _connect(*admin)
        self._client = client
        self._kind = ApiKey.CONSUMER_GROUP_HEARTBEAT
        """The heartbeat of the kind that the group has."""

    def close(self) -> None:
        self._of_admin.close()
        self.admin.close()

    def send(self, case: Case, acls: list[Acl]) -> set[int]:
        """The error codes that the client gets if only these entries exist."""
        self._prepare(case)
        self.admin.delete_acls([AclFilter()])
        self.admin.create_acls(acls)
        wait_until(lambda: set(self.admin.describe_acls()) == set(acls))
        with closing(_connect(*self._client)) as connection:
            topic_id = b""
            if case.in_share_session:
                topic_id = self.admin.describe_topic(TOPIC).topic_id
                ask(connection, *SHARE_OPENING)
            return error_codes(ask(connection, case.key, case.version, case.message(topic_id)))

    def _prepare(self, case: Case) -> None:
        """Topics are as before each request, and the group has a member with the topic."""
        topics = {topic.name for topic in self.admin.list_topics()}
        if TOPIC not in topics:
            self.admin.create_topic(TOPIC, partitions=1)
        if NEW_TOPIC in topics:
            self.admin.delete_topic(NEW_TOPIC)
        is_share = "SHARE" in case.key.name
        kind = ApiKey.SHARE_GROUP_HEARTBEAT if is_share else ApiKey.CONSUMER_GROUP_HEARTBEAT
        if "STREAMS" in case.key.name:
            kind = ApiKey.STREAMS_GROUP_HEARTBEAT
        if kind is not self._kind:
            self._leave_group()
            ask(self._of_admin, ApiKey.DELETE_GROUPS, 2, DeleteGroupsRequest([GROUP]))
            self._kind = kind
        wait_until(self._join_group)
        if case.key in (ApiKey.ALTER_SHARE_GROUP_OFFSETS, ApiKey.DELETE_SHARE_GROUP_OFFSETS):
            self._leave_group()  # NON_EMPTY_GROUP would hide the errors of topics

    def _leave_group(self) -> None:
        heartbeat: Any = api_spec(self._kind).request_type
        ask(self._of_admin, self._kind, 1, heartbeat(GROUP, MEMBER, -1))

    def _join_group(self) -> bool:
        find = FindCoordinatorRequest(key_type=0, coordinator_keys=[GROUP])
        ask(self._of_admin, ApiKey.FIND_COORDINATOR, 4, find)
        if self._kind is ApiKey.STREAMS_GROUP_HEARTBEAT:
            return not ask(self._of_admin, self._kind, 1, STREAMS_JOIN.message()).error_code
        joining = ConsumerGroupHeartbeatRequest(
            GROUP,
            MEMBER,
            0,
            rebalance_timeout_ms=60_000,
            subscribed_topic_names=[TOPIC],
            topic_partitions=[],
        )
        if self._kind is ApiKey.SHARE_GROUP_HEARTBEAT:
            joining = share_beat(GROUP, MEMBER, 0, TOPIC)
        joined = ask(self._of_admin, self._kind, 1, joining)
        return joined.assignment is not None and bool(joined.assignment.topic_partitions)


def _connect(address: str, security: Security | None) -> Connection:
    host, _, port = address.rpartition(":")
    options = ClientOptions.make(30.0, security=security)
    return Connection.open(Address(host, int(port)), options)


def ask(connection: Connection, key: ApiKey, version: int, request: Any) -> Any:
    answer: Any = api_spec(key).response_type
    return connection.receive(connection.send(key, request, version=version), answer)


@contextmanager
def kafka(folder: Path) -> Iterator[Server]:
    with ApacheKafka(folder, listener="SASL_PLAINTEXT", settings=SETTINGS) as running:
        admin = Security(user="broker", password="inner", mechanism="PLAIN")
        client = Security(user="client", password="outer", mechanism="PLAIN")
        with closing(Server((running.bootstrap, admin), (running.bootstrap, client))) as server:
            yield server


@contextmanager
def ottla(folder: Path) -> Iterator[Server]:
    with secured_cluster(folder) as running:
        signed = running.authority.sign("client")
        tls = ssl.create_default_context(cafile=str(signed.authority))
        tls.load_cert_chain(str(signed.certificate), str(signed.key))
        client = running.address, Security(tls=tls)
        with closing(Server((running.open_address, None), client)) as server:
            yield server


@pytest.fixture(scope="module", params=[kafka, ottla], ids=["Kafka", "Ottla"])
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Any:
    with request.param(tmp_path_factory.mktemp("server")) as running:
        yield running


@pytest.mark.parametrize(("case", "rights"), SUFFICIENT)
def test_these_rights_are_sufficient(server: Server, case: Case, rights: tuple[Right, ...]) -> None:
    assert not server.send(case, allowed(CLIENT, *rights)) & REFUSALS


@pytest.mark.parametrize(("case", "need"), MISSING)
def test_this_right_is_required(server: Server, case: Case, need: Need) -> None:
    refusals = server.send(case, allowed_all_but(CLIENT, *need.rights)) & REFUSALS
    assert refusals == (set() if need.omits_unauthorized else {need.code})
