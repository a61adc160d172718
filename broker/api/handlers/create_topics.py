"""CreateTopics (key 19), versions 2–7.

    4   -1 as the number of partitions or replicas means the default (KIP-464); here in all versions
    5   the response describes the new topic and its settings (KIP-525), if the client may see them
    6   THROTTLING_QUOTA_EXCEEDED (KIP-599)
    7   topic ids

The request is forwarded to the controller. The response is sent when every live broker has applied
the change, or when the client's time-out expires. With a special topic setting, the request
recovers a deleted topic instead (deleted_topics.py).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from broker.api.configs.entries import SOURCE_TOPIC, BrokerConfigView
from broker.api.configs.tiering import check_tiering
from broker.api.configs.topic_policy import TopicPolicy
from broker.api.handlers.deleted_topics import authorize_undelete_request
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.quotas.client_quotas import MutationQuota
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.control.commands import await_controller, clamp_client_timeout_ms, duplicate_names
from broker.control.requests import NewTopic, TopicResult
from controller.decisions.bounds import check_item_count
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.dead_letter_topics import with_letter_retention
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC, collides_with_audit_topic
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.deleted_topics import UNDELETE
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.create_topics_response import (
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.settings import ControllerSettings

_STRICT_QUOTA_VERSION: Final = 6
_RESERVED_TOPIC: Final = "__cluster_metadata"
_DESCRIBE_CONFIGS_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE_CONFIGS,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="The settings of the new topic in the response. The topic is created without this right.",
)


async def handle(
    services: BrokerServices, context: RequestContext, request: CreateTopicsRequest
) -> CreateTopicsResponse:
    check_item_count(request.topics, "topics")
    duplicates = duplicate_names(topic.name for topic in request.topics)
    results = {
        name: _error_result(
            name, ErrorCode.INVALID_REQUEST, "the request names the topic more than once"
        )
        for name in duplicates
    }
    quota = MutationQuota(
        None if request.validate_only else services.quotas,
        context.quota_client(),
        is_strict=context.api_version >= _STRICT_QUOTA_VERSION,
    )
    policy = TopicPolicy(services, context.session)
    requested: dict[str, NewTopic] = {}
    topics = []
    for topic in paced(request.topics):
        if topic.name in duplicates:
            continue
        try:
            new_topic = _new_topic(topic)
            # Refuse tiered storage if this broker cannot provide it for the topic.
            check_tiering(services, topic.name, new_topic.configs, replace_all=True)
            if UNDELETE in new_topic.configs:
                new_topic = authorize_undelete_request(services, context.session, new_topic)
            else:
                policy.check_new_topic(new_topic)
            quota.charge(topic.name, _partition_count(new_topic, services.settings.controller))
            topics.append(new_topic)
            requested[topic.name] = new_topic
        except ProtocolError as error:
            results[topic.name] = _error_result(topic.name, error.code, error.message)
    if topics:
        timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
        try:
            outcomes = await await_controller(
                services.controller.create_topics(
                    topics, validate_only=request.validate_only, timeout_ms=timeout_ms
                ),
                timeout_ms,
            )
        except ProtocolError as error:
            results |= {name: _error_result(name, error.code, error.message) for name in requested}
        else:
            may_describe = PermissionChecker(
                services.authorizer, context.session, _DESCRIBE_CONFIGS_ACCESS
            )
            sources = _default_config_sources(services)
            results |= {
                result.name: _result(result, requested.get(result.name), may_describe, sources)
                for result in paced(outcomes)
            }
    for name, result in results.items():
        if result.error_code:
            quota.refund(name)
    return CreateTopicsResponse(quota.throttle_ms(), list(results.values()))


def fail(
    request: CreateTopicsRequest, version: int, code: ErrorCode, message: str | None
) -> CreateTopicsResponse:
    """Return a response with the same error for every topic."""
    return CreateTopicsResponse(
        topics=[_error_result(t.name, code, message) for t in paced(request.topics)]
    )


def _new_topic(topic: CreatableTopic) -> NewTopic:
    """Convert a requested topic for the controller. Raises ProtocolError if it is malformed."""
    if topic.name == _RESERVED_TOPIC:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"{_RESERVED_TOPIC} is reserved for the log of Kafka's controllers",
        )
    is_audit_undeletion = topic.name == AUDIT_TOPIC and any(
        config.name == UNDELETE for config in paced(topic.configs)
    )
    if collides_with_audit_topic(topic.name) and not is_audit_undeletion:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"{AUDIT_TOPIC} is reserved for the audit log: brokers create it at the first change",
        )
    assignments = None
    if topic.assignments:
        if topic.num_partitions != -1 or topic.replication_factor != -1:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                "give either an assignment of replicas, or numbers of partitions and replicas",
            )
        assignments = {a.partition_index: tuple(a.broker_ids) for a in paced(topic.assignments)}
        if len(assignments) != len(topic.assignments):
            raise ProtocolError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT, "the assignment names a partition twice"
            )
    # If a setting is given twice, its last value applies, as in Kafka.
    configs = {config.name: config.value for config in paced(topic.configs)}
    return NewTopic(
        topic.name,
        topic.num_partitions,
        topic.replication_factor,
        assignments,
        configs if UNDELETE in configs else with_letter_retention(topic.name, configs),
    )


def _partition_count(topic: NewTopic, settings: ControllerSettings) -> int:
    if topic.assignments is not None:
        return len(topic.assignments)
    return settings.num_partitions if topic.partition_count == -1 else topic.partition_count


def _default_config_sources(services: BrokerServices) -> dict[str, int]:
    """Return the source that DescribeConfigs reports for each setting that a topic does not set."""
    settings, state = services.settings, services.metadata.state
    factor = settings.default_replication_factor(state)
    view = BrokerConfigView(services.node_id, settings, state, factor)
    return {
        name: view.resource_entry(config, {}, SOURCE_TOPIC).config_source
        for name, config in TOPIC_CONFIGS.items()
    }


def _result(
    result: TopicResult,
    requested: NewTopic | None,
    may_describe: PermissionChecker,
    sources: Mapping[str, int],
) -> CreatableTopicResult:
    """Return one topic's entry.

    `sources` has the config source of each setting that the request did not set.
    """
    if result.code != ErrorCode.NONE:
        return _error_result(result.name, result.code, result.message)
    if not may_describe.covers(result.name):
        return CreatableTopicResult(
            name=result.name,
            topic_id=result.topic_id,
            error_message=None,
            topic_config_error_code=int(ErrorCode.TOPIC_AUTHORIZATION_FAILED),
        )
    explicit_names = () if requested is None else requested.configs
    return CreatableTopicResult(
        name=result.name,
        topic_id=result.topic_id,
        error_message=None,
        num_partitions=result.partition_count,
        replication_factor=result.replication_factor,
        configs=[
            CreatableTopicConfigs(
                name, value, config_source=SOURCE_TOPIC if name in explicit_names else sources[name]
            )
            for name, value in sorted(result.configs.items())
        ],
    )


def _error_result(name: str, code: ErrorCode, message: str | None) -> CreatableTopicResult:
    return CreatableTopicResult(name=name, error_code=int(code), error_message=message, configs=[])


HANDLER = HandlerSpec(
    ApiKey.CREATE_TOPICS,
    2,
    7,
    handle,
    fail,
    access=(
        RequiredAccess(Operation.CREATE, ResourceType.TOPIC, or_cluster_operation=Operation.CREATE),
        _DESCRIBE_CONFIGS_ACCESS,
    ),
    throttles_in_response=True,
    always_runs_in_time_slices=True,
)
