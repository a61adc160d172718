"""Each request that changes something, with its response, becomes one entry for each resource."""

from __future__ import annotations

from typing import Any

import pytest

from broker.api.audit.changes import CHANGE_SPECS, changed_resources
from broker.api.handlers import load_all_handlers
from broker.api.security.access import Operation
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages import (
    add_raft_voter_request,
    add_raft_voter_response,
    alter_client_quotas_request,
    alter_client_quotas_response,
    alter_partition_reassignments_request,
    alter_partition_reassignments_response,
    alter_replica_log_dirs_request,
    alter_replica_log_dirs_response,
    alter_user_scram_credentials_request,
    alter_user_scram_credentials_response,
    create_acls_request,
    create_acls_response,
    create_delegation_token_request,
    create_delegation_token_response,
    create_partitions_request,
    create_partitions_response,
    create_topics_request,
    create_topics_response,
    delete_acls_request,
    delete_acls_response,
    delete_groups_request,
    delete_groups_response,
    delete_records_request,
    delete_records_response,
    delete_topics_request,
    delete_topics_response,
    elect_leaders_request,
    elect_leaders_response,
    expire_delegation_token_request,
    expire_delegation_token_response,
    incremental_alter_configs_request,
    incremental_alter_configs_response,
    offset_delete_request,
    offset_delete_response,
    unregister_broker_request,
    unregister_broker_response,
    unregister_controller_request,
    unregister_controller_response,
    update_features_request,
    update_features_response,
)

EXISTS = ErrorCode.TOPIC_ALREADY_EXISTS
CASES: dict[str, tuple[ApiKey, Any, Any, list[tuple[str, Any, int, dict[str, Any]]]]] = {
    "topics in another order than their results": (
        ApiKey.CREATE_TOPICS,
        create_topics_request.CreateTopicsRequest(
            [
                create_topics_request.CreatableTopic(
                    "a", 3, 2, configs=[create_topics_request.CreatableTopicConfig("x", "secret")]
                ),
                create_topics_request.CreatableTopic("b", 1, 1),
            ]
        ),
        create_topics_response.CreateTopicsResponse(
            topics=[
                create_topics_response.CreatableTopicResult("b", error_code=EXISTS),
                create_topics_response.CreatableTopicResult("a"),
            ]
        ),
        [
            (
                "TOPIC",
                "a",
                0,
                {
                    "num_partitions": 3,
                    "replication_factor": 2,
                    "configs": [{"name": "x", "value": "(hidden)"}],
                },
            ),
            ("TOPIC", "b", EXISTS, {"num_partitions": 1, "replication_factor": 1}),
        ],
    ),
    "a topic that is deleted by its id": (
        ApiKey.DELETE_TOPICS,
        delete_topics_request.DeleteTopicsRequest(
            [delete_topics_request.DeleteTopicState(None, b"i" * 16)]
        ),
        delete_topics_response.DeleteTopicsResponse(
            responses=[delete_topics_response.DeletableTopicResult("a", b"i" * 16)]
        ),
        [("TOPIC", "a", 0, {})],
    ),
    "partitions": (
        ApiKey.CREATE_PARTITIONS,
        create_partitions_request.CreatePartitionsRequest(
            [create_partitions_request.CreatePartitionsTopic("a", 7, None)]
        ),
        create_partitions_response.CreatePartitionsResponse(
            results=[create_partitions_response.CreatePartitionsTopicResult("a")]
        ),
        [("TOPIC", "a", 0, {"count": 7})],
    ),
    "records, of which one partition has an error": (
        ApiKey.DELETE_RECORDS,
        delete_records_request.DeleteRecordsRequest(
            [
                delete_records_request.DeleteRecordsTopic(
                    "a",
                    [
                        delete_records_request.DeleteRecordsPartition(0, 10),
                        delete_records_request.DeleteRecordsPartition(1, 50),
                    ],
                )
            ]
        ),
        delete_records_response.DeleteRecordsResponse(
            topics=[
                delete_records_response.DeleteRecordsTopicResult(
                    "a",
                    [
                        delete_records_response.DeleteRecordsPartitionResult(0),
                        delete_records_response.DeleteRecordsPartitionResult(1, error_code=1),
                    ],
                )
            ]
        ),
        [
            ("TOPIC", "a", 0, {"partitions": [{"partition_index": 0, "offset": 10}]}),
            ("TOPIC", "a", 1, {"partitions": [{"partition_index": 1, "offset": 50}]}),
        ],
    ),
    "replicas": (
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        alter_partition_reassignments_request.AlterPartitionReassignmentsRequest(
            topics=[
                alter_partition_reassignments_request.ReassignableTopic(
                    "a", [alter_partition_reassignments_request.ReassignablePartition(0, [1, 2])]
                )
            ]
        ),
        alter_partition_reassignments_response.AlterPartitionReassignmentsResponse(
            error_code=ErrorCode.REQUEST_TIMED_OUT
        ),
        [
            (
                "TOPIC",
                "a",
                ErrorCode.REQUEST_TIMED_OUT,
                {"partitions": [{"partition_index": 0, "replicas": [1, 2]}]},
            )
        ],
    ),
    "leaders": (
        ApiKey.ELECT_LEADERS,
        elect_leaders_request.ElectLeadersRequest(topic_partitions=None),
        elect_leaders_response.ElectLeadersResponse(
            replica_election_results=[
                elect_leaders_response.ReplicaElectionResult(
                    "a", [elect_leaders_response.PartitionResult(3)]
                )
            ]
        ),
        [
            (
                "TOPIC",
                "a",
                0,
                {
                    "election_type": "PREFERRED",
                    "partition_result": [{"partition_id": 3, "error_code": 0}],
                },
            )
        ],
    ),
    "log directories": (
        ApiKey.ALTER_REPLICA_LOG_DIRS,
        alter_replica_log_dirs_request.AlterReplicaLogDirsRequest(
            [
                alter_replica_log_dirs_request.AlterReplicaLogDir(
                    "/disk2", [alter_replica_log_dirs_request.AlterReplicaLogDirTopic("a", [0])]
                )
            ]
        ),
        alter_replica_log_dirs_response.AlterReplicaLogDirsResponse(
            results=[
                alter_replica_log_dirs_response.AlterReplicaLogDirTopicResult(
                    "a", [alter_replica_log_dirs_response.AlterReplicaLogDirPartitionResult(0, 57)]
                )
            ]
        ),
        [("LOG_DIRECTORY", "/disk2", 57, {"topics": [{"name": "a", "partitions": [0]}]})],
    ),
    "settings of two kinds of resources with the same name": (
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        incremental_alter_configs_request.IncrementalAlterConfigsRequest(
            [
                incremental_alter_configs_request.AlterConfigsResource(
                    2,
                    "1",
                    [incremental_alter_configs_request.AlterableConfig("retention.ms", 1, None)],
                ),
                incremental_alter_configs_request.AlterConfigsResource(4, "1"),
            ]
        ),
        incremental_alter_configs_response.IncrementalAlterConfigsResponse(
            responses=[
                incremental_alter_configs_response.AlterConfigsResourceResponse(0, "", 2, "1"),
                incremental_alter_configs_response.AlterConfigsResourceResponse(40, "", 4, "1"),
            ]
        ),
        [
            (
                "TOPIC",
                "1",
                0,
                {"configs": [{"name": "retention.ms", "config_operation": "DELETE"}]},
            ),
            ("BROKER", "1", 40, {}),
        ],
    ),
    "quotas": (
        ApiKey.ALTER_CLIENT_QUOTAS,
        alter_client_quotas_request.AlterClientQuotasRequest(
            [
                alter_client_quotas_request.EntryData(
                    [
                        alter_client_quotas_request.EntityData("user", "alice"),
                        alter_client_quotas_request.EntityData("client-id", None),
                    ],
                    [alter_client_quotas_request.OpData("producer_byte_rate", 5.0, False)],
                )
            ]
        ),
        alter_client_quotas_response.AlterClientQuotasResponse(
            entries=[
                alter_client_quotas_response.EntryData(
                    0,
                    None,
                    [
                        alter_client_quotas_response.EntityData("user", "alice"),
                        alter_client_quotas_response.EntityData("client-id", None),
                    ],
                )
            ]
        ),
        [
            (
                "QUOTA",
                "user=alice,client-id=",
                0,
                {"ops": [{"key": "producer_byte_rate", "value": 5.0, "remove": False}]},
            )
        ],
    ),
    "users, without their passwords": (
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        alter_user_scram_credentials_request.AlterUserScramCredentialsRequest(
            [alter_user_scram_credentials_request.ScramCredentialDeletion("bob", 1)],
            [
                alter_user_scram_credentials_request.ScramCredentialUpsertion(
                    "alice", 2, 4096, b"salt", b"salted"
                )
            ],
        ),
        alter_user_scram_credentials_response.AlterUserScramCredentialsResponse(
            results=[
                alter_user_scram_credentials_response.AlterUserScramCredentialsResult("alice"),
                alter_user_scram_credentials_response.AlterUserScramCredentialsResult("bob", 91),
            ]
        ),
        [
            ("USER", "bob", 91, {"deletions": {"mechanism": "SCRAM_SHA_256"}}),
            (
                "USER",
                "alice",
                0,
                {"upsertions": {"mechanism": "SCRAM_SHA_512", "iterations": 4096}},
            ),
        ],
    ),
    "new rights": (
        ApiKey.CREATE_ACLS,
        create_acls_request.CreateAclsRequest(
            [
                create_acls_request.AclCreation(2, "a", 3, "User:alice", "*", 3, 3),
                create_acls_request.AclCreation(4, "kafka-cluster", 3, "User:alice", "*", 7, 3),
            ]
        ),
        create_acls_response.CreateAclsResponse(
            results=[
                create_acls_response.AclCreationResult(0),
                create_acls_response.AclCreationResult(42),
            ]
        ),
        [
            (
                "TOPIC",
                "a",
                0,
                {
                    "resource_pattern_type": "LITERAL",
                    "principal": "User:alice",
                    "host": "*",
                    "operation": "READ",
                    "permission_type": "ALLOW",
                },
            ),
            (
                "CLUSTER",
                "kafka-cluster",
                42,
                {
                    "resource_pattern_type": "LITERAL",
                    "principal": "User:alice",
                    "host": "*",
                    "operation": "ALTER",
                    "permission_type": "ALLOW",
                },
            ),
        ],
    ),
    "rights that a filter deletes": (
        ApiKey.DELETE_ACLS,
        delete_acls_request.DeleteAclsRequest(
            [delete_acls_request.DeleteAclsFilter(1, None, 1, "User:alice", None, 1, 1)]
        ),
        delete_acls_response.DeleteAclsResponse(
            filter_results=[
                delete_acls_response.DeleteAclsFilterResult(
                    matching_acls=[
                        delete_acls_response.DeleteAclsMatchingAcl(
                            0, None, 2, "a", 3, "User:alice", "*", 3, 3
                        )
                    ]
                )
            ]
        ),
        [
            (
                "ANY",
                None,
                0,
                {
                    "pattern_type_filter": "ANY",
                    "principal_filter": "User:alice",
                    "operation": "ANY",
                    "permission_type": "ANY",
                    "matching_acls": [
                        {
                            "error_code": 0,
                            "resource_type": "TOPIC",
                            "resource_name": "a",
                            "pattern_type": "LITERAL",
                            "principal": "User:alice",
                            "host": "*",
                            "operation": "READ",
                            "permission_type": "ALLOW",
                        }
                    ],
                },
            )
        ],
    ),
    "a token, without its secret": (
        ApiKey.CREATE_DELEGATION_TOKEN,
        create_delegation_token_request.CreateDelegationTokenRequest(),
        create_delegation_token_response.CreateDelegationTokenResponse(
            principal_type="User",
            principal_name="alice",
            expiry_timestamp_ms=9,
            token_id="t1",
            hmac=b"secret",
        ),
        [
            (
                "DELEGATION_TOKEN",
                "t1",
                0,
                {
                    "principal_type": "User",
                    "principal_name": "alice",
                    "issue_timestamp_ms": 0,
                    "expiry_timestamp_ms": 9,
                    "max_timestamp_ms": 0,
                },
            )
        ],
    ),
    "the end of a token": (
        ApiKey.EXPIRE_DELEGATION_TOKEN,
        expire_delegation_token_request.ExpireDelegationTokenRequest(b"secret", -1),
        expire_delegation_token_response.ExpireDelegationTokenResponse(62),
        [("DELEGATION_TOKEN", None, 62, {"expiry_time_period_ms": -1})],
    ),
    "groups": (
        ApiKey.DELETE_GROUPS,
        delete_groups_request.DeleteGroupsRequest(["g", "h"]),
        delete_groups_response.DeleteGroupsResponse(
            results=[
                delete_groups_response.DeletableGroupResult("h", 68),
                delete_groups_response.DeletableGroupResult("g"),
            ]
        ),
        [("GROUP", "g", 0, {}), ("GROUP", "h", 68, {})],
    ),
    "offsets": (
        ApiKey.OFFSET_DELETE,
        offset_delete_request.OffsetDeleteRequest(
            "g",
            [
                offset_delete_request.OffsetDeleteRequestTopic(
                    "a", [offset_delete_request.OffsetDeleteRequestPartition(2)]
                )
            ],
        ),
        offset_delete_response.OffsetDeleteResponse(
            topics=[
                offset_delete_response.OffsetDeleteResponseTopic(
                    "a", [offset_delete_response.OffsetDeleteResponsePartition(2)]
                )
            ]
        ),
        [("GROUP", "g", 0, {"topics": [{"name": "a", "partitions": [{"partition_index": 2}]}]})],
    ),
    "a former controller": (
        ApiKey.UNREGISTER_CONTROLLER,
        unregister_controller_request.UnregisterControllerRequest(3),
        unregister_controller_response.UnregisterControllerResponse(),
        [("CONTROLLER", 3, 0, {})],
    ),
    "a broker": (
        ApiKey.UNREGISTER_BROKER,
        unregister_broker_request.UnregisterBrokerRequest(3),
        unregister_broker_response.UnregisterBrokerResponse(),
        [("BROKER", 3, 0, {})],
    ),
    "features, with one error for all": (
        ApiKey.UPDATE_FEATURES,
        update_features_request.UpdateFeaturesRequest(
            feature_updates=[update_features_request.FeatureUpdateKey("metadata.version", 3)]
        ),
        update_features_response.UpdateFeaturesResponse(error_code=42),
        [
            (
                "FEATURE",
                "metadata.version",
                42,
                {"max_version_level": 3, "allow_downgrade": False, "upgrade_type": 1},
            )
        ],
    ),
    "a controller": (
        ApiKey.ADD_RAFT_VOTER,
        add_raft_voter_request.AddRaftVoterRequest(
            "cluster", voter_id=4, listeners=[add_raft_voter_request.Listener("RAFT", "h", 1)]
        ),
        add_raft_voter_response.AddRaftVoterResponse(),
        [
            (
                "CONTROLLER",
                4,
                0,
                {
                    "cluster_id": "cluster",
                    "listeners": [{"name": "RAFT", "host": "h", "port": 1}],
                    "ack_when_committed": True,
                },
            )
        ],
    ),
}


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_each_changed_resource_is_described(
    case: tuple[ApiKey, Any, Any, list[tuple[str, Any, int, dict[str, Any]]]],
) -> None:
    key, request, response, expected = case
    found = changed_resources(CHANGE_SPECS[key], request, response, 0)
    assert [(one.resource_type, one.name, one.error, one.change) for one in found] == expected


@pytest.mark.parametrize("key", CHANGE_SPECS, ids=lambda key: key.name)
def test_a_request_that_fails_as_a_whole_is_described_by_itself(key: ApiKey) -> None:
    request: Any = next((case[1] for case in CASES.values() if case[0] is key), None)
    if request is None:
        request = api_spec(key).request_type()
        if key is ApiKey.OTTLA_CALL:
            request.name = "/scrub/start"
        if CHANGE_SPECS[key].lists or CHANGE_SPECS[key].parts:
            assert list(changed_resources(CHANGE_SPECS[key], request, None, 7)) == []
            return
    found = list(changed_resources(CHANGE_SPECS[key], request, None, ErrorCode.REQUEST_TIMED_OUT))
    assert found
    assert {one.error for one in found} == {ErrorCode.REQUEST_TIMED_OUT}


def test_every_api_that_changes_something_has_a_row() -> None:
    changing = {Operation.CREATE, Operation.DELETE, Operation.ALTER, Operation.ALTER_CONFIGS}
    needed = {
        spec.api_key
        for spec in load_all_handlers()
        if any(one.operation in changing for one in spec.access)
        # A topic that these create on demand is not named in a list of changes.
        and spec.api_key not in (ApiKey.METADATA, ApiKey.STREAMS_GROUP_HEARTBEAT)
    }
    assert needed - CHANGE_SPECS.keys() == set()
