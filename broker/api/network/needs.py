"""Which confirmation each Kafka API needs (SAFETY.md, rule 56). gate.py applies this table.

A broker that has lost contact with the controller may have been replaced as a leader or a
coordinator without its knowledge. A *confirmation* is the promise of the active controller, or of
the other brokers, that this has not happened. A request's *need* is the fact that must be confirmed
before the broker responds.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, Final, TypeAlias

from broker.api.configs.resources import BROKER_LOGGER_TYPE, BROKER_TYPE
from controller.metadata.state import ClusterState
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.call import Source
from ottla.protocol.extensions.archive_names import CONFIRMATION
from storage.process.slicing import paced
lazy from ottla.protocol.calls.table import CALLS
lazy from ottla.protocol.messages.describe_configs_request import DescribeConfigsRequest
lazy from ottla.protocol.messages.metadata_request import MetadataRequest

AnyRequest: TypeAlias = Any
"""A decoded request of any API. Its API key decides which fields it has."""


class RequiredConfirmation(Enum):
    """What must be confirmed before this broker serves a request.

    Without that confirmation, a broker that has replaced this one could contradict the response.
    """

    NOTHING = auto()
    """The request concerns only this process."""
    COMMITTED = auto()
    """The request does not wait: it reads or acknowledges only committed records, which a new
    leader also has. If a partition is known to be unconfirmed, its clients are sent to another
    broker.
    """
    COMMAND = auto()
    """The request does not wait, because the controller makes the decision.

    It is refused only if this broker is known to be isolated, and so could not forward it.
    """
    LEADER_READ = auto()
    LEADER_WRITE = auto()
    """This broker must be confirmed as the leader of the request's partitions."""
    COORDINATOR_READ = auto()
    COORDINATOR_WRITE = auto()
    """This broker must be confirmed as the coordinator of the request's groups or transactions."""
    SHARES = auto()
    """This broker must be confirmed as the leader of the share session's partitions. The handler
    knows which partitions these are.
    """
    MARKERS = auto()
    """This broker must be confirmed as the leader of the partitions of the transaction markers."""
    ALL_COORDINATORS = auto()
    """This broker must be confirmed to lead the partitions of the internal topics that its metadata
    assigns to it, and no others. Otherwise a list of its groups or transactions could be wrong.
    """
    COORDINATOR_ROUTES = auto()
    """The broker in the response must be confirmed as the coordinator of the request's groups or
    transactions.
    """
    METADATA = auto()
    """The metadata must be confirmed as current."""
    ROUTES = auto()
    """The request does not wait, because a client that is sent to a wrong leader gets an error
    there and retries. Leaders that are known to be unconfirmed are omitted from the Metadata
    response.
    """
    ABSENCE = auto()
    """Like ROUTES, but the response may report that a topic does not exist, which must be
    confirmed.
    """


NON_BLOCKING_CONFIRMATIONS: Final = frozenset(
    {RequiredConfirmation.COMMITTED, RequiredConfirmation.COMMAND, RequiredConfirmation.ROUTES}
)
"""The needs whose requests never wait for a confirmation."""
WRITE_CONFIRMATIONS: Final = frozenset(
    {
        RequiredConfirmation.LEADER_WRITE,
        RequiredConfirmation.COORDINATOR_WRITE,
        RequiredConfirmation.SHARES,
        RequiredConfirmation.MARKERS,
    }
)
"""The needs of requests that write. A broker that is allowed to serve only reads refuses these
requests.
"""

_APIS_BY_CONFIRMATION_NEED: Final = {
    RequiredConfirmation.NOTHING: """
        API_VERSIONS SASL_HANDSHAKE SASL_AUTHENTICATE GET_TELEMETRY_SUBSCRIPTIONS PUSH_TELEMETRY
        DESCRIBE_LOG_DIRS ALTER_REPLICA_LOG_DIRS""",
    RequiredConfirmation.COMMITTED: "FETCH PRODUCE",
    RequiredConfirmation.COMMAND: """
        CREATE_TOPICS DELETE_TOPICS CREATE_PARTITIONS ALTER_CONFIGS INCREMENTAL_ALTER_CONFIGS
        ALTER_CLIENT_QUOTAS ALTER_USER_SCRAM_CREDENTIALS CREATE_ACLS DELETE_ACLS
        CREATE_DELEGATION_TOKEN RENEW_DELEGATION_TOKEN EXPIRE_DELEGATION_TOKEN
        ALTER_PARTITION_REASSIGNMENTS ELECT_LEADERS UNREGISTER_BROKER UPDATE_FEATURES
        DESCRIBE_QUORUM ADD_RAFT_VOTER REMOVE_RAFT_VOTER UNREGISTER_CONTROLLER OTTLA_CALL""",
    RequiredConfirmation.LEADER_READ: "LIST_OFFSETS OFFSET_FOR_LEADER_EPOCH DESCRIBE_PRODUCERS",
    RequiredConfirmation.LEADER_WRITE: "DELETE_RECORDS",
    RequiredConfirmation.COORDINATOR_READ: """
        OFFSET_FETCH DESCRIBE_GROUPS CONSUMER_GROUP_DESCRIBE STREAMS_GROUP_DESCRIBE
        SHARE_GROUP_DESCRIBE DESCRIBE_SHARE_GROUP_OFFSETS DESCRIBE_TRANSACTIONS""",
    RequiredConfirmation.COORDINATOR_WRITE: """
        JOIN_GROUP SYNC_GROUP HEARTBEAT LEAVE_GROUP OFFSET_COMMIT OFFSET_DELETE DELETE_GROUPS
        CONSUMER_GROUP_HEARTBEAT STREAMS_GROUP_HEARTBEAT STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE
        SHARE_GROUP_HEARTBEAT ALTER_SHARE_GROUP_OFFSETS DELETE_SHARE_GROUP_OFFSETS
        INIT_PRODUCER_ID ADD_PARTITIONS_TO_TXN ADD_OFFSETS_TO_TXN TXN_OFFSET_COMMIT END_TXN""",
    RequiredConfirmation.ALL_COORDINATORS: "LIST_GROUPS LIST_TRANSACTIONS",
    RequiredConfirmation.SHARES: "SHARE_FETCH SHARE_ACKNOWLEDGE",
    RequiredConfirmation.MARKERS: "WRITE_TXN_MARKERS",
    RequiredConfirmation.COORDINATOR_ROUTES: "FIND_COORDINATOR",
    RequiredConfirmation.METADATA: """
        DESCRIBE_CLUSTER DESCRIBE_TOPIC_PARTITIONS DESCRIBE_CONFIGS
        LIST_CONFIG_RESOURCES DESCRIBE_CLIENT_QUOTAS DESCRIBE_USER_SCRAM_CREDENTIALS DESCRIBE_ACLS
        DESCRIBE_DELEGATION_TOKEN LIST_PARTITION_REASSIGNMENTS""",
    RequiredConfirmation.ROUTES: "METADATA",
}
REQUIRED_CONFIRMATION_BY_API: Final[Mapping[ApiKey, RequiredConfirmation]] = {
    ApiKey[name]: need
    for need, names in _APIS_BY_CONFIRMATION_NEED.items()
    for name in names.split()
}
"""The need of each API. `need_of` has the exceptions for single requests."""


def need_of(
    api_key: ApiKey, version: int, request: AnyRequest, state: ClusterState
) -> RequiredConfirmation:
    """Return what must be confirmed before this broker serves the request."""
    match api_key:
        case ApiKey.PRODUCE if request.acks != -1:
            return RequiredConfirmation.LEADER_WRITE
        case ApiKey.METADATA if _may_report_missing_topic(version, request, state):
            return RequiredConfirmation.ABSENCE
        case ApiKey.DESCRIBE_CONFIGS if _names_only_broker_resources(request):
            # `ottla doctor` must be able to ask an isolated broker for its problems.
            return RequiredConfirmation.NOTHING
        case ApiKey.OTTLA_CALL:
            return _confirmation_need_of_call(request.name)
        case ApiKey.INCREMENTAL_ALTER_CONFIGS if is_call_without_controller(api_key, request):
            return RequiredConfirmation.NOTHING
    return REQUIRED_CONFIRMATION_BY_API[api_key]


def _may_report_missing_topic(version: int, request: MetadataRequest, state: ClusterState) -> bool:
    """Return whether the response may imply that a topic does not exist.

    A list of all topics implies this for every topic that it lacks.
    """
    if request.topics is None or (version == 0 and not request.topics):
        return True
    return not all(
        topic.name in state.topic_ids or topic.topic_id in state.topics
        for topic in paced(request.topics)
    )


def _names_only_broker_resources(request: DescribeConfigsRequest) -> bool:
    kinds = (BROKER_TYPE, BROKER_LOGGER_TYPE)
    return all(resource.resource_type in kinds for resource in paced(request.resources))


def _confirmation_need_of_call(name: str) -> RequiredConfirmation:
    call = CALLS.get(name)
    # A call that is not in the table needs nothing.
    if call is None or call.reads_from is Source.BROKER:
        return RequiredConfirmation.NOTHING
    return (
        RequiredConfirmation.METADATA
        if call.reads_from is Source.METADATA
        else RequiredConfirmation.COMMAND
    )


def is_call_without_controller(api_key: ApiKey, request: AnyRequest) -> bool:
    """Return whether this is one of Ottla's own calls that must work without a controller."""
    if api_key is ApiKey.OTTLA_CALL:
        return _confirmation_need_of_call(request.name) is not RequiredConfirmation.COMMAND
    return (
        api_key is ApiKey.INCREMENTAL_ALTER_CONFIGS
        and len(request.resources) == 1
        and request.resources[0].resource_type == BROKER_TYPE
        and request.resources[0].resource_name.startswith(CONFIRMATION)
    )
