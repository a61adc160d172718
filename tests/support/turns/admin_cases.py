"""The most expensive requests that change the metadata, with an authorizer and an audit log."""

from __future__ import annotations

from controller.decisions.bounds import ITEMS_PER_COMMAND_MAX
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import add_raft_voter_request as add_voter
from ottla.protocol.messages import alter_client_quotas_request as quotas
from ottla.protocol.messages import alter_configs_request as old_configs
from ottla.protocol.messages import alter_partition_reassignments_request as moves
from ottla.protocol.messages import alter_user_scram_credentials_request as users
from ottla.protocol.messages import create_acls_request as create_acls
from ottla.protocol.messages import create_partitions_request as partitions
from ottla.protocol.messages import create_topics_request as topics
from ottla.protocol.messages import delete_acls_request as delete_acls
from ottla.protocol.messages import elect_leaders_request as elections
from ottla.protocol.messages import incremental_alter_configs_request as configs
from ottla.protocol.messages import update_features_request as features
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest
from tests.support.turns.large_cluster import ELEMENTS, PARTITIONS, RIGHTS, LargeCluster, topic_name
from tests.support.turns.measuring import Meter, case

WAIT_MS = 120_000


@case(ApiKey.CREATE_TOPICS, ApiKey.CREATE_PARTITIONS, ApiKey.DELETE_TOPICS)
async def many_new_topics(meter: Meter) -> None:
    cluster = LargeCluster(rights=1, may_use_all_topics=True)
    names = [topic_name(number) for number in range(meter.size(ITEMS_PER_COMMAND_MAX))]
    settings = [topics.CreatableTopicConfig("retention.ms", "1000")]
    wanted = [topics.CreatableTopic(name, 1, 1, [], settings) for name in names]
    await cluster.send(meter, topics.CreateTopicsRequest(wanted, WAIT_MS))
    assert len(cluster.state.topics) == len(names)
    more = [partitions.CreatePartitionsTopic(name, 2, None) for name in names]
    await cluster.send(meter, partitions.CreatePartitionsRequest(more, WAIT_MS))
    assert {len(topic.partitions) for topic in cluster.state.topics.values()} == {2}
    await cluster.send(meter, DeleteTopicsRequest([], names, WAIT_MS), 5)
    assert not cluster.state.topics


@case(ApiKey.CREATE_TOPICS)
async def more_new_topics_than_allowed(meter: Meter) -> None:
    count = meter.size(ELEMENTS, ITEMS_PER_COMMAND_MAX + 1)
    wanted = [topics.CreatableTopic(topic_name(number), 1, 1) for number in range(count)]
    response = await LargeCluster().send(meter, topics.CreateTopicsRequest(wanted, WAIT_MS))
    assert len(response.decode().topics) == count


@case(ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS)
async def many_settings(meter: Meter) -> None:
    cluster = LargeCluster(1)
    keys = [f"key-{number}" for number in range(meter.size(ITEMS_PER_COMMAND_MAX, 5_000))]
    old = [old_configs.AlterableConfig(key, "1") for key in keys]
    resources = [old_configs.AlterConfigsResource(2, cluster.names[0], old)]
    await cluster.send(meter, old_configs.AlterConfigsRequest(resources))
    long = [old_configs.AlterableConfig("follower.replication.throttled.replicas", "0:1," * 10**6)]
    resources = [old_configs.AlterConfigsResource(2, cluster.names[0], long)]
    response = await cluster.send(meter, old_configs.AlterConfigsRequest(resources))
    assert response.decode().responses[0].error_code == ErrorCode.INVALID_CONFIG
    changes = [configs.AlterableConfig("retention.ms", 0, "1")]
    same = [configs.AlterConfigsResource(2, "t", changes)] * meter.size(
        ITEMS_PER_COMMAND_MAX, 3_000
    )
    await cluster.send(meter, configs.IncrementalAlterConfigsRequest(same))


@case(ApiKey.CREATE_ACLS, ApiKey.DELETE_ACLS)
async def many_new_rights(meter: Meter) -> None:
    count = meter.size(ITEMS_PER_COMMAND_MAX, 2_000)
    cluster = LargeCluster(rights=meter.size(RIGHTS - count, 1))
    before = len(cluster.state.acls)
    entries = [create_acls.AclCreation(2, str(n), 3, "User:new", "*", 3, 3) for n in range(count)]
    await cluster.send(meter, create_acls.CreateAclsRequest(entries))
    assert len(cluster.state.acls) == before + count
    of_user = delete_acls.DeleteAclsFilter(1, None, 1, "User:new", None, 1, 1)
    response = await cluster.send(meter, delete_acls.DeleteAclsRequest([of_user]))
    assert len(response.decode().filter_results[0].matching_acls) == count


@case(ApiKey.ALTER_CLIENT_QUOTAS, ApiKey.ALTER_USER_SCRAM_CREDENTIALS, ApiKey.UPDATE_FEATURES)
async def many_quotas_users_and_features(meter: Meter) -> None:
    cluster = LargeCluster(rights=1)
    names = [str(number) for number in range(meter.size(ITEMS_PER_COMMAND_MAX, 2_000))]
    rate = [quotas.OpData("producer_byte_rate", 1.0)]
    entries = [quotas.EntryData([quotas.EntityData("user", name)], rate) for name in names]
    await cluster.send(meter, quotas.AlterClientQuotasRequest(entries))
    new = [users.ScramCredentialUpsertion(name, 2, 4096, b"salt", bytes(64)) for name in names]
    await cluster.send(meter, users.AlterUserScramCredentialsRequest([], new))
    assert len(cluster.state.quotas) == len(cluster.state.scram_credentials) == len(names)
    updates = [features.FeatureUpdateKey(name, 1) for name in names]
    await cluster.send(meter, features.UpdateFeaturesRequest(WAIT_MS, updates), 1)


@case(ApiKey.ALTER_PARTITION_REASSIGNMENTS, ApiKey.ELECT_LEADERS)
async def moves_and_elections_of_all_partitions(meter: Meter) -> None:
    cluster = LargeCluster(meter.size(PARTITIONS, 5_000) // 1_000, 1_000, rights=1)
    targets = [moves.ReassignablePartition(index, [3, 2, 1]) for index in range(400)]
    wanted = [moves.ReassignableTopic(name, targets) for name in cluster.names]
    response = await cluster.send(
        meter, moves.AlterPartitionReassignmentsRequest(WAIT_MS, topics=wanted)
    )
    assert len(response.decode().responses) == len(wanted)
    named = [elections.TopicPartitions(name, [*range(1_000)]) for name in cluster.names]
    for some in (None, named):
        await cluster.send(meter, elections.ElectLeadersRequest(0, some, WAIT_MS))


@case(ApiKey.ADD_RAFT_VOTER)
async def voter_with_many_listeners(meter: Meter) -> None:
    listeners = [add_voter.Listener(str(n), "h", 1) for n in range(meter.size(ELEMENTS, 10_000))]
    await LargeCluster().send(meter, add_voter.AddRaftVoterRequest(None, listeners=listeners))
