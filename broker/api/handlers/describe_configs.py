"""DescribeConfigs (key 32), versions 1–4: the settings of topics, groups, subscriptions to
client metrics, this broker and its loggers.

    1   where a value comes from, and its synonyms (KIP-226)
    3   types and documentation

Each setting has its value and its synonyms, which are all of its values in order of precedence
(configs/entries.py). A broker reports only its own settings. An empty broker name requests the
settings that were changed for all brokers at run time. Settings that a node reads from its file
when it starts are read-only. The value of a secret is never reported.

Clients cannot connect to a controller-only node. They can ask any broker for the software version
of such a node. The broker asks the active controller, which tracks the version of each voter.

A request for a group can also name pseudo-settings. They report a share group's unfinished
deliveries (`ShareInFlightConfigEntries`), or how long a consumer has been idle (silence.py). Some
reserved names of topics and brokers select admin requests that only Ottla has, which older clients
send in this form (calls/old_form.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final, TypeAlias

from broker.api.configs.entries import (
    SOURCE_CLIENT_METRICS,
    SOURCE_GROUP,
    SOURCE_TOPIC,
    BrokerConfigView,
    controller_version_entries,
    node_status_entry,
)
from broker.api.configs.loggers import describe_loggers
from broker.api.configs.resources import (
    BROKER_LOGGER_TYPE,
    GROUP_TYPE,
    access_to_configs,
    check_access,
    check_name,
    resource_kind_of,
)
from broker.api.handlers.silence import consumer_idle_time_entries
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, ResourceType
from broker.api.security.visible_topics import TopicNameMasker
from broker.control.commands import await_controller
from broker.shares.state.interfaces import SharePartitionKey
from controller.decisions.bounds import check_item_count
from controller.metadata.rules import replicates_by_default
from controller.metadata.state import ALL_BROKERS, CLIENT_METRICS, GROUP, MIN_INSYNC_REPLICAS, TOPIC
from ottla.core.configs.client_metrics_configs import CLIENT_METRICS_CONFIGS
from ottla.core.configs.config_spec import ConfigType
from ottla.core.configs.group_configs import (
    DEAD_LETTER_COPY_RECORD_ENABLE,
    DEAD_LETTER_TOPIC_NAME,
    GROUP_CONFIGS,
)
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.definitions import default_min_isr
from ottla.core.health.host import HOST_SETTING
from ottla.core.health.left_out_series import LACKS_TOKEN_SETTING, LEFT_OUT_SETTING
from ottla.core.health.load import LOAD_SETTING
from ottla.core.health.problems import PROBLEMS_SETTING, encode_problems
from ottla.core.security.accounts import USERS
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.archive_names import MIRROR_SETTING, RETENTION_SUSPENDED
from ottla.protocol.extensions.deleted_topics import LISTING
from ottla.protocol.extensions.hidden import HIDDEN
from ottla.protocol.extensions.in_flight import ENTRIES_PER_REQUEST_MAX, InFlight, partition_named
from ottla.protocol.extensions.registry_address import REGISTRY
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from storage.process.slicing import paced, pause
lazy from broker.api.configs.host import host_report
lazy from broker.api.handlers.calls import old_form
lazy from broker.api.handlers.calls.old_form import describe_whether_acls_hide_entries
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from controller.generated import control_pb2


class ShareInFlightConfigEntries:
    """Creates the entries that report a share group's records in flight, for one request.

    The entries show a group's progress, so they also need the rights of DescribeShareGroupOffsets:
    Describe on the group and on the topic. An entry is left out, like an unknown name, if a right
    is missing or this broker does not lead the partition. The request reports only the share state
    that is in memory, and never loads it.
    """

    def __init__(self, services: BrokerServices, session: Session) -> None:
        self._services = services
        self._session = session
        self._count = 0

    def of_group(self, group_id: str, names: Iterable[str]) -> list[DescribeConfigsResourceResult]:
        """Return an entry for each of `names` that asks for a partition's records in flight.

        Raises INVALID_REQUEST if the whole request asks for too many partitions.
        """
        entries = []
        for name in names:
            partition = partition_named(name)
            if partition is None:
                continue
            self._count += 1
            if self._count > ENTRIES_PER_REQUEST_MAX:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    f"ask for the records in flight of at most {ENTRIES_PER_REQUEST_MAX} "
                    "partitions in one request",
                )
            if (in_flight := self._in_flight_records(group_id, *partition)) is not None:
                entries.append(
                    DescribeConfigsResourceResult(
                        name=name,
                        value=in_flight.encode(),
                        read_only=True,
                        config_source=SOURCE_GROUP,
                        config_type=ConfigType.STRING.value,
                        documentation="The unfinished deliveries in this partition, as JSON.",
                    )
                )
        return entries

    def _in_flight_records(self, group_id: str, topic: str, index: int) -> InFlight | None:
        """Return the group's unfinished deliveries in a partition, or None if the entry is left
        out.
        """
        services = self._services
        for resource, name in ((ResourceType.GROUP, group_id), (ResourceType.TOPIC, topic)):
            if not services.authorizer.allows(self._session, Operation.DESCRIBE, resource, name):
                return None
        replica = services.replicas.maybe_partition(topic, index)
        if replica is None or not replica.is_leader:
            return None
        # The service that delivers records to share groups, or None if it has not started.
        leader = services.shares.opened
        loaded = {} if leader is None else leader.partitions.by_group.get(group_id, {})
        partition = loaded.get(SharePartitionKey(group_id, replica.topic_id, index))
        if partition is None or partition.machine is None or not partition.check_still_open():
            return InFlight(acquired=0, delivery_counts=None)
        machine = partition.machine
        return InFlight(machine.locked_records(), machine.unfinished_by_delivery_count())


RESPONSE_CONFIG_ENTRIES_MAX: Final = 4_000_000
"""The number of settings in a response after which further resources get an error.

It is enough for all settings of 100,000 topics.
"""
CONTROLLER_TIMEOUT_MS: Final = 10_000
_TOPIC_TYPE: Final = 2
_BROKER_TYPE: Final = 4
_HIDDEN_BY_ACLS_PSEUDO_RESOURCE: Final = (_BROKER_TYPE, HIDDEN)
"""The reserved resource by which a client asks whether ACLs hide entries of a list from it."""
_OTTLA_PSEUDO_RESOURCES: Final = (
    (_TOPIC_TYPE, LISTING),
    (_BROKER_TYPE, USERS),
    (_BROKER_TYPE, REGISTRY),
)
"""The reserved resources for deleted topics, user accounts and the schema registry's address."""
SoftwareAndProblemsByVoter: TypeAlias = "Mapping[str, tuple[control_pb2.Software, str | None]]"
"""Each voter's software version by node id. The active controller's entry also has its problems."""

DefaultConfigEntryCache: TypeAlias = dict[tuple[str, str], DescribeConfigsResourceResult]
"""The entries of settings that have their default value, by kind of resource and name of setting.

All resources of one response share them.
"""
_CONFIGS_AND_SOURCE_BY_KIND: Final = {
    TOPIC: (TOPIC_CONFIGS, SOURCE_TOPIC),
    GROUP: (GROUP_CONFIGS, SOURCE_GROUP),
    CLIENT_METRICS: (CLIENT_METRICS_CONFIGS, SOURCE_CLIENT_METRICS),
}


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeConfigsRequest
) -> Reply[DescribeConfigsResponse]:
    if [(resource.resource_type, resource.resource_name) for resource in request.resources[:2]] == [
        _HIDDEN_BY_ACLS_PSEUDO_RESOURCE
    ]:
        return describe_whether_acls_hide_entries(services, context.session, request.resources[0])
    if any(_may_name_controller_node(services, resource) for resource in paced(request.resources)):
        return _respond_with_controllers(services, context, request)
    response = _respond(services, context, request, {})
    if request.resources == [
        DescribeConfigsResource(_BROKER_TYPE, str(services.node_id), [HOST_SETTING])
    ]:
        return _add_host_report(services, response)
    return response


async def _add_host_report(
    services: BrokerServices, response: DescribeConfigsResponse
) -> DescribeConfigsResponse:
    """Add the facts about this node's machine that `ottla doctor` checks."""
    (result,), node = response.results, services.settings.identity
    folders = (*node.log_dirs, node.metadata_log_dir) if node.is_controller else node.log_dirs
    settings, state = services.settings, services.metadata.state
    factor = settings.default_replication_factor(state)
    min_isr = default_min_isr(factor) if replicates_by_default(state) else 1
    if not result.error_code and (
        host := await host_report(folders, settings.controller, min_isr, services.revocations)
    ):
        result.configs = [node_status_entry(HOST_SETTING, host.encode())]
    return response


def _may_name_controller_node(services: BrokerServices, resource: DescribeConfigsResource) -> bool:
    """Whether the resource names a node that is neither this node nor a running broker.

    The problems of the active controller are available even if it is a running broker, because it
    may lack the client's listener.
    """
    name = resource.resource_name
    if (
        resource.resource_type != _BROKER_TYPE
        or not name.isdecimal()
        or name == str(services.node_id)
    ):
        return False
    if resource.configuration_keys == [PROBLEMS_SETTING]:
        return True
    brokers = services.metadata.state.brokers
    return all(broker.fenced or name != str(broker_id) for broker_id, broker in brokers.items())


async def _respond_with_controllers(
    services: BrokerServices, context: RequestContext, request: DescribeConfigsRequest
) -> DescribeConfigsResponse:
    """Ask the active controller for the voters' software versions, and then respond."""
    quorum = await await_controller(
        services.controller.voters.describe(CONTROLLER_TIMEOUT_MS), CONTROLLER_TIMEOUT_MS
    )
    problems = {quorum.leader_id: quorum.problems} if quorum.HasField("problems") else {}
    voters = {
        str(voter.node_id): (voter.software, problems.get(voter.node_id))
        for voter in quorum.voters
        if voter.HasField("software")
    }
    return _respond(services, context, request, voters)


def _respond(
    services: BrokerServices,
    context: RequestContext,
    request: DescribeConfigsRequest,
    voters: SoftwareAndProblemsByVoter,
) -> DescribeConfigsResponse:
    settings, state = services.settings, services.metadata.state
    factor = settings.default_replication_factor(state)
    view = BrokerConfigView(services.node_id, settings, state, factor)
    in_flight = ShareInFlightConfigEntries(services, context.session)
    defaults: DefaultConfigEntryCache = {}
    entries_left = RESPONSE_CONFIG_ENTRIES_MAX
    results = []
    for resource in request.resources:
        result = DescribeConfigsResult(
            resource_type=resource.resource_type, resource_name=resource.resource_name
        )
        try:
            if entries_left <= 0:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    f"a response has at most {RESPONSE_CONFIG_ENTRIES_MAX} settings: ask for "
                    "fewer resources",
                )
            if (resource.resource_type, resource.resource_name) in _OTTLA_PSEUDO_RESOURCES:
                entries = _pseudo_resource_entries(services, context.session, resource)
            else:
                check_access(
                    services.authorizer,
                    context.session,
                    Operation.DESCRIBE_CONFIGS,
                    resource.resource_type,
                    resource.resource_name,
                )
                entries = _describe(services, resource, view, voters, defaults)
                _mask_topics_in_problems(entries, services, context.session)
            if resource.resource_type == GROUP_TYPE and resource.configuration_keys:
                group_id, names = resource.resource_name, resource.configuration_keys
                entries += in_flight.of_group(group_id, names)
                entries += consumer_idle_time_entries(services, context.session, group_id, names)
            result.configs = entries
        except ProtocolError as error:
            result.error_code, result.error_message = int(error.code), error.message
        entries_left -= len(result.configs)
        # Count this work, and let other tasks run if it is time.
        pause(1 + len(result.configs))
        for config in result.configs:
            if not request.include_synonyms:
                config.synonyms = []
            if not request.include_documentation:
                config.documentation = None
        results.append(result)
    return DescribeConfigsResponse(results=results)


def _mask_topics_in_problems(
    entries: list[DescribeConfigsResourceResult], services: BrokerServices, session: Session
) -> None:
    """Remove the topics that the user may not see from a report of problems."""
    for entry in entries:
        if entry.name == PROBLEMS_SETTING and entry.value:
            visible = TopicNameMasker(
                services.authorizer, session, services.metadata.state.topic_ids
            )
            entry.value = visible.report(entry.value)


def _pseudo_resource_entries(
    services: BrokerServices, session: Session, resource: DescribeConfigsResource
) -> list[DescribeConfigsResourceResult]:
    if resource.resource_name == LISTING:
        return old_form.deleted_topic_entries(services, session)
    if resource.resource_name == USERS:
        return old_form.user_config_entries(services, session, resource.configuration_keys)
    return old_form.registry_address_entries(services)


def fail(
    request: DescribeConfigsRequest, version: int, code: ErrorCode, message: str | None
) -> DescribeConfigsResponse:
    """Return a response with the same error for every resource."""
    return DescribeConfigsResponse(
        results=[
            DescribeConfigsResult(int(code), message, r.resource_type, r.resource_name)
            for r in paced(request.resources)
        ]
    )


def _describe(
    services: BrokerServices,
    resource: DescribeConfigsResource,
    view: BrokerConfigView,
    voters: SoftwareAndProblemsByVoter,
    defaults: DefaultConfigEntryCache,
) -> list[DescribeConfigsResourceResult]:
    """Return the entries of one resource.

    Status reports, such as problems and load, are pseudo-settings.
    """
    kind, name = resource_kind_of(resource.resource_type), resource.resource_name
    check_name(resource.resource_type, name)
    names = resource.configuration_keys or None  # an empty list means all, like null
    check_item_count(names or (), "settings")
    if resource.resource_type == BROKER_LOGGER_TYPE:
        return describe_loggers(services.node_id, name, names)
    if kind == "broker":
        if name == ALL_BROKERS:
            return view.cluster_default_entries(names)
        if name in voters and _may_name_controller_node(services, resource):
            software, problems = voters[name]
            entries = controller_version_entries(software, names)
            if names is not None and PROBLEMS_SETTING in names and problems is not None:
                entries.append(node_status_entry(PROBLEMS_SETTING, problems))
            return entries
        if name != str(services.node_id):
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"this is broker {services.node_id}; ask broker '{name}' for its settings",
            )
        entries = view.broker_entries(names)
        if names is not None and PROBLEMS_SETTING in names:
            entries.append(
                node_status_entry(PROBLEMS_SETTING, encode_problems(services.problems()))
            )
        if names is not None and LOAD_SETTING in names and services.load is not None:
            entries.append(node_status_entry(LOAD_SETTING, services.load().encode()))
        if names is not None and LEFT_OUT_SETTING in names and services.left_out_series is not None:
            kinds = ",".join(services.left_out_series())
            entries.append(node_status_entry(LEFT_OUT_SETTING, kinds))
        if names is not None and LACKS_TOKEN_SETTING in names and services.lacks_metrics_token:
            entries.append(node_status_entry(LACKS_TOKEN_SETTING, "true"))
        return entries
    state = services.metadata.state
    if kind == TOPIC and name not in state.topic_ids:
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic '{name}'")
    configs, source = _CONFIGS_AND_SOURCE_BY_KIND[kind]
    setting_names = sorted(configs) if names is None else [key for key in names if key in configs]
    values = state.configs.get((kind, name), {})
    entries = []
    for key in setting_names:
        if key in values:
            entries.append(view.resource_entry(configs[key], values, source))
        elif kind == GROUP and key in (DEAD_LETTER_TOPIC_NAME, DEAD_LETTER_COPY_RECORD_ENABLE):
            default = services.shares.dead_letters.group_defaults(name)[key]
            entries.append(view.resource_entry(replace(configs[key], default=default), {}, source))
        elif key == MIN_INSYNC_REPLICAS and state.min_insync_replicas(name) is None:
            first_partition = state.topics[state.topic_ids[name]].partitions[0]
            entries.append(view.derived_min_isr_entry(len(first_partition.original_replicas)))
        else:
            if (kind, key) not in defaults:
                defaults[kind, key] = view.resource_entry(configs[key], {}, source)
            entries.append(defaults[kind, key])
    if (
        kind == TOPIC
        and MIRROR_SETTING in (names or ())
        and state.is_mirrored(state.topic_ids[name])
    ):
        mirrored_topic = state.mirrored_topics[state.topic_ids[name]]
        entries.append(
            node_status_entry(MIRROR_SETTING, f"{mirrored_topic.state} {mirrored_topic.link}")
        )
    # A topic that was restored from a backup has its retention suspended until it is released.
    is_restored = kind == TOPIC and state.topic_ids[name] in state.restores
    if is_restored and (names is None or RETENTION_SUSPENDED in names):
        entries.append(node_status_entry(RETENTION_SUSPENDED, "true"))
    return entries


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_CONFIGS,
    1,
    4,
    handle,
    fail,
    access=access_to_configs(Operation.DESCRIBE_CONFIGS),
    always_runs_in_time_slices=True,
)
