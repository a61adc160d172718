"""A request for each right that Apache Kafka 4.4 requires, from its KafkaApis and ControllerApis.

A request needs all of its rights. Several rights in one line replace each other.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass, replace
from typing import Any, Final, TypeAlias

import pytest

from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.share_fetch_request import ShareFetchRequest
from ottla.record.build import build_batch
from tests.property.protocol_trees import SCHEMAS, build
from tests.support.broker.willing_broker import GROUP, MEMBER, OWNER, TOKEN, TOPIC, TRANSACTION

Right: TypeAlias = tuple[Operation, ResourceType, str]
NEW_TOPIC: Final = "invoices"


@dataclass(frozen=True)
class Need:
    """One of these rights."""

    rights: tuple[Right, ...]
    code: ErrorCode
    """The error of a client without it."""
    omits_unauthorized: bool = False
    """There is no error. The response has less."""
    is_for_response: bool = False
    """The change that the request asks for needs no such right."""
    status: str = ""
    """There is no error. The response has a status with this text."""


@dataclass(frozen=True)
class Case:
    """A request in one version, as a tree of its fields, and what its client needs."""

    key: ApiKey
    version: int
    request: dict[str, Any]
    needs: tuple[Need, ...]
    code: ErrorCode = ErrorCode.NONE
    """What a client with all rights gets."""
    in_share_session: bool = False
    """The request follows `SHARE_OPENING`, and names its topic by id."""

    def message(self, topic_id: bytes = b"") -> Any:
        schema = SCHEMAS[api_spec(self.key).request_type.__name__]
        message = build(schema, schema.root, {"timeout_ms": 10_000, **self.request})
        if self.in_share_session:
            message.topics[0].topic_id = topic_id
        return message


def topic(operation: Operation, *others: Right, name: str = TOPIC) -> Need:
    right = (operation, ResourceType.TOPIC, name)
    return Need((right, *others), ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def group(operation: Operation, *others: Right) -> Need:
    right = (operation, ResourceType.GROUP, GROUP)
    return Need((right, *others), ErrorCode.GROUP_AUTHORIZATION_FAILED)


def transaction(operation: Operation) -> Need:
    right = (operation, ResourceType.TRANSACTIONAL_ID, TRANSACTION)
    return Need((right,), ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)


def cluster(operation: Operation, *others: Right) -> Need:
    right = on_cluster(operation)
    return Need((right, *others), ErrorCode.CLUSTER_AUTHORIZATION_FAILED)


def token(*rights: Right) -> Need:
    return Need(rights, ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)


def on_cluster(operation: Operation) -> Right:
    return operation, ResourceType.CLUSTER, CLUSTER_NAME


def hidden(need: Need) -> Need:
    return replace(need, omits_unauthorized=True)


def _partitions(name: str = "name", **partition: Any) -> list[dict[str, Any]]:
    return [{name: TOPIC, "partitions": [partition]}]


def _records(**batch: Any) -> list[dict[str, Any]]:
    records = build_batch([(None, b"value", (), 0)], **batch)
    return [{"name": TOPIC, "partition_data": [{"index": 0, "records": records}]}]


_TXN: Final = {"transactional_id": TRANSACTION, "producer_id": 7, "producer_epoch": 0}
_ADDED: Final = [{"name": TOPIC, "partitions": [0]}]
_SETTING: Final = [{"name": "retention.ms", "value": "1"}]
_OF_GROUP: Final = [{"name": "consumer.session.timeout.ms", "value": "45000"}]
_OF_BROKER: Final = [{"name": "log.retention.ms", "value": "1"}]
_PRODUCED: Final = _records()
_IDEMPOTENT: Final = _records(producer_id=7, producer_epoch=0, base_sequence=0)
_IN_TRANSACTION: Final = _records(
    producer_id=7, producer_epoch=0, base_sequence=0, transactional=True
)
_TO_COMMIT: Final = _partitions(partition_index=0, committed_offset=5)
_ACL: Final = {
    "resource_type": 2,
    "resource_name": TOPIC,
    "resource_pattern_type": 3,
    "principal": "User:alice",
    "host": "*",
    "operation": 3,
    "permission_type": 3,
}
_ANY_ACL: Final = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}
SHARE_OPENING: Final = (ApiKey.SHARE_FETCH, 2, ShareFetchRequest(GROUP, MEMBER, 0))
_ACCEPTED: Final = {
    "group_id": GROUP,
    "member_id": MEMBER,
    "share_session_epoch": 1,
    "topics": [{"partitions": [{"acknowledgement_batches": [{"acknowledge_types": [1]}]}]}],
}
_STREAMS_JOIN: Final = {
    "group_id": GROUP,
    "member_id": MEMBER,
    "rebalance_timeout_ms": 60_000,
    "process_id": "p",
    "topology": {"subtopologies": [{"subtopology_id": "0", "source_topics": [TOPIC]}]},
    "active_tasks": [],
    "standby_tasks": [],
    "warmup_tasks": [],
}

Op = Operation

STREAMS_JOIN: Final = Case(
    ApiKey.STREAMS_GROUP_HEARTBEAT,
    1,
    _STREAMS_JOIN,
    (
        group(Op.READ),
        topic(Op.DESCRIBE),
        replace(
            topic(Op.CREATE, on_cluster(Op.CREATE), name=NEW_TOPIC),
            omits_unauthorized=True,
            status="CREATE",
        ),
    ),
)

CASES: Final = (
    Case(ApiKey.PRODUCE, 12, {"acks": 1, "topic_data": _PRODUCED}, (topic(Op.WRITE),)),
    Case(
        ApiKey.PRODUCE,
        12,
        {"transactional_id": TRANSACTION, "acks": -1, "topic_data": _IN_TRANSACTION},
        (transaction(Op.WRITE), topic(Op.WRITE)),
    ),
    Case(ApiKey.PRODUCE, 12, {"acks": -1, "topic_data": _IDEMPOTENT}, (topic(Op.WRITE),)),
    Case(
        ApiKey.FETCH,
        12,
        {"max_bytes": 9, "topics": _partitions("topic", partition=0, partition_max_bytes=9)},
        (topic(Op.READ),),
    ),
    Case(
        ApiKey.LIST_OFFSETS,
        11,
        {"topics": _partitions(partition_index=0, timestamp=-1)},
        (topic(Op.DESCRIBE),),
    ),
    Case(ApiKey.METADATA, 12, {"topics": [{"name": TOPIC}]}, (topic(Op.DESCRIBE),)),
    Case(ApiKey.METADATA, 12, {"topics": None}, (hidden(topic(Op.DESCRIBE)),)),
    Case(
        ApiKey.METADATA,
        12,
        {"topics": [{"name": NEW_TOPIC}], "allow_auto_topic_creation": True},
        (
            topic(Op.DESCRIBE, name=NEW_TOPIC),
            topic(Op.CREATE, on_cluster(Op.CREATE), name=NEW_TOPIC),
        ),
        ErrorCode.LEADER_NOT_AVAILABLE,
    ),
    Case(
        ApiKey.METADATA,
        10,
        {"topics": [], "include_cluster_authorized_operations": True},
        (hidden(cluster(Op.DESCRIBE)),),
    ),
    Case(
        ApiKey.OFFSET_COMMIT,
        9,
        {"group_id": GROUP, "topics": _TO_COMMIT},
        (group(Op.READ), topic(Op.READ)),
    ),
    Case(
        ApiKey.OFFSET_FETCH,
        9,
        {"groups": [{"group_id": GROUP, "topics": [{"name": TOPIC, "partition_indexes": [0]}]}]},
        (group(Op.DESCRIBE), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.OFFSET_FETCH,
        9,
        {"groups": [{"group_id": GROUP, "topics": None}]},
        (group(Op.DESCRIBE), hidden(topic(Op.DESCRIBE))),
    ),
    Case(
        ApiKey.FIND_COORDINATOR,
        5,
        {"key_type": 0, "coordinator_keys": [GROUP]},
        (group(Op.DESCRIBE),),
    ),
    Case(
        ApiKey.FIND_COORDINATOR,
        5,
        {"key_type": 1, "coordinator_keys": [TRANSACTION]},
        (transaction(Op.DESCRIBE),),
    ),
    Case(
        ApiKey.FIND_COORDINATOR,
        6,
        {"key_type": 2, "coordinator_keys": [f"{GROUP}:AAECAwQFBgcICQoLDA0ODw:0"]},
        (cluster(Op.CLUSTER_ACTION),),
    ),
    Case(ApiKey.JOIN_GROUP, 9, {"group_id": GROUP}, (group(Op.READ),)),
    Case(ApiKey.HEARTBEAT, 4, {"group_id": GROUP}, (group(Op.READ),)),
    Case(
        ApiKey.LEAVE_GROUP,
        5,
        {"group_id": GROUP, "members": [{"member_id": MEMBER}]},
        (group(Op.READ),),
    ),
    Case(
        ApiKey.SYNC_GROUP,
        5,
        {"group_id": GROUP, "protocol_type": "consumer", "protocol_name": "range"},
        (group(Op.READ),),
    ),
    Case(ApiKey.DESCRIBE_GROUPS, 6, {"groups": [GROUP]}, (group(Op.DESCRIBE),)),
    Case(ApiKey.LIST_GROUPS, 5, {}, (hidden(group(Op.DESCRIBE, on_cluster(Op.DESCRIBE))),)),
    Case(
        ApiKey.CREATE_TOPICS,
        7,
        {"topics": [{"name": NEW_TOPIC, "num_partitions": 1, "replication_factor": 1}]},
        (
            topic(Op.CREATE, on_cluster(Op.CREATE), name=NEW_TOPIC),
            replace(topic(Op.DESCRIBE_CONFIGS, name=NEW_TOPIC), is_for_response=True),
        ),
    ),
    Case(
        ApiKey.DELETE_TOPICS,
        6,
        {"topics": [{"name": TOPIC}]},
        (topic(Op.DELETE, on_cluster(Op.DELETE)),),
    ),
    Case(
        ApiKey.DELETE_TOPICS,
        6,
        {"topics": [{"name": NEW_TOPIC}]},
        (topic(Op.DESCRIBE, on_cluster(Op.DELETE), name=NEW_TOPIC),),
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ),
    Case(
        ApiKey.DELETE_RECORDS,
        2,
        {"topics": _partitions(partition_index=0, offset=0)},
        (topic(Op.DELETE),),
    ),
    Case(ApiKey.INIT_PRODUCER_ID, 5, {"transactional_id": TRANSACTION}, (transaction(Op.WRITE),)),
    Case(
        ApiKey.INIT_PRODUCER_ID,
        5,
        {"transactional_id": None},
        (cluster(Op.IDEMPOTENT_WRITE, (Op.WRITE, ResourceType.TOPIC, "*")),),
    ),
    Case(
        ApiKey.OFFSET_FOR_LEADER_EPOCH,
        4,
        {"topics": _partitions("topic", partition=0, leader_epoch=1)},
        (topic(Op.DESCRIBE, on_cluster(Op.CLUSTER_ACTION)),),
    ),
    Case(
        ApiKey.ADD_PARTITIONS_TO_TXN,
        3,
        {f"v3_and_below_{name}": value for name, value in {**_TXN, "topics": _ADDED}.items()},
        (transaction(Op.WRITE), topic(Op.WRITE)),
    ),
    Case(
        ApiKey.ADD_PARTITIONS_TO_TXN,
        5,
        {"transactions": [{**_TXN, "topics": _ADDED}]},
        (cluster(Op.CLUSTER_ACTION),),
    ),
    Case(
        ApiKey.ADD_OFFSETS_TO_TXN,
        4,
        {**_TXN, "group_id": GROUP},
        (transaction(Op.WRITE), group(Op.READ)),
    ),
    Case(ApiKey.END_TXN, 5, {**_TXN, "committed": True}, (transaction(Op.WRITE),)),
    Case(
        ApiKey.WRITE_TXN_MARKERS,
        2,
        {"markers": [{"producer_id": 7, "topics": [{"name": TOPIC, "partition_indexes": [0]}]}]},
        (cluster(Op.CLUSTER_ACTION, on_cluster(Op.ALTER)),),
    ),
    Case(
        ApiKey.TXN_OFFSET_COMMIT,
        5,
        {**_TXN, "group_id": GROUP, "topics": _TO_COMMIT},
        (transaction(Op.WRITE), group(Op.READ), topic(Op.READ)),
    ),
    Case(ApiKey.DESCRIBE_ACLS, 3, _ANY_ACL, (cluster(Op.DESCRIBE),)),
    Case(ApiKey.CREATE_ACLS, 3, {"creations": [_ACL]}, (cluster(Op.ALTER),)),
    Case(ApiKey.DELETE_ACLS, 3, {"filters": [_ANY_ACL]}, (cluster(Op.ALTER),)),
    *(
        Case(
            key,
            version,
            {"resources": [{"resource_type": kind, "resource_name": name, **configs}]},
            (need(operation),),
        )
        for need, kind, name, settings in (
            (topic, 2, TOPIC, _SETTING),
            (group, 32, GROUP, _OF_GROUP),
            (cluster, 4, "1", _OF_BROKER),
            (cluster, 16, "all-clients", [{"name": "interval.ms", "value": "60000"}]),
        )
        for key, version, operation, configs in (
            (ApiKey.DESCRIBE_CONFIGS, 4, Op.DESCRIBE_CONFIGS, {}),
            (ApiKey.ALTER_CONFIGS, 2, Op.ALTER_CONFIGS, {"configs": settings}),
            (ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, Op.ALTER_CONFIGS, {"configs": settings}),
        )
    ),
    Case(
        ApiKey.ALTER_REPLICA_LOG_DIRS,
        2,
        {"dirs": [{"path": "/a", "topics": _ADDED}]},
        (cluster(Op.ALTER),),
    ),
    Case(ApiKey.DESCRIBE_LOG_DIRS, 5, {"topics": None}, (cluster(Op.DESCRIBE),)),
    Case(ApiKey.DESCRIBE_LOG_DIRS, 2, {"topics": None}, (hidden(cluster(Op.DESCRIBE)),)),
    Case(
        ApiKey.CREATE_PARTITIONS,
        3,
        {"topics": [{"name": TOPIC, "count": 2, "assignments": None}]},
        (topic(Op.ALTER),),
    ),
    Case(
        ApiKey.CREATE_DELEGATION_TOKEN,
        3,
        {"owner_principal_type": "User", "owner_principal_name": "alice", "max_lifetime_ms": -1},
        (token((Op.CREATE_TOKENS, ResourceType.USER, OWNER)),),
    ),
    Case(
        ApiKey.DESCRIBE_DELEGATION_TOKEN,
        3,
        {"owners": None},
        (
            hidden(
                token(
                    (Op.DESCRIBE, ResourceType.DELEGATION_TOKEN, TOKEN),
                    (Op.DESCRIBE_TOKENS, ResourceType.USER, OWNER),
                )
            ),
        ),
    ),
    Case(ApiKey.DELETE_GROUPS, 2, {"groups_names": [GROUP]}, (group(Op.DELETE),)),
    Case(ApiKey.ELECT_LEADERS, 2, {"topic_partitions": None}, (cluster(Op.ALTER),)),
    Case(
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        1,
        {"topics": _partitions(partition_index=0, replicas=[1])},
        (cluster(Op.ALTER),),
    ),
    Case(ApiKey.LIST_PARTITION_REASSIGNMENTS, 0, {"topics": None}, (cluster(Op.DESCRIBE),)),
    Case(
        ApiKey.OFFSET_DELETE,
        0,
        {"group_id": GROUP, "topics": _partitions(partition_index=0)},
        (group(Op.DELETE), topic(Op.READ)),
    ),
    Case(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, {}, (cluster(Op.DESCRIBE_CONFIGS),)),
    Case(
        ApiKey.ALTER_CLIENT_QUOTAS,
        1,
        {"entries": [{"entity": [{"entity_type": "user", "entity_name": "alice"}], "ops": []}]},
        (cluster(Op.ALTER_CONFIGS),),
    ),
    Case(
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        0,
        {"users": [{"name": "alice"}]},  # Kafka does not answer a refused request for all
        (cluster(Op.DESCRIBE),),
    ),
    Case(
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        0,
        {"deletions": [{"name": "alice", "mechanism": 1}]},
        (cluster(Op.ALTER),),
    ),
    Case(
        ApiKey.DESCRIBE_QUORUM,
        2,
        {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]},
        (cluster(Op.DESCRIBE),),
    ),
    Case(
        ApiKey.UPDATE_FEATURES,
        2,
        {"feature_updates": [{"feature": "metadata.version", "max_version_level": 1}]},
        (cluster(Op.ALTER),),
    ),
    Case(
        ApiKey.DESCRIBE_CLUSTER,
        2,
        {"include_cluster_authorized_operations": True},
        (hidden(cluster(Op.DESCRIBE)),),
    ),
    Case(
        ApiKey.DESCRIBE_PRODUCERS,
        0,
        {"topics": [{"name": TOPIC, "partition_indexes": [0]}]},
        (topic(Op.READ),),
    ),
    Case(ApiKey.UNREGISTER_CONTROLLER, 0, {"controller_id": 3}, (cluster(Op.ALTER),)),
    Case(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 3}, (cluster(Op.ALTER),)),
    Case(
        ApiKey.DESCRIBE_TRANSACTIONS,
        0,
        {"transactional_ids": [TRANSACTION]},
        (transaction(Op.DESCRIBE), hidden(topic(Op.DESCRIBE))),
    ),
    Case(ApiKey.LIST_TRANSACTIONS, 2, {}, (hidden(transaction(Op.DESCRIBE)),)),
    Case(
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        1,
        {"group_id": GROUP, "member_id": MEMBER, "subscribed_topic_names": [TOPIC]},
        (group(Op.READ), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.CONSUMER_GROUP_DESCRIBE,
        1,
        {"group_ids": [GROUP]},
        (group(Op.DESCRIBE), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.SHARE_GROUP_HEARTBEAT,
        1,
        {"group_id": GROUP, "member_id": MEMBER, "subscribed_topic_names": [TOPIC]},
        (group(Op.READ), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.SHARE_GROUP_DESCRIBE,
        1,
        {"group_ids": [GROUP]},
        (group(Op.DESCRIBE), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
        0,
        {"groups": [{"group_id": GROUP, "topics": [{"topic_name": TOPIC, "partitions": [0]}]}]},
        (group(Op.DESCRIBE), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
        0,
        {"groups": [{"group_id": GROUP, "topics": None}]},
        (group(Op.DESCRIBE), hidden(topic(Op.DESCRIBE))),
    ),
    Case(
        ApiKey.ALTER_SHARE_GROUP_OFFSETS,
        0,
        {"group_id": GROUP, "topics": _partitions("topic_name", partition_index=0)},
        (group(Op.READ), topic(Op.READ)),
    ),
    Case(
        ApiKey.DELETE_SHARE_GROUP_OFFSETS,
        0,
        {"group_id": GROUP, "topics": [{"topic_name": TOPIC}]},
        (group(Op.DELETE), topic(Op.READ)),
    ),
    *(
        Case(
            key,
            2,
            _ACCEPTED,
            (group(Op.READ), topic(Op.READ)),
            ErrorCode.INVALID_RECORD_STATE,
            in_share_session=True,
        )
        for key in (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)
    ),
    STREAMS_JOIN,
    Case(
        ApiKey.STREAMS_GROUP_DESCRIBE,
        1,
        {"group_ids": [GROUP]},
        (group(Op.DESCRIBE), topic(Op.DESCRIBE)),
    ),
    Case(
        ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
        0,
        {"group_id": GROUP, "member_id": MEMBER},
        (group(Op.READ),),
    ),
    Case(ApiKey.LIST_CONFIG_RESOURCES, 1, {}, (cluster(Op.DESCRIBE_CONFIGS),)),
    Case(
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        0,
        {"topics": [{"name": TOPIC}], "response_partition_limit": 9},
        (topic(Op.DESCRIBE),),
    ),
    Case(
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        0,
        {"topics": [], "response_partition_limit": 9},
        (hidden(topic(Op.DESCRIBE)),),
    ),
    Case(
        ApiKey.ADD_RAFT_VOTER,
        1,
        {
            "cluster_id": None,
            "voter_id": 4,
            "listeners": [{"name": "RAFT", "host": "h", "port": 1}],
        },
        (cluster(Op.ALTER),),
    ),
    Case(ApiKey.REMOVE_RAFT_VOTER, 0, {"cluster_id": None, "voter_id": 3}, (cluster(Op.ALTER),)),
)


def _shown(case: Case, *rights: Right) -> str:
    """The name of a test, such as ``FETCH-12 READ-TOPIC``."""
    names = (f"{operation.name}-{resource.name}" for operation, resource, _ in rights)
    return " ".join([f"{case.key.name}-{case.version}", *names])


SUFFICIENT: Final = [
    pytest.param(case, rights, id=_shown(case, *rights))
    for case in CASES
    for rights in itertools.product(*(need.rights for need in case.needs))
]
"""Each request with rights that are just enough for it."""
MISSING: Final = [
    pytest.param(case, need, id=_shown(case, *need.rights)) for case in CASES for need in case.needs
]
"""Each request with one of its needs."""


def allowed(principal: str, *rights: Right) -> list[Acl]:
    """One entry for each right."""
    return [_entry(principal, AclPermission.ALLOW, right) for right in rights]


def allowed_all_but(principal: str, *rights: Right) -> list[Acl]:
    """The entries of a client that may do everything except `rights`."""
    everything = [
        (Operation.ALL, resource, CLUSTER_NAME if resource is ResourceType.CLUSTER else WILDCARD)
        for resource in (
            ResourceType.TOPIC,
            ResourceType.GROUP,
            ResourceType.CLUSTER,
            ResourceType.TRANSACTIONAL_ID,
            ResourceType.DELEGATION_TOKEN,
            ResourceType.USER,
        )
    ]
    denied = [_entry(principal, AclPermission.DENY, right) for right in rights]
    return allowed(principal, *everything) + denied


def _entry(principal: str, permission: AclPermission, right: Right) -> Acl:
    operation, resource, name = right
    return Acl(resource, PatternType.LITERAL, name, principal, WILDCARD, operation, permission)
