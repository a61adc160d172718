"""Creates a local copy of each selected topic of a mirrored cluster, and keeps its definition in
step.

A copy *follows* its source topic: each round updates its partition count and settings.

A copy is created together with its settings, and is not created if the settings cannot be read.
Settings that the source topic inherits from its cluster's defaults are considered too. Otherwise
this cluster's defaults could delete records sooner once the copy is promoted.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from broker.archive.notes import OperatorNotes
from broker.archive.restore.restore_plan import LEADER_EPOCH_MARGIN
from broker.mirror.admin import NewMirroredTopic, TopicUpdate
from broker.mirror.differences import Differences
from broker.mirror.source import Source, SourceError, SourceTopics, missing_permission_text
from broker.mirror.status import DELETED_REASON
from broker.mirror.syncing.scope import LinkTopicScope, is_set_aside_name
from broker.mirror.syncing.source_groups import split_into_requests
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState, is_followed
from controller.metadata.state import INTERNAL_TOPICS, MIN_INSYNC_REPLICAS, TOPIC
from ottla.client.configs import ResourceKind
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import protocol_error, sentence
from ottla.client.model import TopicDescription
from ottla.core.configs.topic_configs import (
    TOPIC_CONFIGS,
    TOPIC_SETTINGS,
    SettingMirrorPolicy,
    effective_topic_configs,
    is_tiered,
    topic_config_fault,
    topic_defaults,
)
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import AUDIT_TOPIC, NIL_UUID
from ottla.core.security.acls import Operation
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.mirror import TOPICS
from ottla.protocol.extensions.archive_names import RETENTION_SUSPENDED
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext

MISSING_TOPIC_GRACE_MS: Final = 10_000
"""A broker of the source may lack a topic for this long, because its metadata is behind."""
DESTRUCTIVE_SETTING_DELAY_ROUNDS: Final = 4
DESTRUCTIVE_SETTING_DELAY_MS: Final = 9_000
"""A setting that deletes more records waits this long, and for DESTRUCTIVE_SETTING_DELAY_ROUNDS
rounds.

The source may have been rolled back to an older state. The partition leaders need time to detect
that and stop copying, before the old setting deletes records here.
"""
_TOPICS_PER_CALL: Final = 2_000
"""The most topics whose settings are read at once, which limits the memory used."""
_RECREATED_REASON: Final = "the topic was deleted and recreated at the source"
_DYNAMIC_TOPIC_CONFIG_SOURCE: Final = 1
_AUTHORIZED_OPERATIONS_VERSION: Final = 8
_RETENTION_SETTINGS: Final = ("retention.ms", "retention.bytes")
_TIMESTAMP_BOUND_SETTINGS: Final = (
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
)
_LEGACY_TIMESTAMP_SETTING: Final = "message.timestamp.difference.max.ms"
SOURCE_SYSTEM_TOPICS: Final = (
    *("__remote_log_metadata", "__cluster_metadata"),
    *("__amazon_msk_canary*", "__strimzi_canary", "__strimzi_store_topic", "__strimzi-topic-*"),
    *("__CruiseControlMetrics", "__KafkaCruiseControl*", "strimzi.cruisecontrol.*"),
    *("_confluent-metrics", "_confluent-telemetry-*", "_confluent_balancer_*", "_confluent-tier-*"),
    *("_confluent-link-metadata", "_confluent-command", "_confluent-license", "_confluent-quotas"),
    *("_confluent-controlcenter*", "_confluent-monitoring", "_confluent-metadata-auth"),
    *("__confluent.support.metrics", "_redpanda.*", "__redpanda.*", "_redpanda_e2e_probe"),
    "__auto_balancer_metrics",
)
"""Topics with the source's own metrics or metadata, which are not mirrored by default. They are
written continuously, so they would block a promotion.

Applications use leading underscores too, so the names are listed one by one.
"""
_SOURCE_SYSTEM_TOPIC_PATTERN: Final = re.compile(
    "|".join(map(fnmatch.translate, SOURCE_SYSTEM_TOPICS))
)


def _settings_with_mirror_rule(rule: SettingMirrorPolicy) -> tuple[str, ...]:
    return tuple(name for name, setting in TOPIC_SETTINGS.items() if setting.mirror is rule)


_SETTINGS_ALWAYS_SYNCED: Final = _settings_with_mirror_rule(SettingMirrorPolicy.FOLLOW_ALWAYS)
_SETTINGS_SYNCED_IF_DIFFERENT: Final = _settings_with_mirror_rule(
    SettingMirrorPolicy.FOLLOW_IF_DIFFERENT
)
_SETTINGS_COPIED_AT_CREATION: Final = _settings_with_mirror_rule(SettingMirrorPolicy.COPY_ONCE)


@dataclass(frozen=True, slots=True)
class SourceTopicSettings:
    """The values that apply to a topic at the source, and the names of its own settings."""

    values: Mapping[str, str]
    overridden_keys: Collection[str] = ()

    @property
    def is_retention_suspended(self) -> bool:
        """Whether the topic is restored and keeps expired records until it is released. Its copy
        must keep them too.
        """
        return RETENTION_SUSPENDED in self.values


@dataclass(slots=True)
class TopicSyncPlan:
    """The topics that one sync round creates, updates or skips, with the reasons by topic name."""

    new: list[NewMirroredTopic] = field(default_factory=list)
    updates: dict[str, TopicUpdate] = field(default_factory=dict)
    skipped: dict[str, str] = field(default_factory=dict)
    """Selected topics that have no copy."""
    errors: dict[str, str] = field(default_factory=dict)
    """Copies that cannot follow at present."""
    notes: OperatorNotes = field(default_factory=OperatorNotes)
    topics_in_one_cluster_only: Differences = field(default_factory=lambda: Differences(TOPICS))
    """The topics that only one side has, although nothing fails."""


def is_selected(context: MirrorContext, link: MirrorLink, topic: TopicDescription) -> bool:
    """Return whether the link mirrors this topic of the source."""
    if topic.internal or topic.name in (*INTERNAL_TOPICS, AUDIT_TOPIC, context.audit_topic):
        return False
    if topic.name == context.schemas_topic:
        return link.syncs_schemas and replace(link, topics=()).selects_topic(topic.name)
    return link.selects_topic(topic.name) and not _is_source_system_topic(link, topic.name)


def _is_source_system_topic(link: MirrorLink, name: str) -> bool:
    """Return whether the topic is a system topic of the source, or a renamed former copy.

    Returns False if the link names the topic exactly.
    """
    return name not in link.topics and (
        is_set_aside_name(name) or _SOURCE_SYSTEM_TOPIC_PATTERN.match(name) is not None
    )


def mirroring_topics(context: MirrorContext, link_name: str) -> dict[str, MirroredTopic]:
    """Return the topics that a link follows at present, by name."""
    state = context.state
    return {
        state.topics[topic.topic_id].name: topic
        for topic in state.topics_of_link(link_name)
        if topic.state is MirrorState.MIRRORING
    }


def is_recreated(copy: MirroredTopic, topic: TopicDescription) -> bool:
    """Return whether the source's topic has another id than the copy expects.

    An unknown id matches any.
    """
    return len({copy.source_topic_id, topic.topic_id} - {b"", NIL_UUID}) > 1


def local_defaults(context: MirrorContext) -> dict[str, str]:
    """Return this cluster's default for each topic setting."""
    dynamic = topic_defaults(context.state.dynamic_broker_configs(context.node_id))
    return effective_topic_configs(dynamic, context.topic_defaults)


def read_settings(cluster: Cluster, names: Sequence[str]) -> dict[str, SourceTopicSettings | str]:
    """Return the settings of each topic, or a string that says why they cannot be read."""
    settings_by_topic: dict[str, SourceTopicSettings | str] = dict.fromkeys(
        names, "the source does not report its cleanup.policy"
    )
    resources = [DescribeConfigsResource(ResourceKind.TOPIC, name, None) for name in names]
    requests = [DescribeConfigsRequest(chunk) for chunk in split_into_requests(resources)]
    connection = cluster.control()
    for response in connection.request_all(
        ApiKey.DESCRIBE_CONFIGS, requests, DescribeConfigsResponse
    ):
        for result in response.results:
            name = result.resource_name
            values = {
                config.name: config.value for config in result.configs if config.value is not None
            }
            if result.error_code:
                settings_by_topic[name] = _error_reason(result.error_code, name, "DescribeConfigs")
            elif "cleanup.policy" in values:
                own_keys = {
                    config.name
                    for config in result.configs
                    if config.config_source == _DYNAMIC_TOPIC_CONFIG_SOURCE
                }
                settings_by_topic[name] = SourceTopicSettings(values, own_keys & values.keys())
    return settings_by_topic


def unreadable_topics(cluster: Cluster, names: Sequence[str]) -> list[str]:
    """Return the topics on which the link's user lacks Read, if the source reports that."""
    if cluster.control().version_of(ApiKey.METADATA) < _AUTHORIZED_OPERATIONS_VERSION:
        return []
    request = MetadataRequest(
        [MetadataRequestTopic(name=name) for name in names],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    denied: list[str] = []
    for topic in cluster.ask(ApiKey.METADATA, request, MetadataResponse).topics:
        rights = topic.topic_authorized_operations
        if rights > 0 and not rights & (1 << Operation.READ):
            denied.append(topic.name or "")
    return denied


def settings_synced_from_source(
    name: str, source: SourceTopicSettings, defaults: Mapping[str, str], notes: OperatorNotes
) -> dict[str, str]:
    """Return the settings of a copy that its link owns. `defaults` are this cluster's."""
    values = dict(source.values)
    if (bound := values.pop(_LEGACY_TIMESTAMP_SETTING, None)) is not None:  # before KIP-937
        values = dict.fromkeys(_TIMESTAMP_BOUND_SETTINGS, bound) | values
    for key in _RETENTION_SETTINGS:  # Kafka reads every negative number as "no limit"
        if source.is_retention_suspended or topic_config_fault(key, values.get(key, "")):
            values[key] = "-1"
    differing = [key for key in _SETTINGS_SYNCED_IF_DIFFERENT if values.get(key) != defaults[key]]
    settings = {}
    for key in sorted(
        filter(
            is_followed,
            values.keys() & {*source.overridden_keys, *_SETTINGS_ALWAYS_SYNCED, *differing},
        )
    ):
        # With an unknown policy, the controller must refuse the topic.
        if key in _SETTINGS_ALWAYS_SYNCED or topic_config_fault(key, values[key]) is None:
            settings[key] = TOPIC_CONFIGS[key].canonical(values[key])
        else:
            notes.add(
                f"Ottla lacks the setting {key}, or its value, and leaves it out: {{}}.", name
            )
    return settings


def plan_mirrored_topic(
    topic: TopicDescription,
    source: SourceTopicSettings,
    *,
    replication_factor: int,
    defaults: Mapping[str, str],
    notes: OperatorNotes,
) -> NewMirroredTopic:
    """Return the definition of a new copy of the source's topic."""
    configs = settings_synced_from_source(topic.name, source, defaults, notes)
    for key in _SETTINGS_COPIED_AT_CREATION:
        if key in source.overridden_keys and topic_config_fault(key, source.values[key]) is None:
            configs[key] = TOPIC_CONFIGS[key].canonical(source.values[key])
    text = source.values.get(MIN_INSYNC_REPLICAS, "")
    min_isr = int(text) if text.isdecimal() else 1
    if replication_factor < _replication_factor(topic):  # leave room for one replica to be down
        min_isr = min(min_isr, replication_factor - 1)
    if min_isr > int(defaults[MIN_INSYNC_REPLICAS]):
        configs[MIN_INSYNC_REPLICAS] = str(min_isr)
    return NewMirroredTopic(
        name=topic.name,
        source_topic_id=b"" if topic.topic_id == NIL_UUID else topic.topic_id,
        partition_count=len(topic.partitions),
        replication_factor=replication_factor,
        configs=configs,
        leader_epoch=leader_epoch_above_source([topic]),
    )


async def plan_mirrored_topics(
    context: MirrorContext, link: MirrorLink, source: Source, names: Sequence[str]
) -> list[NewMirroredTopic]:
    """Plan new copies, even if their names are taken. Raises SourceError."""
    listed, settings = await source.topics(names), await source.call(read_settings, names)
    defaults, planned = local_defaults(context), []
    for name in names:
        topic, topic_settings = listed.found.get(name), settings[name]
        # A string is the reason why the settings could not be read.
        if topic is None or isinstance(topic_settings, str):
            reason = _absence_reason(listed, name) if topic is None else topic_settings
            raise SourceError(ErrorCode.INVALID_REQUEST, f"'{name}' cannot be copied: {reason}")
        factor = _local_replication_factor(context, topic)
        planned.append(
            plan_mirrored_topic(
                topic,
                topic_settings,
                replication_factor=factor,
                defaults=defaults,
                notes=OperatorNotes(),
            )
        )
    return planned


class TopicSync:
    """Syncs the topics of one link.

    Methods raise ProtocolError. Call them under `run_coroutine`, so that their long loops yield to
    the event loop.
    """

    def __init__(self, context: MirrorContext) -> None:
        self._context = context
        self._missing_since_ms: dict[str, int] = {}
        self._delayed: dict[str, tuple[int, int]] = {}
        """Since when, and for how many rounds in a row, a topic's new settings wait."""

    async def sync(
        self,
        link: MirrorLink,
        source: Source,
        drained: Collection[str] = (),
        *,
        before_creation: Callable[[list[str]], Awaitable[None]] | None = None,
    ) -> TopicSyncPlan:
        """Plan one round, and apply it. The `drained` topics are known to equal the source's."""
        delayed, self._delayed = self._delayed, {}
        admin, copies = self._context.admin, mirroring_topics(self._context, link.name)
        listed = await self.list_topics(link, source)
        if stopped := [
            *self._topics_to_stop(copies, listed),
            *self._recreated_topics(link, listed),
        ]:
            await admin.change_topics(stopped)
        plan = await self.plan(link, source, listed)
        if before_creation is not None:
            await before_creation([topic.name for topic in plan.new])
        # Consumers need the schemas to read the records.
        schemas = [topic for topic in plan.new if topic.name == self._context.schemas_topic]
        for chunk in (schemas, [topic for topic in plan.new if topic not in schemas]):
            for name, error in (await admin.create_topics(link.name, chunk)).items():
                plan.skipped[name] = sentence(error)
        now_ms, defaults = self._context.clock.now_ms(), local_defaults(self._context)
        for name in plan.updates.keys() - drained:
            change = plan.updates[name]
            present = {**defaults, **self._context.state.configs.get((TOPIC, name), {})}
            since_ms, rounds = delayed.get(name, (now_ms, 1))
            is_early = (
                rounds < DESTRUCTIVE_SETTING_DELAY_ROUNDS
                or now_ms - since_ms < DESTRUCTIVE_SETTING_DELAY_MS
            )
            if (
                is_early
                and change.configs is not None
                and _settings_delete_more_records(change.configs, present)
            ):
                self._delayed[name] = since_ms, rounds + 1
                plan.notes.add("Settings that delete more records follow in a moment: {}.", name)
                plan.updates[name] = replace(change, configs=None)
                if not change.partition_count:
                    del plan.updates[name]
        # Check the topic ids again. If a topic was just recreated at the source, its new settings
        # could delete the records in the copy of the former topic.
        if plan.updates:
            latest = (await source.topics(plan.updates)).found
            plan.updates = {
                name: change
                for name, change in plan.updates.items()
                if name in latest and latest[name].topic_id == listed.found[name].topic_id
            }
        refused = await admin.follow([*plan.updates.values()])
        for name, change in plan.updates.items():
            if change.topic_id in refused:
                plan.errors[name] = sentence(refused[change.topic_id])
        return plan

    async def list_topics(self, link: MirrorLink, source: Source) -> SourceTopics:
        """List the source's topics, and request the missing ones by name.

        Only a request by name distinguishes a deleted topic from a forbidden one.
        """
        listed = await source.topics()
        named = {
            pattern
            for pattern in link.topics
            if {*pattern}.isdisjoint("*?[") and link.selects_topic(pattern)
        }
        if absent := named.union(mirroring_topics(self._context, link.name)) - listed.found.keys():
            more = await source.topics(absent)
            listed.found.update(more.found)
            listed.errors.update(more.errors)
        return listed

    async def plan(self, link: MirrorLink, source: Source, listed: SourceTopics) -> TopicSyncPlan:
        """Compare the source's `listed` topics with the copies, and return what to create, update
        or skip.
        """
        context, plan = self._context, TopicSyncPlan()
        copies, names_to_plan = mirroring_topics(context, link.name), []
        for name, code in listed.errors.items():
            if name in copies:
                plan.errors[name] = _absence_reason(listed, name)
            elif name in context.state.topic_ids or not link.selects_topic(name):
                continue
            elif code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                plan.topics_in_one_cluster_only.add(
                    "The source does not have these topics yet: {}.", name
                )
            else:
                plan.skipped[name] = _absence_reason(listed, name)
        for name, topic in paced(listed.found.items()):
            if name not in copies and not is_selected(context, link, topic):
                if link.selects_topic(name) and _is_source_system_topic(link, name):
                    plan.topics_in_one_cluster_only.add(
                        "The link leaves out the source's own topics: {}.", name
                    )
                continue
            if name in copies or name not in context.state.topic_ids:
                names_to_plan.append(name)
            elif reason := self._name_conflict_reason(link, name):
                plan.skipped[name] = reason
        lacking = {*LinkTopicScope.of(context, link).served} - listed.found.keys()
        plan.topics_in_one_cluster_only.add(
            "Only this cluster has these topics: {}.", *filter(link.selects_topic, lacking)
        )
        defaults = local_defaults(context)
        for start in range(0, len(names_to_plan), _TOPICS_PER_CALL):
            chunk = names_to_plan[start : start + _TOPICS_PER_CALL]
            settings = await source.call(read_settings, chunk)
            for name in paced(chunk):
                if isinstance(topic_settings := settings[name], str):
                    (plan.errors if name in copies else plan.skipped)[name] = topic_settings
                self._plan_topic(
                    plan, link, listed.found[name], topic_settings, copies.get(name), defaults
                )
        return plan

    def _plan_topic(
        self,
        plan: TopicSyncPlan,
        link: MirrorLink,
        topic: TopicDescription,
        settings: SourceTopicSettings | str,
        copy: MirroredTopic | None,
        defaults: Mapping[str, str],
    ) -> None:
        """Add one topic's creation or update to the plan.

        If `settings` is a string, it is the reason why the source's settings could not be read.
        """
        state, name, notes = self._context.state, topic.name, plan.notes
        local_configs = state.configs.get((TOPIC, name), {})
        if copy is None:
            if isinstance(settings, str):
                return
            factor = _local_replication_factor(self._context, topic)
            plan.new.append(
                plan_mirrored_topic(
                    topic, settings, replication_factor=factor, defaults=defaults, notes=notes
                )
            )
        else:
            if (local := state.topics.get(copy.topic_id)) is None or is_recreated(copy, topic):
                return
            factor = local.replication_factor
            configs = present = {
                key: value for key, value in local_configs.items() if is_followed(key)
            }
            if not isinstance(settings, str):
                configs = settings_synced_from_source(name, settings, defaults, notes)
            has_grown = len(topic.partitions) > len(local.partitions)
            if has_grown or configs != present:
                plan.updates[name] = TopicUpdate(
                    copy.topic_id,
                    partition_count=len(topic.partitions) if has_grown else 0,
                    configs=None if configs == present else configs,
                    leader_epoch=leader_epoch_above_source([topic]),
                )
        if factor < _replication_factor(topic):
            notes.add(f"The replication factor is {factor}, lower than at the source: {{}}.", name)
        if not isinstance(settings, str) and settings.is_retention_suspended:
            notes.add(
                "These topics await 'ottla backup release' at the source, so their copies have "
                "unlimited retention. If you open them for writes first, set their retention: {}.",
                name,
            )
        if (
            not isinstance(settings, str)
            and is_tiered(settings.values)
            and not is_tiered(local_configs)
        ):
            notes.add(
                "These topics are tiered at the source. Here all their records are on the brokers' "
                "disks, unless you set remote.storage.enable: {}.",
                name,
            )

    def _name_conflict_reason(self, link: MirrorLink, name: str) -> str | None:
        """Return why a local topic of this name prevents a copy, or None if it belongs to this
        link.
        """
        state = self._context.state
        copy = state.mirrored_topics.get(state.topic_ids[name])
        if copy is not None and copy.link == link.name:
            return None
        if name == self._context.schemas_topic:
            return (
                "this cluster's registry has its own schemas, whose ids may mean other schemas at "
                f"the source; delete topic '{name}' here"
            )
        owner = "this cluster has" if copy is None else f"the mirror '{copy.link}' has"
        return f"{owner} a topic of that name; delete it here"

    def _recreated_topics(self, link: MirrorLink, listed: SourceTopics) -> list[MirroredTopic]:
        """Return the stopped copies whose deleted topics the source has recreated.

        An operator can then restart them with `--copy-anew`.
        """
        state, recreated = self._context.state, []
        for copy in state.topics_of_link(link.name):
            topic = listed.found.get(state.topics[copy.topic_id].name)
            if copy.reason == DELETED_REASON and topic is not None and is_recreated(copy, topic):
                recreated.append(replace(copy, reason=_RECREATED_REASON))
        return recreated

    def _topics_to_stop(
        self, copies: Mapping[str, MirroredTopic], listed: SourceTopics
    ) -> list[MirroredTopic]:
        """Return the copies whose topics were deleted or recreated at the source, marked as
        stopped.
        """
        now_ms, stopped = self._context.clock.now_ms(), []
        self._missing_since_ms = {
            name: self._missing_since_ms.get(name, now_ms)
            for name, code in listed.errors.items()
            if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and name in copies
        }
        for name, copy in copies.items():
            if name in listed.found and is_recreated(copy, listed.found[name]):
                reason = _RECREATED_REASON
            elif now_ms - self._missing_since_ms.get(name, now_ms) >= MISSING_TOPIC_GRACE_MS:
                reason = DELETED_REASON
            else:
                continue
            stopped.append(replace(copy, state=MirrorState.STOPPED, reason=reason))
        return stopped


def _settings_delete_more_records(new: Mapping[str, str], old: Mapping[str, str]) -> bool:
    """Return whether the new settings delete more records than the old ones.

    Retention pauses in a copy, so a change that ends compaction never counts.
    """
    before, after = (configs.get("cleanup.policy", "") for configs in (old, new))
    if ("compact" in before) != ("compact" in after):
        return "compact" in after
    limits = [(int(new[key]), int(old.get(key, -1))) for key in _RETENTION_SETTINGS]
    is_shorter = any(limit >= 0 and not 0 <= former <= limit for limit, former in limits)
    return is_shorter or ("delete" in after and "delete" not in before)


def _replication_factor(topic: TopicDescription) -> int:
    """Return the lowest replica count of any partition, since a moving partition has more."""
    return min((len(partition.replicas) for partition in topic.partitions), default=1)


def _local_replication_factor(context: MirrorContext, topic: TopicDescription) -> int:
    """Return the replication factor for the topic's copy.

    Brokers that are down count too, so that an outage does not leave a topic with fewer replicas.
    """
    fitted = min(_replication_factor(topic), len(context.state.brokers))
    return max(fitted, context.controller.default_replication_factor())


def leader_epoch_above_source(topics: Iterable[TopicDescription]) -> int:
    """Return a leader epoch above all that these topics have at the source.

    The margin also covers Metadata below version 9, which reports too low epochs during a
    reassignment.
    """
    leader_epochs = [partition.leader_epoch for topic in topics for partition in topic.partitions]
    return max([0, *leader_epochs]) + LEADER_EPOCH_MARGIN


def _absence_reason(listed: SourceTopics, name: str) -> str:
    return _error_reason(
        listed.errors.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), name, "Describe"
    )


def _error_reason(code: int, name: str, operation: str) -> str:
    if code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return missing_permission_text(operation, f"topic '{name}'")
    if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return "the source does not have the topic"
    return sentence(protocol_error(code, f"at the source, topic '{name}'"))
