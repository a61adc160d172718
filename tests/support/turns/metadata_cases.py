"""The most expensive requests that read the metadata."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from controller.decisions.quota_commands import ENTITIES_MAX
from controller.decisions.user_commands import CREDENTIALS_MAX
from ottla.core.hashing import coordinator_partition
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import describe_quorum_request as quorum
from ottla.protocol.messages.describe_acls_request import DescribeAclsRequest
from ottla.protocol.messages.describe_client_quotas_request import DescribeClientQuotasRequest
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_topic_partitions_request import (
    Cursor,
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from ottla.protocol.messages.describe_user_scram_credentials_request import (
    DescribeUserScramCredentialsRequest,
)
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.list_config_resources_request import ListConfigResourcesRequest
from ottla.protocol.messages.list_partition_reassignments_request import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopics,
)
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from tests.support.turns.large_cluster import ELEMENTS, PARTITIONS, RIGHTS, LargeCluster, topic_name
from tests.support.turns.measuring import Meter, case


@case(ApiKey.METADATA)
async def metadata_of_large_topics_for_many_clients(meter: Meter) -> None:
    """Redpanda's issues 4281 and 9249: one topic is large, and all clients ask after a change."""
    cluster = LargeCluster(meter.size(PARTITIONS, 30_000) // 10_000, 10_000)
    for version in (*range(14), 13) if meter.is_full else (13,):
        cluster.services.metadata.offset += 1
        request = MetadataRequest(None if version else [])
        response = await meter.send(cluster.services, ApiKey.METADATA, version, request, clients=4)
    assert sum(len(t.partitions) for t in response.decode().topics) == meter.size(
        PARTITIONS, 30_000
    )


@case(ApiKey.METADATA)
async def metadata_of_many_topics_with_many_rights(meter: Meter) -> None:
    """KAFKA-20667 and Redpanda's pull request 30816: each topic is authorized."""
    count = meter.size(PARTITIONS, 3_000)
    cluster = LargeCluster(count, rights=meter.size(RIGHTS, count))
    request = MetadataRequest(None, include_topic_authorized_operations=True)
    response = await meter.send(cluster.services, ApiKey.METADATA, 12, request)
    assert [topic.name for topic in response.decode().topics] == sorted(cluster.names[::2])


@case(ApiKey.METADATA)
async def metadata_of_unknown_topics(meter: Meter) -> None:
    topics = [
        MetadataRequestTopic(name=f"t{number}") for number in range(meter.size(ELEMENTS, 10_000))
    ]
    response = await meter.send(
        LargeCluster().services, ApiKey.METADATA, 12, MetadataRequest(topics)
    )
    assert len(response.decode().topics) == len(topics)


@case(
    ApiKey.DESCRIBE_TOPIC_PARTITIONS,
    ApiKey.LIST_CONFIG_RESOURCES,
    ApiKey.LIST_PARTITION_REASSIGNMENTS,
)
async def lists_of_all_topics(meter: Meter) -> None:
    cluster = LargeCluster(meter.size(PARTITIONS, 20_000))
    last = Cursor(sorted(cluster.names)[-2_000], 0)
    response = await cluster.send(meter, DescribeTopicPartitionsRequest([], 2_000, last))
    assert len(response.decode().topics) == 2_000
    response = await cluster.send(meter, ListConfigResourcesRequest([2]))
    assert [one.resource_name for one in response.decode().config_resources] == sorted(
        cluster.names
    )
    await cluster.send(meter, ListPartitionReassignmentsRequest(topics=None))


@case(ApiKey.DESCRIBE_TOPIC_PARTITIONS, ApiKey.LIST_PARTITION_REASSIGNMENTS)
async def requests_that_name_many_topics(meter: Meter) -> None:
    cluster = LargeCluster(1, 10_000)
    count = meter.size(ELEMENTS, 10_000)
    unknown = [TopicRequest(topic_name(number)) for number in range(1, count)]
    await cluster.send(meter, DescribeTopicPartitionsRequest(unknown))
    same = [ListPartitionReassignmentsTopics(cluster.names[0], [0])] * (count // 2)
    await cluster.send(meter, ListPartitionReassignmentsRequest(topics=same))


@case(ApiKey.DESCRIBE_CONFIGS)
async def settings_of_all_topics(meter: Meter) -> None:
    cluster = LargeCluster(meter.size(10_000, 1_000))
    resources = [DescribeConfigsResource(2, name, None) for name in cluster.names]
    response = await cluster.send(meter, DescribeConfigsRequest(resources, True, True))
    assert len(response.frame) > 3_000 * len(resources)


@case(ApiKey.DESCRIBE_ACLS)
async def all_rights(meter: Meter) -> None:
    """confluent-kafka-python's issue 2031: a tool reads all entries of a large cluster."""
    cluster = LargeCluster(rights=meter.size(RIGHTS))
    response = await cluster.send(meter, DescribeAclsRequest(1, None, 1, None, None, 1, 1))
    assert len(response.decode().resources) == meter.size(RIGHTS)


@case(ApiKey.DESCRIBE_CLIENT_QUOTAS, ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS)
async def all_quotas_and_users(meter: Meter) -> None:
    cluster = LargeCluster()
    credential = ScramCredential(b"salt", b"stored", b"server", 4096)
    for number in range(meter.size(CREDENTIALS_MAX)):
        cluster.state.scram_credentials[topic_name(number), ScramMechanism(1)] = credential
    for number in range(meter.size(ENTITIES_MAX, 5_000)):
        cluster.state.quotas[(("user", str(number)),)] = {"producer_byte_rate": 1.0}
    response = await cluster.send(meter, DescribeUserScramCredentialsRequest(None))
    assert len(response.decode().results) == len(cluster.state.scram_credentials)
    response = await cluster.send(meter, DescribeClientQuotasRequest())
    assert len(response.decode().entries) == len(cluster.state.quotas)


@case(ApiKey.FIND_COORDINATOR)
async def coordinators_of_many_groups(meter: Meter) -> None:
    cluster = LargeCluster(1, 50)
    topic = cluster.state.topics[cluster.state.topic_ids[cluster.names[0]]]
    cast(Any, cluster.services).groups = SimpleNamespace(
        topic=SimpleNamespace(metadata=topic),
        partition_of=lambda key: topic.partitions[coordinator_partition(key, 50)],
    )
    short = [str(number) for number in range(meter.size(ELEMENTS, 10_000))]
    for keys in (short, ["g" * 32_767] * 20):
        response = await cluster.send(meter, FindCoordinatorRequest(coordinator_keys=keys))
        assert {one.error_code for one in response.decode().coordinators} == {0}


@case(ApiKey.DESCRIBE_QUORUM)
async def quorum_of_many_partitions(meter: Meter) -> None:
    partitions = [quorum.PartitionData(0)] * meter.size(ELEMENTS, 5_000)
    request = quorum.DescribeQuorumRequest([quorum.TopicData("__cluster_metadata", partitions)])
    await LargeCluster().send(meter, request)
