"""Requests that have all their elements in one array. No real client sends them.

Only some loops of a handler pause. These requests give each of the others the most work.
"""

from __future__ import annotations

from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import alter_client_quotas_request as quotas
from ottla.protocol.messages import create_topics_request as topics
from ottla.protocol.messages import elect_leaders_request as elections
from ottla.protocol.messages.fetch_request import FetchRequest, ForgottenTopic
from ottla.protocol.messages.list_offsets_request import ListOffsetsRequest, ListOffsetsTopic
from tests.support.turns.large_cluster import ELEMENTS, LargeCluster, topic_name
from tests.support.turns.measuring import Meter, case
from tests.support.turns.record_cases import broker, fetch_request


def numbers(meter: Meter) -> list[int]:
    return [*range(meter.size(ELEMENTS, 1_000))]


@case(ApiKey.LIST_OFFSETS)
async def refused_topics_without_partitions(meter: Meter) -> None:
    empty = [ListOffsetsTopic(topic_name(number)) for number in numbers(meter)]
    response = await LargeCluster(rights=1).send(meter, ListOffsetsRequest(-1, topics=empty))
    assert len(response.decode().topics) == len(empty)


@case(ApiKey.FETCH)
async def unknown_partitions_to_fetch_and_forget(meter: Meter) -> None:
    services, _ = broker()
    indexes = numbers(meter)
    forgotten = FetchRequest(forgotten_topics_data=[ForgottenTopic("t", partitions=indexes)])
    for request in (forgotten, fetch_request([(index, 0) for index in indexes])):
        response = await meter.send(services, ApiKey.FETCH, 12, request)
    assert len(response.decode().responses[0].partitions) == len(indexes)


@case(ApiKey.ELECT_LEADERS)
async def elections_of_an_unknown_type(meter: Meter) -> None:
    request = elections.ElectLeadersRequest(9, [elections.TopicPartitions("t", numbers(meter))])
    response = await LargeCluster().send(meter, request)
    assert response.decode().error_code == ErrorCode.INVALID_REQUEST


@case(ApiKey.CREATE_TOPICS)
async def one_topic_with_many_settings_or_assignments(meter: Meter) -> None:
    settings = [topics.CreatableTopicConfig(str(number), "1") for number in numbers(meter)]
    assignments = [topics.CreatableReplicaAssignment(number) for number in numbers(meter)]
    for lists in (([], settings), (assignments, [])):
        request = topics.CreateTopicsRequest([topics.CreatableTopic("t", -1, -1, *lists)])
        assert (await LargeCluster().send(meter, request)).decode().topics[0].error_code


@case(ApiKey.ALTER_CLIENT_QUOTAS)
async def one_entity_with_many_parts(meter: Meter) -> None:
    parts = [quotas.EntityData("user", str(number)) for number in numbers(meter)]
    request = quotas.AlterClientQuotasRequest([quotas.EntryData(parts)])
    response = await LargeCluster().send(meter, request)
    assert response.decode().entries[0].error_code == ErrorCode.INVALID_REQUEST
