"""What the audit log hears of requests, on their whole way through the dispatcher."""

from __future__ import annotations

import asyncio
import dataclasses
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import ANY

import pytest

from broker.api.audit.audit import Audit
from broker.api.audit.audit_queue import ENTRIES_PER_CLIENT_MAX
from broker.api.audit.entry import AuditEntry
from broker.api.handlers import load_all_handlers, sasl
from broker.api.handlers.spec import CloseConnection
from broker.api.security.access import CLUSTER_NAME, Operation
from broker.api.security.sasl.authentication import Authentication, SaslListener
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.settings import SaslSettings
from broker.control.requests import TopicResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from ottla.record.build import build_batch
from tests.support.broker.authorizer import Refusing
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import node_settings
from tests.support.broker.willing_broker import GROUP, MEMBER, TOKEN, TOPIC, make_willing
from tests.support.security.required_rights import Case
from tests.support.security.sasl import credentials


class Entries(list[AuditEntry]):
    """The queue of an audit log."""

    lost = 0
    note = list.append

    @property
    def results(self) -> list[tuple[str | None, str | None, str | None, int]]:
        return [(e.operation, e.resource_type, e.resource_name, e.error) for e in self]


@pytest.fixture
def entries() -> Entries:
    return Entries()


@pytest.fixture(autouse=True)
def _settings(fake_broker: FakeBroker) -> None:
    fake_broker.services.settings = node_settings()


def listen(
    fake_broker: FakeBroker, entries: Entries, key: ApiKey, version: int, request: Any
) -> Any:
    return ask(fake_broker.services, key, version, request, Audit(cast(Any, entries)))


def made(topics: Any) -> list[TopicResult]:
    return [TopicResult(t.name, ErrorCode.NONE, None, b"i" * 16, 1, 1, {}) for t in topics]


def topics(*names: str, **fields: Any) -> CreateTopicsRequest:
    return CreateTopicsRequest([CreatableTopic(name, 1, 1) for name in names], **fields)


def test_a_change_and_a_refusal_in_one_request_have_an_entry_each(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    fake_broker.controller.respond = made
    fake_broker.services.authorizer = Refusing(
        (Operation.CREATE, CLUSTER_NAME), (Operation.CREATE, "closed")
    )
    response = listen(fake_broker, entries, ApiKey.CREATE_TOPICS, 7, topics("closed", "open"))
    assert {t.name: t.error_code for t in response.topics} == {"open": 0, "closed": 29}
    assert entries.results == [
        ("CREATE", "TOPIC", "closed", ErrorCode.TOPIC_AUTHORIZATION_FAILED),
        ("CREATE", "TOPIC", "open", 0),
    ]
    who = {(e.principal, e.client_id, e.host, e.listener, e.api) for e in entries}
    assert who == {("User:ANONYMOUS", None, "127.0.0.1", "CLIENTS", "CREATE_TOPICS")}


def test_a_trial_changes_nothing(fake_broker: FakeBroker, entries: Entries) -> None:
    fake_broker.controller.respond = made
    listen(fake_broker, entries, ApiKey.CREATE_TOPICS, 7, topics("a", validate_only=True))
    assert entries == []


def test_a_change_that_fails_has_its_error(fake_broker: FakeBroker, entries: Entries) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
    listen(fake_broker, entries, ApiKey.CREATE_TOPICS, 7, topics("a"))
    asked = CreateAclsRequest([AclCreation(2, "a", 3, "User:alice", "*", 3, 3)])
    (result,) = listen(fake_broker, entries, ApiKey.CREATE_ACLS, 3, asked).results
    assert result.error_code == ErrorCode.SECURITY_DISABLED
    assert entries.results == [
        ("CREATE", "TOPIC", "a", ErrorCode.REQUEST_TIMED_OUT),
        ("ALTER", "TOPIC", "a", ErrorCode.SECURITY_DISABLED),
    ]


def test_only_a_change_that_may_take_effect_is_described(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    for code in (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.INVALID_REPLICATION_FACTOR):
        fake_broker.controller.error = ProtocolError(code)
        listen(fake_broker, entries, ApiKey.CREATE_TOPICS, 7, topics("a"))
    assert [entry.change for entry in entries] == [
        {"num_partitions": 1, "replication_factor": 1},
        None,
    ]


def test_a_fault_of_the_audit_log_does_not_reach_the_client(
    fake_broker: FakeBroker, entries: Entries, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(entry: AuditEntry) -> None:
        raise KeyError("a fault")

    fake_broker.controller.respond = made
    entries.note = fail
    (topic,) = listen(fake_broker, entries, ApiKey.CREATE_TOPICS, 7, topics("a")).topics
    assert (topic.error_code, entries.lost) == (0, 1)
    assert "the audit log lacks a change by client at 127.0.0.1" in caplog.text


def test_a_topic_that_is_created_on_demand_is_a_change(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    fake_broker.add_topic("known")
    fake_broker.controller.respond = made
    names = [MetadataRequestTopic(name=name) for name in ("known", "new")]
    listen(fake_broker, entries, ApiKey.METADATA, 12, MetadataRequest(names))
    listen(fake_broker, entries, ApiKey.METADATA, 12, MetadataRequest(names, False))
    assert entries.results == [("CREATE", "TOPIC", "new", 0)]


@pytest.mark.parametrize("acks", [0, 1])
def test_a_refused_produce_is_heard_also_without_a_response(
    fake_broker: FakeBroker, entries: Entries, acks: int
) -> None:
    fake_broker.services.authorizer = Refusing("closed")
    data = [PartitionProduceData(0, build_batch([(None, b"value", (), 0)]))]
    request = ProduceRequest(None, acks, 1_000, [TopicProduceData("closed", partition_data=data)])
    try:
        listen(fake_broker, entries, ApiKey.PRODUCE, 9, request)
    except CloseConnection:
        assert acks == 0
    assert entries.results == [("WRITE", "TOPIC", "closed", 29)]


@pytest.mark.parametrize("version", [12, 13])
def test_a_refused_fetch_is_heard_by_the_name_of_its_topic(
    fake_broker: FakeBroker, entries: Entries, version: int
) -> None:
    fake_broker.services.authorizer = Refusing("closed")
    asked = []
    for name in ("closed", "open"):
        (partition,) = fake_broker.add_topic(name)
        named = {"topic": name} if version < 13 else {"topic_id": partition.topic_id}
        asked.append(FetchTopic(**named, partitions=[FetchPartition(0, partition_max_bytes=100)]))
    listen(fake_broker, entries, ApiKey.FETCH, version, FetchRequest(max_bytes=100, topics=asked))
    assert entries.results == [("READ", "TOPIC", "closed", 29)]


def test_refusals_by_handlers_are_heard(fake_broker: FakeBroker, entries: Entries) -> None:
    fake_broker.add_topic("open")
    fake_broker.services.authorizer = Refusing("closed", CLUSTER_NAME)
    cast(Any, fake_broker.services.authorizer).may_anything = False
    fake_broker.services.groups = fake_broker.services.transactions = cast(
        Any, type("Coordinator", (), {"topic": type("Topic", (), {"metadata": object()})})
    )
    names = [MetadataRequestTopic(name=name) for name in ("closed", "open")]
    listen(fake_broker, entries, ApiKey.METADATA, 12, MetadataRequest(names))
    listen(
        fake_broker, entries, ApiKey.METADATA, 12, MetadataRequest(None)
    )  # a list refuses nothing
    for version in (3, 4):
        request = FindCoordinatorRequest(
            key="closed" if version < 4 else "", coordinator_keys=["closed"] if version > 3 else []
        )
        listen(fake_broker, entries, ApiKey.FIND_COORDINATOR, version, request)
    listen(fake_broker, entries, ApiKey.INIT_PRODUCER_ID, 4, InitProducerIdRequest(None))
    configs = IncrementalAlterConfigsRequest([AlterConfigsResource(2, "closed")])
    listen(fake_broker, entries, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, configs)
    assert entries.results == [
        ("DESCRIBE", "TOPIC", "closed", 29),
        ("DESCRIBE", "GROUP", "closed", 30),
        ("DESCRIBE", "GROUP", "closed", 30),
        ("IDEMPOTENT_WRITE", "CLUSTER", CLUSTER_NAME, 31),
        ("ALTER_CONFIGS", "TOPIC", "closed", 29),
    ]


def test_a_refused_group_and_a_refused_cluster_are_named(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    fake_broker.services.authorizer = Refusing("g", CLUSTER_NAME)
    listen(fake_broker, entries, ApiKey.HEARTBEAT, 4, HeartbeatRequest("g", 1, "m"))
    listen(fake_broker, entries, ApiKey.CREATE_ACLS, 3, CreateAclsRequest([AclCreation()]))
    assert entries.results == [
        ("READ", "GROUP", "g", ErrorCode.GROUP_AUTHORIZATION_FAILED),
        ("ALTER", "CLUSTER", CLUSTER_NAME, ErrorCode.CLUSTER_AUTHORIZATION_FAILED),
    ]


def test_one_request_cannot_fill_the_log(fake_broker: FakeBroker, entries: Entries) -> None:
    names = [f"t{number}" for number in range(10_000)]
    fake_broker.services.authorizer = Refusing(CLUSTER_NAME, *names)
    listen(fake_broker, entries, ApiKey.CREATE_TOPICS, 7, topics(*names))
    assert (len(entries), entries.lost) == (ENTRIES_PER_CLIENT_MAX, 10_000 - ENTRIES_PER_CLIENT_MAX)


def test_a_request_that_changes_and_refuses_nothing_leaves_no_entry(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    fake_broker.services.authorizer = Refusing("closed")
    listen(fake_broker, entries, ApiKey.DESCRIBE_CLUSTER, 1, DescribeClusterRequest())
    assert entries == []


def test_handlers_of_records_stay_as_they_are(entries: Entries) -> None:
    """Without an authorizer, Produce and Fetch do not know of the audit log."""
    audit = Audit(cast(Any, entries))
    specs = {spec.api_key: spec for spec in load_all_handlers()}
    for key in (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.HEARTBEAT):
        assert audit.wrap(specs[key], has_authorizer=False) is specs[key]
    assert audit.wrap(specs[ApiKey.PRODUCE], has_authorizer=True) is specs[ApiKey.PRODUCE]


def test_a_change_whose_client_is_gone_is_still_heard(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    fake_broker.controller.respond = made
    spec = next(spec for spec in load_all_handlers() if spec.api_key is ApiKey.CREATE_TOPICS)
    heard = Audit(cast(Any, entries)).wrap(spec, has_authorizer=False)
    context = fake_broker.context(ApiKey.CREATE_TOPICS, 7)

    reply = heard.handle(fake_broker.services, context, topics("a"))
    assert asyncio.iscoroutine(reply)  # a connection lets it run to its end
    asyncio.run(reply)
    assert entries.results == [("CREATE", "TOPIC", "a", 0)]


def test_a_wrong_password_is_heard_although_its_client_is_gone(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    offered = SaslSettings(mechanisms=("PLAIN",), failure_delay_ms=0)
    listener = SaslListener(
        "SAFE",
        "SASL_SSL",
        offered,
        SaslMechanismFactory(credentials({"alice": "secret"})).offered(offered),
    )
    context = fake_broker.context(ApiKey.SASL_AUTHENTICATE, 2)
    context.session.sasl = Authentication(listener, context.session)
    handshake, authenticate = (
        Audit(cast(Any, entries)).wrap(spec, has_authorizer=False) for spec in sasl.HANDLERS
    )
    handshake.handle(fake_broker.services, context, SaslHandshakeRequest("PLAIN"))
    assert entries == []
    request = SaslAuthenticateRequest(b"\0alice\0hunter2")
    reply = authenticate.handle(fake_broker.services, context, request)
    assert asyncio.iscoroutine(reply)  # a connection lets it run to its end
    asyncio.run(reply)
    (entry,) = entries
    assert (entry.principal, entry.error) == ("User:ANONYMOUS", 58)
    assert entry.reason == "authentication by PLAIN failed: wrong password of 'alice'"


def send(
    fake_broker: FakeBroker, entries: Entries, key: ApiKey, version: int, **fields: Any
) -> None:
    listen(fake_broker, entries, key, version, Case(key, version, fields, ()).message())


def test_a_reset_is_a_change_and_the_commit_of_a_member_is_not(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    make_willing(fake_broker)
    partitions = [{"committed_offset": 2, "committed_metadata": "the application's own"}]
    topics = [{"topic_id": fake_broker.state.topic_ids[TOPIC], "partitions": partitions}]
    for generation in (1, -1):
        member = {"generation_id_or_member_epoch": generation}
        send(
            fake_broker, entries, ApiKey.OFFSET_COMMIT, 10, group_id=GROUP, topics=topics, **member
        )
    assert entries.results == [("READ", "GROUP", GROUP, 0)]
    assert entries[0].change == {
        "topics": [{"name": TOPIC, "partitions": [{"partition_index": 0, "committed_offset": 2}]}],
        "previous_offsets": {TOPIC: {"0": 5}},
        "request": {"id": ANY, "partition_count": 1},
    }


def test_a_deletion_of_offsets_has_the_offsets(fake_broker: FakeBroker, entries: Entries) -> None:
    make_willing(fake_broker)
    topics = [{"name": TOPIC, "partitions": [{"partition_index": 0}]}]
    send(fake_broker, entries, ApiKey.OFFSET_DELETE, 0, group_id=GROUP, topics=topics)
    assert entries[0].change["previous_offsets"] == {TOPIC: {"0": 5}}


@pytest.mark.parametrize("key", [ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.ALTER_CONFIGS])
def test_a_changed_setting_has_its_previous_value_even_if_that_was_the_default(
    fake_broker: FakeBroker, entries: Entries, key: ApiKey
) -> None:
    make_willing(fake_broker)
    fake_broker.state.configs["topic", TOPIC] = {"retention.bytes": "1000"}
    configs = [{"name": "retention.ms", "value": "3600000"}]
    resource = {"resource_type": 2, "resource_name": TOPIC, "configs": configs}
    send(fake_broker, entries, key, 1, resources=[resource])
    removed = {"retention.bytes": "1000"} if key is ApiKey.ALTER_CONFIGS else {}
    assert entries[0].change["previous_configs"] == {"retention.ms": "604800000", **removed}


def test_an_abort_by_hand_names_its_topic_and_its_producer(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    make_willing(fake_broker)
    marker = {"producer_id": 7, "topics": [{"name": TOPIC, "partition_indexes": [0]}]}
    send(fake_broker, entries, ApiKey.WRITE_TXN_MARKERS, 1, markers=[marker])
    assert entries.results == [("CLUSTER_ACTION", "TOPIC", TOPIC, 0)]
    assert (entries[0].change["producer_id"], entries[0].change["transaction_result"]) == (7, False)


def test_the_removal_of_a_member_is_a_change_and_its_leaving_is_not(
    fake_broker: FakeBroker, entries: Entries
) -> None:
    make_willing(fake_broker)
    for member in ({"member_id": MEMBER}, {"group_instance_id": "worker-1"}):
        send(fake_broker, entries, ApiKey.LEAVE_GROUP, 5, group_id=GROUP, members=[member])
    assert [one.change for one in entries] == [{"members": [{"group_instance_id": "worker-1"}]}]


def test_the_end_of_a_token_names_the_token(fake_broker: FakeBroker, entries: Entries) -> None:
    make_willing(fake_broker)
    token = SimpleNamespace(token_id=TOKEN)
    cast(Any, fake_broker.services).tokens = SimpleNamespace(find_by_hmac={b"hmac": token}.get)
    spec = next(
        spec for spec in load_all_handlers() if spec.api_key is ApiKey.EXPIRE_DELEGATION_TOKEN
    )
    spec = dataclasses.replace(spec, handle=lambda *_: api_spec(spec.api_key).response_type())
    heard = Audit(cast(Any, entries)).wrap(spec, has_authorizer=False)
    request = api_spec(spec.api_key).request_type(b"hmac", -1)
    asyncio.run(heard.handle(fake_broker.services, fake_broker.context(spec.api_key, 2), request))
    assert [one.resource_name for one in entries] == [TOKEN]
