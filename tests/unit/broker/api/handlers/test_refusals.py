"""What clients hear that may not do what they ask for, through the dispatcher and both codecs."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import (
    fetch,
    find_coordinator,
    list_groups,
    load_all_handlers,
    offset_commit,
    offset_delete,
    offset_fetch,
)
from broker.api.handlers.spec import CloseConnection
from broker.api.security.access import CLUSTER_NAME, Operation, ResourceType
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_topic_partitions_request import (
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from ottla.protocol.messages.describe_transactions_request import DescribeTransactionsRequest
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.list_groups_request import ListGroupsRequest
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.list_transactions_request import ListTransactionsRequest
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from ottla.protocol.messages.offset_delete_request import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from ottla.protocol.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.record.build import build_batch
from tests.support.broker.authorizer import Refusing
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import node_settings
from tests.support.coordinators.group_cluster import index_of
from tests.support.coordinators.group_handlers import call, ready_cluster
from tests.support.in_loop import in_loop

OF_THE_CLUSTER = [
    spec
    for spec in load_all_handlers()
    if any(
        one.resource is ResourceType.CLUSTER and not one.checked_by_handler for one in spec.access
    )
]

NO_CODE = {
    (ApiKey.DESCRIBE_LOG_DIRS, 1),
    (ApiKey.DESCRIBE_LOG_DIRS, 2),
    (ApiKey.ELECT_LEADERS, 0),
}


def produce(acks: int, *topics: str) -> ProduceRequest:
    data = [PartitionProduceData(0, build_batch([(None, b"value", (), 0)]))]
    return ProduceRequest(
        None,
        acks,
        1_000,
        [TopicProduceData(t, partition_data=data) for t in topics],
    )


@pytest.mark.parametrize("acks", [1, -1])
def test_a_produce_appends_what_is_allowed_and_reports_the_rest(
    fake_broker: FakeBroker, acks: int
) -> None:
    fake_broker.services.authorizer = Refusing("closed")
    (closed,), (opened,) = fake_broker.add_topic("closed"), fake_broker.add_topic("open")
    opened.notify = lambda waiter, *_: asyncio.get_running_loop().call_soon(waiter.finish, None)
    response = ask(fake_broker.services, ApiKey.PRODUCE, 9, produce(acks, "closed", "open"))
    codes = {t.name: t.partition_responses[0].error_code for t in response.responses}
    assert codes == {"open": 0, "closed": ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    assert (len(closed.batches), len(opened.batches)) == (0, 1)


@pytest.mark.parametrize("topics", [("closed",), ("closed", "open")])
def test_a_client_without_responses_is_disconnected(
    fake_broker: FakeBroker, topics: tuple[str, ...]
) -> None:
    fake_broker.services.authorizer = Refusing("closed")
    (opened,) = fake_broker.add_topic("open")
    with pytest.raises(CloseConnection):
        ask(fake_broker.services, ApiKey.PRODUCE, 9, produce(0, *topics))
    assert len(opened.batches) == topics.count("open")


def test_a_refused_topic_is_not_looked_at(fake_broker: FakeBroker) -> None:
    fake_broker.services.authorizer = Refusing("secret")
    request = ListOffsetsRequest(
        topics=[ListOffsetsTopic("secret", [ListOffsetsPartition(3, timestamp=-1)])]
    )
    (topic,) = ask(fake_broker.services, ApiKey.LIST_OFFSETS, 5, request).topics
    (partition,) = topic.partitions
    assert (topic.name, partition.partition_index) == ("secret", 3)
    assert partition.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED


@pytest.mark.parametrize("spec", OF_THE_CLUSTER, ids=lambda spec: spec.api_key.name)
def test_who_may_not_administrate_the_cluster_hears_so_in_every_version(
    fake_broker: FakeBroker, spec: Any
) -> None:
    fake_broker.services.authorizer = Refusing(CLUSTER_NAME)
    for version in range(spec.min_version, spec.max_version + 1):
        response = ask(
            fake_broker.services, spec.api_key, version, api_spec(spec.api_key).request_type()
        )
        # Below version 3 DescribeLogDirs has no place for it: the response is empty, as Kafka's.
        if hasattr(response, "error_code") and (spec.api_key, version) not in NO_CODE:
            assert response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED, version


@pytest.mark.parametrize("version", [12, 13])
def test_a_fetch_reads_only_what_is_allowed(fake_broker: FakeBroker, version: int) -> None:
    fake_broker.services.authorizer = Refusing("closed")
    asked = []
    for name in ("closed", "open"):
        (partition,) = fake_broker.add_topic(name)
        partition.batches.append(b"batch")
        partition.commit(1)
        named = {"topic": name} if version < 13 else {"topic_id": partition.topic_id}
        asked.append(FetchTopic(**named, partitions=[FetchPartition(0, partition_max_bytes=100)]))
    context = fake_broker.context(ApiKey.FETCH, version)
    response: Any = fetch.handle(
        fake_broker.services, context, FetchRequest(max_bytes=100, topics=asked)
    )
    closed, opened = (topic.partitions[0] for topic in response.responses)
    assert (closed.error_code, closed.records) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, b"")
    assert (opened.error_code, opened.records.data) == (0, b"batch")


def test_metadata_does_not_say_whether_a_refused_topic_exists(fake_broker: FakeBroker) -> None:
    (secret,) = fake_broker.add_topic("secret")
    fake_broker.add_topic("open")
    fake_broker.services.authorizer = Refusing("secret", "unknown")
    topics = ask(fake_broker.services, ApiKey.METADATA, 12, MetadataRequest(None)).topics
    assert [(topic.error_code, topic.name) for topic in topics] == [(0, "open")]
    wanted = [MetadataRequestTopic(name=name) for name in ("secret", "unknown")]
    wanted.append(MetadataRequestTopic(secret.topic_id, None))
    topics = ask(fake_broker.services, ApiKey.METADATA, 12, MetadataRequest(wanted)).topics
    counts = fake_broker.services.errors.counts
    assert counts[ApiKey.METADATA, ErrorCode.TOPIC_AUTHORIZATION_FAILED] == 3
    assert [(topic.name, topic.topic_id) for topic in topics] == [
        ("secret", NIL_UUID),
        ("unknown", NIL_UUID),
        (None, secret.topic_id),
    ]
    assert {topic.error_code for topic in topics} == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    assert fake_broker.controller.calls == []


def test_metadata_creates_only_what_the_client_may_create(fake_broker: FakeBroker) -> None:
    fake_broker.services.authorizer = Refusing(
        (Operation.CREATE, CLUSTER_NAME), (Operation.CREATE, "a")
    )
    wanted = [MetadataRequestTopic(name=name) for name in ("a", "b")]
    topics = ask(fake_broker.services, ApiKey.METADATA, 9, MetadataRequest(wanted)).topics
    assert {topic.name: topic.error_code for topic in topics} == {
        "a": ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        "b": ErrorCode.LEADER_NOT_AVAILABLE,
    }
    ((_, created, _),) = fake_broker.controller.calls
    assert [topic.name for topic in created] == ["b"]


@pytest.mark.parametrize(
    ("names", "expected"), [((), {"open": 0}), (("open", "secret"), {"open": 0, "secret": 29})]
)
def test_topics_are_described_as_far_as_the_client_may(
    fake_broker: FakeBroker, names: tuple[str, ...], expected: dict[str, int]
) -> None:
    fake_broker.add_topic("secret", partitions=0)
    fake_broker.add_topic("open", partitions=0)
    fake_broker.services.authorizer = Refusing("secret")
    request = DescribeTopicPartitionsRequest([TopicRequest(name) for name in names], 9)
    topics = ask(fake_broker.services, ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, request).topics
    assert {topic.name: topic.error_code for topic in topics} == expected


def test_settings_are_protected_as_their_resource(fake_broker: FakeBroker) -> None:
    fake_broker.services.settings = node_settings()
    fake_broker.services.authorizer = Refusing("t", "g", CLUSTER_NAME)
    kinds = {2: "t", 32: "g", 4: "1", 16: "s"}
    described = DescribeConfigsRequest([DescribeConfigsResource(*one) for one in kinds.items()])
    altered = IncrementalAlterConfigsRequest([AlterConfigsResource(*one) for one in kinds.items()])
    results = ask(fake_broker.services, ApiKey.DESCRIBE_CONFIGS, 4, described).results
    responses = ask(fake_broker.services, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, altered).responses
    for found in (results, responses):
        assert {one.resource_type: ErrorCode(one.error_code).name for one in found} == {
            2: "TOPIC_AUTHORIZATION_FAILED",
            32: "GROUP_AUTHORIZATION_FAILED",
            4: "CLUSTER_AUTHORIZATION_FAILED",
            16: "CLUSTER_AUTHORIZATION_FAILED",
        }


def test_who_may_write_to_any_topic_gets_a_producer_id(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = lambda _: (1_000, 10)
    authorizer = fake_broker.services.authorizer = Refusing(CLUSTER_NAME)
    request = InitProducerIdRequest(None, 0)
    assert ask(fake_broker.services, ApiKey.INIT_PRODUCER_ID, 4, request).producer_id == 1_000
    authorizer.may_anything = False
    response = ask(fake_broker.services, ApiKey.INIT_PRODUCER_ID, 4, request)
    assert response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED


@pytest.mark.parametrize(
    ("refused", "codes"),
    [
        (
            "pay",
            {
                "t": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
                "u": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
            },
        ),
        ("t", {"t": "TOPIC_AUTHORIZATION_FAILED", "u": "OPERATION_NOT_ATTEMPTED"}),
    ],
)
def test_a_transaction_takes_all_partitions_or_none(
    fake_broker: FakeBroker, refused: str, codes: dict[str, str]
) -> None:
    fake_broker.services.authorizer = Refusing(refused)
    topics = [AddPartitionsToTxnTopic(name, [0]) for name in ("t", "u")]
    request = AddPartitionsToTxnRequest([], "pay", 1, 0, topics)
    fake_broker.add_topic("t")
    fake_broker.add_topic("u")
    response = ask(fake_broker.services, ApiKey.ADD_PARTITIONS_TO_TXN, 3, request)
    results = response.results_by_topic_v3_and_below
    found = {t.name: t.results_by_partition[0].partition_error_code for t in results}
    assert {name: ErrorCode(code).name for name, code in found.items()} == codes


def test_only_brokers_add_partitions_for_several_transactions(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("t")
    fake_broker.services.authorizer = Refusing(CLUSTER_NAME)
    topics = [AddPartitionsToTxnTopic("t", [0])]
    request = AddPartitionsToTxnRequest([AddPartitionsToTxnTransaction("pay", 1, 0, False, topics)])
    response = ask(fake_broker.services, ApiKey.ADD_PARTITIONS_TO_TXN, 4, request)
    assert response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    (partition,) = response.results_by_transaction[0].topic_results[0].results_by_partition
    assert partition.partition_error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED


def test_transactions_are_listed_and_described_as_far_as_the_client_may(
    fake_broker: FakeBroker,
) -> None:
    stored = SimpleNamespace(
        partitions=[("secret", 0), ("open", 1)],
        state=SimpleNamespace(shown="Ongoing"),
        timeout_ms=1,
        start_timestamp_ms=1,
        producer_id=1,
        producer_epoch=1,
    )

    async def listed() -> list[Any]:
        return [
            SimpleNamespace(transactional_id=i, producer_id=1, state="Ongoing")
            for i in ("pay", "x")
        ]

    async def described(_: str) -> Any:
        return stored

    transactions = SimpleNamespace(list_transactions=listed, describe=described)
    fake_broker.services.transactions = cast(Any, transactions)
    fake_broker.services.authorizer = Refusing("x", "secret")
    found = ask(
        fake_broker.services, ApiKey.LIST_TRANSACTIONS, 0, ListTransactionsRequest()
    ).transaction_states
    assert [one.transactional_id for one in found] == ["pay"]
    request = DescribeTransactionsRequest(["pay", "x"])
    pay, x = ask(fake_broker.services, ApiKey.DESCRIBE_TRANSACTIONS, 0, request).transaction_states
    assert [topic.topic for topic in pay.topics] == ["open"]
    assert x.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED


def test_groups_are_visible_as_far_as_the_client_may_describe_them() -> None:
    @in_loop
    async def test() -> None:
        async with await ready_cluster() as cluster:
            for group in ("g", "h"):
                await cluster.lead(index_of(group))
                commit = OffsetCommitRequest(
                    group,
                    topics=[
                        OffsetCommitRequestTopic(
                            "t", partitions=[OffsetCommitRequestPartition(0, 5)]
                        )
                    ],
                )
                await call(cluster, offset_commit, 8, commit)
            refused = ("h", CLUSTER_NAME)
            listed = await call(cluster, list_groups, 4, ListGroupsRequest(), refused=refused)
            assert [one.group_id for one in listed.groups] == ["g"]
            request = FindCoordinatorRequest(key_type=0, coordinator_keys=["g", "h"])
            found = await call(cluster, find_coordinator, 4, request, refused=refused)
            assert [one.error_code for one in found.coordinators][1] == 30
            everything = OffsetFetchRequest(groups=[OffsetFetchRequestGroup("g", topics=None)])
            (group,) = (await call(cluster, offset_fetch, 8, everything, refused=("t",))).groups
            assert group.topics == []
            named = OffsetFetchRequestGroup(
                "g", topics=[OffsetFetchRequestTopics("t", partition_indexes=[0])]
            )
            request = OffsetFetchRequest(groups=[named])
            (group,) = (await call(cluster, offset_fetch, 8, request, refused=("t",))).groups
            (partition,) = group.topics[0].partitions
            assert partition.committed_offset == -1
            assert partition.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
            delete = OffsetDeleteRequest(
                "g", [OffsetDeleteRequestTopic("t", [OffsetDeleteRequestPartition(0)])]
            )
            deleted = await call(cluster, offset_delete, 0, delete, refused=("t",))
            assert (
                deleted.topics[0].partitions[0].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
            )
            (group,) = (await call(cluster, offset_fetch, 8, everything)).groups
            assert group.topics[0].partitions[0].committed_offset == 5

    test()
