"""Copies the settings of groups and the client quotas from a mirrored cluster.

link_notes.py explains marks.

If this cluster only mirrors one source, its values become equal to the source's. If it also serves
other topics, it keeps the values that its own clients may need. Values that the link cannot read or
store are reported, and do not prevent a promotion or failover.

After a reversal, the former source may have values that were never copied to the promoted cluster.
Such a value is kept until someone changes it at the new source.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from broker.control.commands import split_for_commands
from broker.mirror.differences import Differences
from broker.mirror.source import Source, SourceError, missing_permission_text
from broker.mirror.syncing.link_notes import (
    digests_of_kept_local_entries,
    digests_of_uncopied_entries,
    notes_for_digests,
    short_digest,
)
from broker.mirror.syncing.lost import with_lost_topics
from broker.mirror.syncing.scope import LinkTopicScope
from broker.mirror.syncing.source_groups import split_into_requests
from controller.decisions.quota_commands import CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS
from controller.metadata.mirror_state import MirrorLink
from controller.metadata.state import GROUP, QuotaEntity
from ottla.client import quotas
from ottla.client.configs import ResourceKind
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import protocol_error, sentence
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.quota_types import QUOTA_TYPES, USER
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.mirror import SETTINGS, WARNING, Difference
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.protocol.messages.list_config_resources_request import ListConfigResourcesRequest
from ottla.protocol.messages.list_config_resources_response import ListConfigResourcesResponse
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext

TIMEOUT_MS: Final = 15_000
_DYNAMIC_GROUP_CONFIG_SOURCE: Final = 8
_DESCRIBE_GROUPS_OF_KAFKA_4: Final = 6
"""The DescribeGroups version of Kafka 4. Earlier releases have no settings of groups."""
_PENDING_CHANGES_TEXT: Final = "The link has yet to change these here: {}."
_MAYBE_LOST_AT_SOURCE_TEXT: Final = (
    "These stay, since the source may have lost them with its topics: {}."
)
_KEPT_LOCAL_VALUES_TEXT: Final = (
    "These differ from the source's, and stay for this cluster's own clients: {}."
)
_NEVER_COPIED_TEXT: Final = "These stay, since they were not copied before the reversal: {}."
_UNREADABLE_QUOTAS_PLACEHOLDER: Final = "*quotas"
"""The mark of all quotas, if the link may not read them. It sorts before the other marks."""


@dataclass(slots=True)
class SourceGroupSettings:
    by_group: dict[str, dict[str, str]] = field(default_factory=dict)
    """The settings that each group sets itself, by group id."""
    errors: dict[str, int] = field(default_factory=dict)
    is_complete: bool = False
    """Whether all other groups are known to have no settings."""
    is_supported: bool = True


def read_group_settings(
    cluster: Cluster, link: MirrorLink, known: Collection[str]
) -> SourceGroupSettings:
    """Read the settings of the source's groups.

    If the source does not list the groups that have settings, the `known` groups are read.
    """
    connection, settings = cluster.control(), SourceGroupSettings()
    if not connection.serves(ApiKey.DESCRIBE_GROUPS, _DESCRIBE_GROUPS_OF_KAFKA_4):
        return SourceGroupSettings(is_supported=False)
    if connection.serves(ApiKey.LIST_CONFIG_RESOURCES, 1):
        request = ListConfigResourcesRequest([ResourceKind.GROUP])
        listed = cluster.ask(ApiKey.LIST_CONFIG_RESOURCES, request, ListConfigResourcesResponse)
        if not listed.error_code:
            known, settings.is_complete = (
                [resource.resource_name for resource in listed.config_resources],
                True,
            )
    names = sorted(name for name in known if name and link.selects_group(name))
    resources = [DescribeConfigsResource(ResourceKind.GROUP, name, None) for name in names]
    requests = [DescribeConfigsRequest(chunk) for chunk in split_into_requests(resources)]
    responses = connection.request_all(ApiKey.DESCRIBE_CONFIGS, requests, DescribeConfigsResponse)
    for group in (result for response in responses for result in response.results):
        if group.error_code:
            settings.errors[group.resource_name] = group.error_code
        else:
            own_configs = (
                config
                for config in group.configs
                if config.config_source == _DYNAMIC_GROUP_CONFIG_SOURCE
            )
            settings.by_group[group.resource_name] = {
                config.name: config.value or "" for config in own_configs
            }
    return settings


class ClientSettingsSync:
    """One round of copying group settings and quotas. A dry run reports what it would change.

    A *subject* is the text that names a group's settings or an entity's quotas. `present` are its
    local values, and `wanted` are the source's.
    """

    def __init__(
        self, context: MirrorContext, link: MirrorLink, scope: LinkTopicScope, *, is_trial: bool
    ) -> None:
        self._context = context
        self._link = link
        self._scope = scope
        self._is_trial = is_trial
        self._differences = Differences(SETTINGS)
        self._may_be_rebuilt: bool | None = None
        # The marks of the local values that a reversal has asked this link to keep.
        self._marks = digests_of_kept_local_entries(link, SETTINGS)
        # The marks that still apply after this round.
        self._kept_marks: set[str] = set()
        # The marks of the values that this round has not copied.
        self._declined_marks: set[str] = set()
        self._has_read_all = True
        self.group_count = 0
        """How many groups were read."""

    async def sync(self, source: Source) -> list[Difference]:
        """Copy the group settings and quotas, and return what still differs.

        Raises ProtocolError.
        """
        if self._link.syncs_groups:
            await self._sync_groups(source)
        if self._link.syncs_rights:
            await self._sync_quotas(source)
        return [*self._differences]

    def notes(self) -> dict[str, str]:
        """Return the link's notes after `sync`."""
        kept = self._kept_marks if self._has_read_all else self._kept_marks | self._marks
        declined = self._declined_marks
        if self._scope.has_promoted_topics:  # a value may differ because it was changed here
            declined = declined.intersection(digests_of_uncopied_entries(self._link, SETTINGS))
        return notes_for_digests(SETTINGS, declined=declined, kept=kept)

    def _keeps_local_values(
        self, subject: str, wanted: Mapping[str, object], *, is_unread: bool = False
    ) -> bool:
        """Return whether to keep local values that were never copied before a reversal.

        They are kept as long as the source's values have not changed since the reversal.
        """
        stays = is_unread or short_digest(subject, wanted) in self._marks
        if stays:
            self._kept_marks.add(short_digest(subject, wanted))
            self._differences.add(
                _NEVER_COPIED_TEXT, subject, remedy="To change one, set it at the source."
            )
        return stays

    async def _should_store(
        self,
        source: Source,
        subject: str,
        present: Mapping[str, object],
        wanted: Mapping[str, object],
        *,
        may_be_local: bool,
    ) -> bool:
        """Return whether to store values that differ. If not, report the difference."""
        scope, source_id = self._scope, self._link.source_cluster_id
        has_other_source = any(link.source_cluster_id != source_id for link in scope.other_links)
        if (
            scope.has_promoted_topics
            or (has_other_source and present)
            or (scope.serves_other_workloads and may_be_local)
        ):
            self._differences.add(_KEPT_LOCAL_VALUES_TEXT, subject)
            return False
        if present.keys() - wanted.keys():
            if self._may_be_rebuilt is None:
                scope = await with_lost_topics(self._context, self._link, source, scope)
                self._may_be_rebuilt = scope.source_may_be_rebuilt
            if self._may_be_rebuilt:
                self._differences.add(_MAYBE_LOST_AT_SOURCE_TEXT, subject, severity=WARNING)
                return False
        if self._is_trial and (self._link.revision or self._link.generation or present):
            change = f"{subject} (from {_values_text(present)} to {_values_text(wanted)})"
            remedy = "To keep a value, set it at the source."
            self._differences.add(_PENDING_CHANGES_TEXT, change, severity=WARNING, remedy=remedy)
        return not self._is_trial

    async def _sync_groups(self, source: Source) -> None:
        link, scope = self._link, self._scope
        configs = paced([*self._context.state.configs.items()])
        local_settings = {
            name: values
            for (kind, name), values in configs
            if kind == GROUP and link.selects_group(name)
        }
        source_settings = await source.call(
            read_group_settings, link, {*scope.groups, *local_settings}
        )
        if not source_settings.is_supported:
            return
        self.group_count = len(source_settings.by_group) + len(source_settings.errors)
        self._report_unreadable_groups(source_settings)
        self._declined_marks.update(
            short_digest(_group_subject(g), local_settings.get(g, {}))
            for g in source_settings.errors
        )
        self._has_read_all &= not source_settings.errors
        for name in paced(
            sorted({*local_settings, *source_settings.by_group} - source_settings.errors.keys())
        ):
            wanted = self._accepted_settings(name, source_settings.by_group.get(name, {}))
            may_be_local = name in local_settings and not wanted and name not in scope.groups
            subject, present = _group_subject(name), local_settings.get(name, {})
            differs = wanted != present and not (
                present and self._keeps_local_values(subject, wanted)
            )
            if differs and await self._should_store(
                source, subject, present, wanted, may_be_local=may_be_local
            ):
                await self._store_group(name, wanted)
            present = self._context.state.configs.get((GROUP, name), {})
            if source_settings.by_group.get(name) and source_settings.by_group[name] != present:
                self._declined_marks.add(short_digest(subject, present))

    def _report_unreadable_groups(self, source_settings: SourceGroupSettings) -> None:
        """Report the groups whose settings could not be read at the source."""
        if not source_settings.is_complete:
            self._differences.add(
                "The settings of groups without offsets are not copied. That needs Kafka 4.1 or "
                "Ottla, and the right DescribeConfigs on the cluster at the source."
            )
        for name, code in paced(source_settings.errors.items()):
            reason = sentence(protocol_error(code, "at the source, a group"))
            if code == ErrorCode.GROUP_AUTHORIZATION_FAILED:
                reason = missing_permission_text("DescribeConfigs", "them")
            self._differences.add(
                "Settings such as share.isolation.level are not copied for the groups {}: "
                f"{reason}.",
                name,
            )

    def _accepted_settings(self, group_id: str, values: Mapping[str, str]) -> dict[str, str]:
        """Return the group's settings that this cluster accepts, and report the others.

        A refused value must not keep the group's other settings from being copied.
        """
        accepted = {}
        for key, value in values.items():
            spec = GROUP_CONFIGS.get(key)
            if spec is None or spec.fault(spec.canonical(value)) is not None:
                text = (
                    f"Ottla lacks the group setting {key}, or its value, and leaves it out: {{}}."
                )
                self._differences.add(text, group_id)
            else:
                accepted[key] = spec.canonical(value)
        for change in (
            _config_changes(accepted) * 2
            # Check twice: a heartbeat interval may be valid only with a timeout that the first pass
            # drops.
        ):
            try:
                if change.key in accepted:
                    self._context.check_group_settings([change], accepted)
            except ProtocolError as error:
                del accepted[change.key]
                self._report_refusal(f"{change.key} of group '{group_id}'", sentence(error))
        return accepted

    async def _store_group(self, group_id: str, values: Mapping[str, str]) -> None:
        self._scope.check_current(self._context, self._link)
        try:
            await self._context.controller.configs.alter(
                GROUP, group_id, _config_changes(values), replace_all=True, timeout_ms=TIMEOUT_MS
            )
        except ProtocolError as error:
            if error.retriable:
                raise
            self._report_refusal(_group_subject(group_id), sentence(error))

    def _report_refusal(self, subject: str, reason: str) -> None:
        self._differences.add(f"This cluster refuses {{}}: {reason}.", subject, severity=WARNING)

    async def _sync_quotas(self, source: Source) -> None:
        if (source_quotas := await self._read_quotas(source)) is None:
            self._declined_marks.add(_UNREADABLE_QUOTAS_PLACEHOLDER)
            self._has_read_all = False
            return
        local_quotas, changes = dict(self._context.state.quotas), []
        for entity in paced({*local_quotas, *source_quotas}):
            present, wanted = local_quotas.get(entity, {}), source_quotas.get(entity, {})
            if present == wanted:
                continue
            subject, is_default = _quota_subject(entity), all(name is None for _, name in entity)
            is_unread = _UNREADABLE_QUOTAS_PLACEHOLDER in self._marks and not wanted
            if present and self._keeps_local_values(subject, wanted, is_unread=is_unread):
                continue
            if (USER, self._link.security.user) in entity:
                self._differences.add("The link's user keeps its own limits: {}.", subject)
            elif await self._should_store(
                source, subject, present, wanted, may_be_local=is_default or not wanted
            ):
                changes.append((entity, {key: wanted.get(key) for key in {*present, *wanted}}))
        for part in split_for_commands(changes) if changes else ():
            self._scope.check_current(self._context, self._link)
            admin = self._context.controller.quotas
            results = await admin.alter(part, validate_only=False, timeout_ms=TIMEOUT_MS)
            for (entity, _), (code, message) in zip(part, results, strict=True):
                if code:
                    self._report_refusal(_quota_subject(entity), message or code.name)
        for entity, values in paced(source_quotas.items()):
            if values and values != (present := self._context.state.quotas.get(entity, {})):
                self._declined_marks.add(short_digest(_quota_subject(entity), present))

    async def _read_quotas(self, source: Source) -> dict[QuotaEntity, dict[str, float]] | None:
        """Return the source's quotas that Ottla supports, or None if the source refuses to list
        them.
        """
        try:
            listed = await source.call(quotas.describe_quotas, quotas.QuotaEntity({}))
        except SourceError as error:
            if error.retriable:
                raise
            reason = error.message
            if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                reason = missing_permission_text("DescribeConfigs", "the cluster")
            self._differences.add(f"Quotas are not copied: {reason}.")
            return None
        source_quotas = {}
        for described, values in paced(listed):
            names = described.names
            entity = tuple((kind, names[kind]) for kind in QUOTA_TYPES if kind in names)
            supported_keys = values.keys() & (CLIENT_QUOTA_KEYS | IP_QUOTA_KEYS)
            if len(entity) < len(names) or len(supported_keys) < len(values):
                self._differences.add(
                    "Ottla lacks a kind of quota that these have: {}.", str(described)
                )
            if len(entity) == len(names):
                source_quotas[entity] = {key: values[key] for key in supported_keys}
        return source_quotas


def _config_changes(values: Mapping[str, str]) -> list[ConfigChange]:
    return [ConfigChange(key, ConfigOperation.SET, value) for key, value in values.items()]


def _values_text(values: Mapping[str, object]) -> str:
    return " ".join(f"{key}={values[key]}".removesuffix(".0") for key in sorted(values)) or "none"


def _group_subject(group_id: str) -> str:
    return f"the settings of group '{group_id}'"


def _quota_subject(entity: QuotaEntity) -> str:
    return f"the quotas of {quotas.QuotaEntity(dict(entity))}"
