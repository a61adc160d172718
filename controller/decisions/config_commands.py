"""Decides requests that change settings at run time: those of topics, brokers, groups and
subscriptions to client metrics.

The state contains the values that were set for each resource, without defaults. Some settings
affect elections. A command that changes them updates the partitions in the same step: which
replicas are eligible to lead, whether an unclean election is allowed, and which brokers are
demoted. A *demoted* broker leads a partition only if no other suitable replica can.

A *fault* is a text that says what is wrong with a value. The *electorate* is the set of brokers
that an election considers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from controller.decisions.decision import (
    Decision,
    change_matching_partitions,
    change_topic_partitions,
)
from controller.decisions.expressions import SubscriptionMatcher
from controller.generated import metadata_pb2 as pb
from controller.metadata.mirror_state import is_followed
from controller.metadata.rules import finalized_level, newer_settings_fault
from controller.metadata.state import (
    ALL_BROKERS,
    BROKER,
    CLIENT_METRICS,
    GROUP,
    MIN_INSYNC_REPLICAS,
    TOPIC,
    UNCLEAN_LEADER_ELECTION,
    ClusterState,
    ConfigsChanged,
    Record,
)
from controller.metadata.topic_policy import replication_factor_min
from controller.partitions import cordons
from controller.partitions.demotion import is_demoted, preferred_leader
from controller.partitions.elections import ElectionBrokers, ElectionRules, elect
from ottla.core.configs.broker_configs import (
    CORDONED_LOG_DIRS,
    DEMOTED,
    DRAINED,
    POLICY_FACTOR_MIN,
    RUN_TIME_BROKER_CONFIGS,
    broker_configs_fault,
)
from ottla.core.configs.client_metrics_configs import (
    CLIENT_METRICS_CONFIGS,
    INTERVAL_MS,
    MATCH,
    client_metrics_configs_fault,
)
from ottla.core.configs.config_changes import ConfigOperation
from ottla.core.configs.config_spec import (
    ConfigSpec,
    ConfigType,
    length_fault,
    number_fault,
    parse_int,
    shown,
    split_list,
)
from ottla.core.configs.group_configs import GROUP_CONFIGS, group_configs_fault
from ottla.core.configs.topic_configs import TOPIC_CONFIGS, topic_change_fault, topic_configs_fault
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level

GROUPS_MAX: Final = 10_000
"""Limit for groups with their own settings. Any client may name a group, and all controllers store
its settings.
"""
SUBSCRIPTIONS_MAX: Final = 1_000
"""Limit for subscriptions to client metrics. Each is compared with every client that asks."""

ConfigValues = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class _ResourceRules:
    """How the settings of one kind of resource are validated: their specifications, a function that
    returns what is wrong with a set of values, and the error code to raise then.
    """

    specs: Mapping[str, ConfigSpec]
    find_fault: Callable[[ConfigValues], str | None]
    fault_code: ErrorCode


def alter_configs(state: ClusterState, command: pb.AlterConfigs) -> Decision:
    """Make all changes to the settings of one resource, or none. A repeated command changes
    nothing.

    Raises UNKNOWN_TOPIC_OR_PARTITION or BROKER_ID_NOT_REGISTERED if the resource does not exist. An
    invalid value raises INVALID_CONFIG for a topic or a group. It raises INVALID_REQUEST for a
    broker, as in Kafka (KAFKA-13609), for a subscription to client metrics and for resources of
    other types. Too many groups or subscriptions raise POLICY_VIOLATION.
    """
    key = (command.resource_type, command.resource_name)
    resource = _resource_rules(state, *key)
    before = state.configs.get(key, {})
    after = _apply_changes(state, command, before, resource)
    fault = resource.find_fault(after) or newer_settings_fault(state, command.resource_type, after)
    if fault is not None:
        raise ProtocolError(resource.fault_code, fault)
    for name, verb in ((DEMOTED.name, "demote"), (DRAINED.name, "drain")):
        if key == (BROKER, ALL_BROKERS) and name in after:
            raise ProtocolError(
                resource.fault_code, f"{name} is set for one broker: use 'ottla broker {verb}'"
            )
    if key == (BROKER, ALL_BROKERS) and POLICY_FACTOR_MIN.name in after:
        _check_policy_fits_brokers(state, int(after[POLICY_FACTOR_MIN.name]))
    if command.resource_type == BROKER and CORDONED_LOG_DIRS.name in after:
        if command.resource_name == ALL_BROKERS:
            fault = f"{CORDONED_LOG_DIRS.name} is set for one broker, not as the default of all"
        else:
            fault = cordons.cordon_setting_fault(
                state.brokers[int(command.resource_name)], before, after
            )
        if fault is not None:
            raise ProtocolError(resource.fault_code, fault)
    if command.resource_type == TOPIC:
        for name in sorted(before.keys() | after.keys()):
            # A mirrored topic copies ("follows") some settings from its source, so users cannot
            # change them.
            if before.get(name) != after.get(name) and is_followed(name):
                state.check_not_mirrored(state.topic_ids[command.resource_name], name)
    if after == before or command.validate_only:
        return Decision(pb.Result())
    records: list[Record] = [ConfigsChanged(*key, after)]
    if command.resource_type == TOPIC:
        records += elections_after_config_change(
            state, topic_configs={command.resource_name: after}
        )
    elif key == (BROKER, ALL_BROKERS):
        records += elections_after_config_change(state, cluster_configs=after)
    elif command.resource_type == BROKER and is_demoted(after) != is_demoted(before):
        records += _elections_after_demotion(state, int(command.resource_name))
    return Decision(pb.Result(), records)


def _check_policy_fits_brokers(state: ClusterState, factor_min: int) -> None:
    """Raise INVALID_REQUEST if the least replication factor rises above the number of brokers."""
    if factor_min > max(len(state.brokers), replication_factor_min(state)):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"{POLICY_FACTOR_MIN.name}={factor_min} would refuse every new topic, since "
            f"{len(state.brokers)} broker(s) are registered: start more, or set a lower value",
        )


def validate_config_change(kind: str, key: str, value: str, operation: ConfigOperation) -> None:
    """Raise the error of `alter_configs` for a change that is invalid in every cluster.

    A broker calls this before it sends the command. The metadata log also stores refused commands,
    and a refused value may be a password that must not be stored there.
    """
    resource = _RESOURCE_RULES.get(kind)
    if resource is None or operation is ConfigOperation.DELETE:
        return
    spec = resource.specs.get(key)
    if spec is not None and operation is not ConfigOperation.SET:
        _check_is_list_setting(spec)
        if operation is ConfigOperation.SUBTRACT or not split_list(value):
            return
    if spec is None or spec.fault(value) is not None:
        raise ProtocolError(resource.fault_code, resource.find_fault({key: value}))


def _elections_after_demotion(state: ClusterState, broker_id: int) -> list[Record]:
    """Return the records that move leaderships when a broker is demoted, or promoted again."""
    before = ElectionBrokers.of(state)
    # `state` does not contain the change yet, so toggle this broker's demotion.
    electorate = replace(before, demoted=before.demoted ^ {broker_id})
    demoted = electorate.demoted
    return change_matching_partitions(
        state,
        lambda p: (
            broker_id in p.isr
            and (p.leader_id in demoted or preferred_leader(p, demoted) == broker_id)
        ),
        lambda partition, rules: elect(partition, electorate, rules, prefer_first=True),
    )


def elections_after_config_change(
    state: ClusterState,
    *,
    topic_configs: Mapping[str, ConfigValues] | None = None,
    cluster_configs: ConfigValues | None = None,
    defaults: ConfigValues | None = None,
) -> list[Record]:
    """Return the records that elect leaders again where settings change who may lead a partition.

    The arguments are the new values: `topic_configs` by topic, `cluster_configs` for all brokers,
    `defaults` of the active controller. None means that they stay the same.
    """
    cluster_configs = (
        state.configs.get((BROKER, ALL_BROKERS), {}) if cluster_configs is None else cluster_configs
    )
    defaults = state.election_defaults() if defaults is None else defaults
    electorate = ElectionBrokers.of(state)
    records: list[Record] = []
    for topic in state.topics.values():
        if topic_configs is not None and topic.name not in topic_configs:
            continue
        values = (topic_configs or {}).get(topic.name, state.configs.get((TOPIC, topic.name), {}))
        rules = _election_rules(state, topic.name, {**defaults, **cluster_configs, **values})
        if rules != ElectionRules.of(state, topic.name):
            records += change_topic_partitions(
                state,
                topic,
                lambda p: bool(p.elr or p.last_known_elr),
                lambda partition, rules: elect(partition, electorate, rules),
                rules,
            )
    return records


def _election_rules(state: ClusterState, topic_name: str, values: ConfigValues) -> ElectionRules:
    min_isr = values.get(MIN_INSYNC_REPLICAS)
    return replace(
        ElectionRules.of(state, topic_name),
        min_insync_replicas=None if min_isr is None else int(min_isr),
        unclean_allowed=values[UNCLEAN_LEADER_ELECTION].strip().lower() == "true",
    )


def _resource_rules(state: ClusterState, kind: str, name: str) -> _ResourceRules:
    """Return the rules for a resource that exists or may be created."""
    match kind:
        case "topic":
            if name not in state.topic_ids:
                raise ProtocolError(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"no topic '{shown(name)}'"
                )
            before = state.configs.get((kind, name), {})
            return replace(_RESOURCE_RULES[kind], find_fault=partial(topic_change_fault, before))
        case "broker":
            if name != ALL_BROKERS:
                _check_broker_registered(state, name)
            find_fault = partial(broker_configs_fault, of_one_broker=name != ALL_BROKERS)
            return replace(_RESOURCE_RULES[kind], find_fault=find_fault)
        case "group":
            if not name:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "the name of a group may not be empty"
                )
            _check_resource_count(
                state,
                GROUP,
                name,
                GROUPS_MAX,
                "groups have settings of their own; remove those of deleted groups",
            )
            return _RESOURCE_RULES[kind]
        case "client-metrics":
            if not name:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "the name of a subscription may not be empty"
                )
            _check_resource_count(
                state,
                CLIENT_METRICS,
                name,
                SUBSCRIPTIONS_MAX,
                "subscriptions to client metrics exist; remove those that nobody needs",
            )
            return _RESOURCE_RULES[kind]
        case _:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"resources of type '{kind}' have no settings that can be changed",
            )


def _check_resource_count(
    state: ClusterState, kind: str, name: str, count_max: int, message: str
) -> None:
    """Raise POLICY_VIOLATION if the resource has no settings yet, and `count_max` others of its
    kind have some.
    """
    if (kind, name) not in state.configs and sum(k == kind for k, _ in state.configs) >= count_max:
        raise ProtocolError(ErrorCode.POLICY_VIOLATION, f"{count_max} {message}")


def _subscription_fault(values: ConfigValues) -> str | None:
    """Return what is wrong with a subscription, or None if it is valid. Raises INVALID_CONFIG for
    an invalid `match` and for an interval that is no number, as Kafka does.
    """
    interval = values.get(INTERVAL_MS, "0")
    if number_fault(parse_int, None, None)(interval) is not None:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG, CLIENT_METRICS_CONFIGS[INTERVAL_MS].fault(interval)
        )
    match = values.get(MATCH, "")
    fault = CLIENT_METRICS_CONFIGS[MATCH].fault(match)
    try:
        if fault is None:
            SubscriptionMatcher(match)
    except ValueError as error:
        fault = str(error)
    if fault is not None:
        raise ProtocolError(ErrorCode.INVALID_CONFIG, fault)
    return client_metrics_configs_fault(values)


_RESOURCE_RULES: Final = {
    TOPIC: _ResourceRules(TOPIC_CONFIGS, topic_configs_fault, ErrorCode.INVALID_CONFIG),
    BROKER: _ResourceRules(
        RUN_TIME_BROKER_CONFIGS,
        partial(broker_configs_fault, of_one_broker=False),
        ErrorCode.INVALID_REQUEST,
    ),
    GROUP: _ResourceRules(GROUP_CONFIGS, group_configs_fault, ErrorCode.INVALID_CONFIG),
    CLIENT_METRICS: _ResourceRules(
        CLIENT_METRICS_CONFIGS, _subscription_fault, ErrorCode.INVALID_REQUEST
    ),
}
"""The rules that hold for every resource of a kind, in every state."""


def _check_broker_registered(state: ClusterState, name: str) -> None:
    if not (name.isascii() and name.isdecimal()):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"the name of a broker is its id, not '{name[:40]}'"
        )
    if name != str(int(name)) or int(name) not in state.brokers:
        raise ProtocolError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"no broker with id {name[:40]} is registered"
        )


def _apply_changes(
    state: ClusterState, command: pb.AlterConfigs, before: ConfigValues, resource: _ResourceRules
) -> dict[str, str]:
    """Return the resource's values after the command.

    A change without a value removes its setting.
    """
    after = {} if command.replace_all else dict(before)
    for change in command.changes:
        if not change.HasField("value"):
            after.pop(change.key, None)
        elif change.operation == pb.CONFIG_OPERATION_SET:
            after[change.key] = change.value
        else:
            after[change.key] = _apply_list_change(state, change, after, resource)
    return after


def _check_is_list_setting(spec: ConfigSpec) -> None:
    if spec.config_type is not ConfigType.LIST:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            f"{spec.name} is not a list: set it instead of appending or subtracting",
        )


def _apply_list_change(
    state: ClusterState, change: pb.ConfigChange, values: ConfigValues, resource: _ResourceRules
) -> str:
    """Return the current list with the missing entries appended, or without the entries to
    subtract.
    """
    spec = resource.specs.get(change.key)
    if spec is not None:
        _check_is_list_setting(spec)
    cluster_configs = state.configs.get((BROKER, ALL_BROKERS), {})
    default = change.list_default
    if spec is not None:
        default = cluster_configs.get(spec.broker_setting or spec.name, default)
    entries = split_list(values.get(change.key, default))
    change_entries = split_list(change.value)
    if change.operation == pb.CONFIG_OPERATION_APPEND:
        present = set(entries)
        entries += [entry for entry in dict.fromkeys(change_entries) if entry not in present]
        fault = length_fault(change.key, ",".join(entries))
        if fault is not None and finalized_level(state) >= Level.BOUNDED_LISTS:
            raise ProtocolError(ErrorCode.INVALID_CONFIG, fault)
    else:
        unwanted = set(change_entries)
        entries = [entry for entry in entries if entry not in unwanted]
    return ",".join(entries)
