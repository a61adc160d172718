"""Each API says which confirmation it needs, and the gate applies that."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from broker.api.configs.resources import TOPIC_TYPE
from broker.api.handlers import handlers
from broker.api.handlers.share_requests import parse_share_request
from broker.api.handlers.spec import CloseConnection, RequestContext
from broker.api.network import gate
from broker.api.network.needs import REQUIRED_CONFIRMATION_BY_API, RequiredConfirmation
from broker.api.security.forwarded import FORWARDED_APIS
from broker.api.security.session import Session
from broker.coordinators.transactions.transaction_coordinator import ProducerIdBlock
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.entities import EntityType, paths
from ottla.protocol.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsTopic
from ottla.protocol.messages.metadata_request import MetadataRequestTopic
from storage.process.slicing import Work
from tests.support.broker.doubting_broker import PATIENCE_SECONDS, doubting_broker
from tests.support.virtual_time import on_virtual_time

COORDINATED = [
    key
    for key, need in REQUIRED_CONFIRMATION_BY_API.items()
    if need in (RequiredConfirmation.COORDINATOR_READ, RequiredConfirmation.COORDINATOR_WRITE)
]


def test_every_api_says_which_confirmation_it_needs():
    assert REQUIRED_CONFIRMATION_BY_API.keys() == {
        handler.api_key for handler in handlers(telemetry=True)
    }
    assert {REQUIRED_CONFIRMATION_BY_API[key] for key in FORWARDED_APIS} == {
        RequiredConfirmation.COMMAND
    }


@pytest.mark.parametrize("key", COORDINATED, ids=lambda key: key.name)
def test_the_gate_finds_the_coordinator_of_every_version_of_a_request(key):
    api = api_spec(key)
    for version in range(api.min_version, api.max_version + 1):
        named = {kind for kind, _ in paths(api.request_type, version)}
        assert named & {EntityType.GROUP_ID, EntityType.TRANSACTIONAL_ID}


class Request:
    """A group or a transaction has the name of the topic whose partition coordinates it."""

    def __init__(self, broker, key, **fields):
        coordinator = SimpleNamespace(
            partition_of=lambda name: broker.state.topic_named(name).partitions[0]
        )
        self.producer_ids = ProducerIdBlock()
        self._services = SimpleNamespace(
            node_id=1,
            confirmation=broker.confirmation,
            metadata=broker.metadata,
            replicas=SimpleNamespace(partition=lambda topic, index: topic),
            producer_ids=self.producer_ids,
            groups=coordinator,
            transactions=coordinator,
        )
        api = api_spec(key)
        self.context = RequestContext(key, api.max_version, 0, None, Session("1", "CLIENTS"))
        self.body = api.request_type(**fields)

    def must_wait(self):
        return gate.must_wait(self._services, self.context, self.body)

    async def admit(self):
        return await Work(lambda: gate.admit(self._services, self.context, self.body))


async def silence(broker, *peers):
    broker.peers |= dict.fromkeys(peers, "silent")
    await asyncio.sleep(PATIENCE_SECONDS + 2)


@pytest.mark.parametrize(
    ("key", "fields", "waits_in_doubt", "waits_if_isolated"),
    [
        (ApiKey.API_VERSIONS, {}, False, False),
        (ApiKey.FETCH, {}, False, True),
        (ApiKey.PRODUCE, {"acks": -1}, False, True),
        (ApiKey.PRODUCE, {"acks": 1}, True, True),
        (ApiKey.PRODUCE, {"acks": 0}, True, True),
        (ApiKey.METADATA, {"topics": [MetadataRequestTopic(name="t")]}, False, True),
        (ApiKey.METADATA, {"topics": [MetadataRequestTopic(name="new")]}, True, True),
        (ApiKey.METADATA, {"topics": None}, True, True),
        (ApiKey.CREATE_TOPICS, {}, False, True),
        (ApiKey.LIST_OFFSETS, {}, True, True),
        (ApiKey.OFFSET_FETCH, {}, True, True),
        (ApiKey.HEARTBEAT, {}, True, True),
        (ApiKey.SHARE_FETCH, {}, True, True),
    ],
)
@on_virtual_time
async def test_only_what_a_successor_could_contradict_waits_in_doubt(
    key, fields, waits_in_doubt, waits_if_isolated
):
    async with doubting_broker() as broker:
        request = Request(broker, key, **fields)
        assert request.must_wait() == waits_in_doubt
        await silence(broker, 2, 3)
        assert request.must_wait() == waits_if_isolated
        broker.confirm(broker.confirmation.on_heartbeat())
        assert not request.must_wait()


@on_virtual_time
async def test_a_handler_finds_only_the_confirmed_partitions():
    async with doubting_broker() as broker:
        await silence(broker, 3)
        replicas = (await Request(broker, ApiKey.PRODUCE, acks=1).admit()).replicas
        assert replicas.partition("pair", 0) == "pair"
        with pytest.raises(ProtocolError) as refusal:
            replicas.partition("t", 0)
        assert refusal.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER


@pytest.mark.parametrize(
    ("key", "field", "others"),
    [
        (ApiKey.HEARTBEAT, "group_id", {}),
        (ApiKey.END_TXN, "transactional_id", {}),
        (ApiKey.ADD_OFFSETS_TO_TXN, "transactional_id", {"group_id": "t"}),
        (ApiKey.TXN_OFFSET_COMMIT, "group_id", {"transactional_id": "t"}),
    ],
)
@on_virtual_time
async def test_only_a_confirmed_coordinator_serves(key, field, others):
    async with doubting_broker() as broker:
        await silence(broker, 3)
        await Request(broker, key, **{field: "pair"}, **others).admit()
        with pytest.raises(ProtocolError) as refusal:
            await Request(broker, key, **{field: "t"}, **others).admit()
        assert refusal.value.code is ErrorCode.NOT_COORDINATOR


@on_virtual_time
async def test_an_isolated_broker_responds_to_a_first_request_before_it_closes_the_connection():
    async with doubting_broker() as broker:
        await silence(broker, 2, 3)
        request, reasons = Request(broker, ApiKey.FIND_COORDINATOR, coordinator_keys=["t"]), []
        request.context.session.end = reasons.append
        with pytest.raises(ProtocolError) as refusal:
            await request.admit()
        assert (refusal.value.code, reasons) == (ErrorCode.COORDINATOR_NOT_AVAILABLE, [])
        await asyncio.sleep(1)
        assert reasons == [gate.UNCONFIRMED_BROKER_MESSAGE]


@pytest.mark.parametrize("key", [ApiKey.DESCRIBE_ACLS, ApiKey.CREATE_TOPICS, ApiKey.LIST_GROUPS])
@on_virtual_time
async def test_an_isolated_broker_closes_the_connection_of_any_other_request(key):
    async with doubting_broker() as broker:
        await Request(broker, key).admit()
        await silence(broker, 2, 3)
        with pytest.raises(CloseConnection):
            await Request(broker, key).admit()


@on_virtual_time
async def test_a_request_is_dropped_if_its_client_has_left_during_the_doubt_but_no_record():
    async with doubting_broker() as broker:
        commit = Request(broker, ApiKey.OFFSET_COMMIT, group_id="t")
        produce = Request(broker, ApiKey.PRODUCE, acks=0)
        commit.context.session.has_client_disconnected = (
            produce.context.session.has_client_disconnected
        ) = lambda: True
        await produce.admit()
        with pytest.raises(CloseConnection):
            await commit.admit()


async def found(request):
    """Return the topics whose partition the handler of the request finds."""
    replicas, names = (await request.admit()).replicas, set()
    for name in ("t", "pair", "single"):
        with contextlib.suppress(ProtocolError):
            names.add(replicas.partition(name, 0))
    return names


def list_offsets(broker, *timestamps):
    partitions = [ListOffsetsPartition(0, timestamp=timestamp) for timestamp in timestamps]
    topics = [ListOffsetsTopic(name, partitions) for name in ("t", "pair", "single")]
    return Request(broker, ApiKey.LIST_OFFSETS, topics=topics)


@on_virtual_time
async def test_one_other_in_sync_replica_confirms_records_and_the_first_offset_but_not_the_end():
    async with doubting_broker() as broker:
        await silence(broker, 2)
        assert await found(Request(broker, ApiKey.FETCH)) == {"t", "single"}
        assert await found(list_offsets(broker, -2)) == {"t", "single"}
        assert await found(list_offsets(broker, -1)) == {"single"}
        assert await found(list_offsets(broker, -2, -1)) == {"single"}


@on_virtual_time
async def test_a_fetch_passes_no_gate_while_a_replica_confirms_each_partition():
    async with doubting_broker() as broker:
        await silence(broker, 3)
        assert not Request(broker, ApiKey.FETCH).must_wait()


@on_virtual_time
async def test_a_broker_that_missed_a_change_still_names_the_coordinators_that_it_runs():
    async with doubting_broker() as broker:
        broker.cluster.set_isr(2, 3)
        await silence(broker)
        await Request(broker, ApiKey.FIND_COORDINATOR, coordinator_keys=["pair"]).admit()
        with pytest.raises(ProtocolError):
            await Request(broker, ApiKey.FIND_COORDINATOR, coordinator_keys=["t"]).admit()


@on_virtual_time
async def test_a_share_request_is_checked_only_for_the_partitions_that_it_uses():
    async with doubting_broker() as broker:
        broker.cluster.set_isr(2, 3)
        await silence(broker)
        request = Request(broker, ApiKey.SHARE_FETCH, group_id="g", member_id="m")
        services = await request.admit()
        services.authorizer = SimpleNamespace(allows_all=True)
        check = parse_share_request(services, request.context, request.body).check_leader
        check(SharePartitionKey("g", broker.state.topic_ids["pair"], 0))
        with pytest.raises(ProtocolError) as refusal:
            check(SharePartitionKey("g", broker.state.topic_ids["t"], 0))
        assert refusal.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER


@on_virtual_time
async def test_an_isolated_broker_with_a_single_replica_gives_out_the_producer_ids_that_it_has():
    async with doubting_broker() as broker:
        await silence(broker, 2, 3)
        request = Request(broker, ApiKey.INIT_PRODUCER_ID, transactional_id=None)
        with pytest.raises(ProtocolError):
            await request.admit()
        await request.producer_ids.take(lambda: asyncio.sleep(0, (0, 2)))
        await request.admit()


@on_virtual_time
async def test_a_broker_among_silent_fenced_brokers_describes_only_the_topics_that_it_knows():
    def descriptions(name):
        resource = SimpleNamespace(resource_type=TOPIC_TYPE, resource_name=name)
        yield Request(broker, ApiKey.DESCRIBE_CONFIGS, resources=[resource])
        yield Request(broker, ApiKey.DESCRIBE_TOPIC_PARTITIONS, topics=[SimpleNamespace(name=name)])

    async with doubting_broker(broker_count=4) as broker:
        broker.cluster.fence(3)
        broker.cluster.fence(4)
        broker.state.adopt(broker.cluster.state.copy())
        broker.metadata.applied_offset = broker.cluster.index
        await silence(broker, 3, 4)
        for request in (*descriptions("t"), Request(broker, ApiKey.DESCRIBE_ACLS)):
            await request.admit()
        for request in (*descriptions("new"), Request(broker, ApiKey.DESCRIBE_TOPIC_PARTITIONS)):
            with pytest.raises(CloseConnection):
                await request.admit()
        replicas = (await Request(broker, ApiKey.PRODUCE, acks=1).admit()).replicas
        assert replicas.partition("t", 0) == "t"
        with pytest.raises(ProtocolError) as refusal:
            replicas.partition("new", 0)
        assert refusal.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
