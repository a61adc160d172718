"""Computes the plan of `ottla apply` by comparing a declaration (the parsed file) with the state of
a cluster. This module does no I/O. A *right* is an ACL entry. The plan follows three rules.

First, a topic, group, user or quota that the file lists gets exactly the file's values.

Second, resources that the file does not list are kept. *Pruning* (`--prune`) removes them, but
never removes a topic or a schema subject.

Third, a run may be interrupted after any step, and brokers apply a new retention at once. The steps
are therefore ordered so that no intermediate state deletes records that both the old and the new
settings keep.

`Layers` pairs a topic's own settings with the cluster's defaults. `loss(before, after, …)`
describes how a change of them can lose records, or returns None. A *refusal* always blocks the
plan, and a *risk* blocks it unless the user consents with an option.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.quotas import QuotaEntity
from ottla.core.configs.topic_configs import DELETION_PROTECTION
from ottla.core.dead_letter_topics import with_letter_retention
from ottla.core.security.acl_words import command
from ottla.core.security.acls import Acl, AclPermission, ResourceType
from ottla.tools.apply import plan as steps
from ottla.tools.apply.losses import Layers, loss
from ottla.tools.apply.mirrors import without_mirrored
from ottla.tools.apply.model import Declaration, Settings, State, SubjectState, Topic, User
from ottla.tools.apply.plan import Consent, Plan, Risk
from ottla.tools.apply.rights import is_super_user, locked_out

_WORST_CASE_TOPIC_SETTINGS: Final[tuple[Settings, ...]] = (
    {},
    {"cleanup.policy": "compact,delete"},
    {"retention.ms": "86400000"},
)
"""Sample topic settings that stand in for topics whose settings cannot be read.

If a new cluster default can lose records of any topic, it also loses records of a topic with one of
these settings.
"""


@dataclass(frozen=True, slots=True)
class Options:
    prune: bool = False
    reset_passwords: bool = False
    development: bool = False
    """Fit a file for production to a small cluster, which may have no authorizer."""


def make_plan(wanted: Declaration, state: State, options: Options) -> Plan:
    if refusal := file_refusal(wanted, state.cluster_id, options):
        return Plan(state.cluster_id, refusals=[refusal])
    planner = _Planner(without_mirrored(wanted, state, prunes=options.prune), state, options)
    planner.plan_schemas()  # first, because the registry cannot validate all of them in advance
    planner.plan_settings()
    planner.plan_topics()
    planner.plan_groups()
    planner.plan_deletions()
    planner.plan_quotas()
    planner.plan_users_and_acls()  # last, because the steps above need the caller's rights
    return planner.plan


def file_refusal(wanted: Declaration, cluster_id: str | None, options: Options) -> str | None:
    """Return why the file must not be applied to this cluster with these options, or None."""
    if wanted.cluster_id not in (None, cluster_id) and not options.development:
        return (
            f"the file is for cluster {wanted.cluster_id}, but this is cluster {cluster_id}; "
            "connect to the right cluster, or change cluster-id"
        )
    if options.prune and not wanted.has_yaml_end_marker:
        return "--prune needs '...' as the file's last line, which shows that it is not truncated"
    return None


class _Planner:
    def __init__(self, wanted: Declaration, state: State, options: Options) -> None:
        self._declaration = wanted
        self._state = state
        self._options = options
        self.plan = Plan(state.cluster_id, warnings=[*wanted.warnings])

    def plan_schemas(self) -> None:
        for name, subject in self._declaration.schemas.items():
            registered = self._state.subjects.get(name, SubjectState())
            self.plan.versions[name] = registered.version
            if registered.refusal:
                self.plan.refusals.append(f"subject '{name}': {registered.refusal}")
            if subject.compatibility and subject.compatibility != registered.compatibility:
                self._add_steps(
                    steps.SetCompatibility(name, registered.compatibility, subject.compatibility)
                )
            if registered.version is None:
                self._add_steps(steps.RegisterSchema(name, subject))
            elif registered.version != registered.latest_version:
                self.plan.warnings.append(
                    f"subject '{name}': the file has version {registered.version}, and version "
                    f"{registered.latest_version} stays the latest"
                )

    def plan_settings(self) -> None:
        """Plan the settings of the cluster and of its topics.

        Each topic changes before or after the cluster's defaults, whichever order keeps its
        records.
        """
        state, wanted = self._state, self._declaration
        old_defaults, new_defaults = state.settings, state.settings | wanted.settings
        # A cluster always reports min.insync.replicas (KIP-966), so pruning must not try to remove
        # it.
        for key in self._items_to_prune(
            "settings", old_defaults.keys() - {*wanted.settings, "min.insync.replicas"}
        ):
            del new_defaults[key]
        steps_after_defaults = []
        for name, topic in state.topics.items():
            overrides = wanted.topics.get(name, topic).settings
            if "retention.ms" in topic.settings:
                # Keep the retention with which brokers create a dead letter topic.
                overrides = with_letter_retention(name, overrides)
            layers_before, layers_after = (
                Layers(topic.settings, old_defaults),
                Layers(overrides, new_defaults),
            )
            if reason := loss(layers_before, layers_after, state.defaults):
                self._add_risk(Consent.DATA_LOSS, f"topic '{name}': {reason}")
            if overrides == topic.settings:
                continue
            step = steps.ChangeSettings(
                ConfigResource(ResourceKind.TOPIC, name), layers_before.topic, overrides
            )
            if self._keeps_records_in_between(
                Layers(overrides, old_defaults), layers_after, layers_before
            ):
                self._add_steps(step)
            elif self._keeps_records_in_between(
                Layers(topic.settings, new_defaults), layers_after, layers_before
            ):
                steps_after_defaults.append(step)
            else:
                self.plan.refusals.append(
                    f"topic '{name}' could lose records between its own change and that of the "
                    "cluster's defaults; first give it its own retention and cleanup.policy"
                )
        unreadable_topics = [
            f"topic '{name}', if undeleted" for name in sorted(state.undeletable_topics)
        ]
        if not state.sees_all_topics:
            unreadable_topics.append("topics that you may not see")
        elif not state.sees_all_deletions:
            unreadable_topics.append("topics that other users have deleted, if undeleted")
        for overrides in _WORST_CASE_TOPIC_SETTINGS:
            if reason := loss(
                Layers(overrides, old_defaults), Layers(overrides, new_defaults), state.defaults
            ):
                for subject in unreadable_topics:
                    self._add_risk(Consent.DATA_LOSS, f"{subject}: {reason}")
                break
        if new_defaults != old_defaults:
            self._add_steps(
                steps.ChangeSettings(
                    ConfigResource(ResourceKind.BROKER, ""), old_defaults, new_defaults
                )
            )
        self._add_steps(*steps_after_defaults)

    def _keeps_records_in_between(self, between: Layers, *ends: Layers) -> bool:
        """Return whether the intermediate settings `between` keep all records that at least one of
        `ends` keeps. `ends` are the settings before and after the run.
        """
        return any(loss(end, between, self._state.defaults) is None for end in ends)

    def plan_topics(self) -> None:
        state = self._state
        named = self._declaration.topics.keys() | self._declaration.deleted_topics
        self._record_undeclared("topics", state.topic_names - named - state.internal_topics)
        for name in sorted(named & state.internal_topics):
            self.plan.refusals.append(f"topic '{name}' is internal; remove it from the file")
        for name in sorted(named & state.forbidden_topics):
            self.plan.refusals.append(
                f"topic '{name}': you need describe and describe-configs on it"
            )
        for name, topic in self._declaration.topics.items():
            if name in state.topics:
                self._plan_partition_count(name, state.topics[name], topic)
            elif name not in state.forbidden_topics:
                if self._options.development and (factor := topic.replication_factor):
                    topic = replace(topic, replication_factor=min(factor, state.broker_count))
                self._add_steps(steps.CreateTopic(name, topic))
        # Keep the changes of replication factors next to each other. They are then sent in one
        # request, and the cluster checks the disk space for all of them together.
        for name, topic in self._declaration.topics.items():
            if name in state.topics:
                self._plan_replication_factor(name, topic.replication_factor)

    def _plan_replication_factor(self, name: str, factor: int | None) -> None:
        state, old = self._state, self._state.topics[name].replication_factor
        if factor is None or self._options.development:
            return
        # The cluster cannot change the factor in the background (a *goal*), or the user may not ask
        # it to.
        if state.topics_changing_factor is None:
            if factor != old:
                self.plan.refusals.append(
                    f"topic '{name}' has replication factor {old}, not {factor}; apply changes it "
                    "only from metadata.version 29 on, with Alter on the cluster. Otherwise use "
                    f"'ottla reassign plan --topic {name} --replication-factor {factor}'"
                )
            return
        factors = state.factors[name]
        if factors != {factor} or name in state.topics_changing_factor:
            self._add_steps(steps.ChangeReplicationFactor(name, factors, factor))
        if factor < max(factors):
            self._add_risk(
                Consent.DATA_LOSS, f"topic '{name}': fewer replicas survive fewer lost disks"
            )

    def _plan_partition_count(self, name: str, old: Topic, new: Topic) -> None:
        if old.partitions is None or new.partitions is None:
            return
        if new.partitions < old.partitions:
            self.plan.refusals.append(
                f"topic '{name}' has {old.partitions} partitions, and none can be removed; "
                f"write {old.partitions} instead of {new.partitions}"
            )
        elif new.partitions > old.partitions:
            self._add_steps(steps.AddPartitions(name, old.partitions, new.partitions))
            reason = "most keys get another partition, so their records can be read out of order"
            self._add_risk(Consent.REPARTITION, f"topic '{name}': {reason}")

    def plan_deletions(self) -> None:
        for name in sorted(self._declaration.deleted_topics & self._state.topics.keys()):
            if self._state.topics[name].settings.get(DELETION_PROTECTION) == "true":
                self.plan.refusals.append(
                    f"topic '{name}' is protected; first turn {DELETION_PROTECTION} off"
                )
            self._add_steps(steps.DeleteTopic(name))
            self._add_risk(Consent.DATA_LOSS, f"topic '{name}': all its records are removed")

    def plan_groups(self) -> None:
        old, new = self._state.groups, dict(self._declaration.groups)
        new |= {
            name: {} for name in self._items_to_prune("consumer-groups", old.keys() - new.keys())
        }
        for name, settings in new.items():
            if settings != old.get(name, {}):
                resource = ConfigResource(ResourceKind.GROUP, name)
                self._add_steps(steps.ChangeSettings(resource, old.get(name, {}), settings))

    def plan_quotas(self) -> None:
        old, new = self._state.quotas, dict(self._declaration.quotas)
        undeclared = old.keys() - new.keys()
        for entity in self._items_to_prune(
            "quotas", undeclared, lambda item: str(QuotaEntity(dict(item)))
        ):
            new[entity] = {}
        for entity, limits in new.items():
            if limits != old.get(entity, {}):
                self._add_steps(steps.ChangeQuotas(entity, old.get(entity, {}), limits))

    def plan_users_and_acls(self) -> None:
        """Plan the users and rights.

        Additions precede removals, so a client whose right is replaced keeps working.
        """
        state = self._state
        undeclared = state.users.keys() - self._declaration.users.keys()
        protected = {
            name for name in undeclared if name == state.own_user or is_super_user(state, name)
        }
        pruned = self._items_to_prune("users", undeclared - protected)
        users = state.users | self._declaration.users | dict.fromkeys(pruned, User())
        added = self._acls_to_add()
        removed = self._items_to_prune("rights", state.rights - self._declaration.rights, command)

        self._add_steps(
            *(steps.DeleteUser(name) for name in pruned if name in state.password_matches)
        )
        self._add_steps(*(steps.AddRight(acl) for acl in added if _is_non_cluster_deny(acl)))
        for name, user in users.items():
            if joined := user.groups - state.users.get(name, User()).groups:
                self._add_steps(steps.ChangeGroups(name, join=joined))
        self._add_steps(*(steps.AddRight(acl) for acl in added if not _is_non_cluster_deny(acl)))
        denied = {acl.principal for acl in state.rights if acl.permission is AclPermission.DENY}
        for name, user in state.users.items():
            if left_groups := user.groups - users[name].groups:
                self._add_steps(steps.ChangeGroups(name, leave=left_groups))
            for group in sorted(left_groups):
                if f"Group:{group}" in denied:
                    reason = f"the group {group} has denials, so {name} can gain access by leaving"
                    self._add_risk(Consent.LIFTED_DENIAL, reason)
        self._add_steps(*map(steps.RemoveRight, sorted(removed, key=_is_non_cluster_deny)))
        for name in sorted(self._declaration.users, key=lambda name: name == state.own_user):
            self._plan_password(name, users[name])

        for acl in removed:
            if acl.permission is AclPermission.DENY:
                reason = f"removing '{command(acl)}' can grant access"
                self._add_risk(Consent.LIFTED_DENIAL, reason)
        rights = state.rights.union(added).difference(removed)
        if state.has_authorizer and (principal := locked_out(state, rights, users)):
            you = "you" if state.own_user else "possibly you"
            self._add_risk(Consent.LOCKOUT, f"{principal} ({you}) cannot manage rights afterwards")

    def _acls_to_add(self) -> list[Acl]:
        added = self._declaration.rights - self._state.rights
        if added and not self._state.has_authorizer:
            warnings_or_refusals = (
                self.plan.warnings if self._options.development else self.plan.refusals
            )
            warnings_or_refusals.append(
                "the rights have no effect, because the cluster has no authorizer"
            )
            return []
        # Sort the entries for the cluster resource first, so that they are sent in one request.
        # Once the first such entry exists, the caller may lack the permission to add the others.
        return sorted(added, key=lambda acl: (acl.resource != ResourceType.CLUSTER, command(acl)))

    def _plan_password(self, name: str, user: User) -> None:
        state, options = self._state, self._options
        # None means that the password could not be compared. A user without a password has no
        # entry.
        matches = state.password_matches.get(name, False)
        if user.password is None:
            if name not in state.users and not user.groups:
                self.plan.warnings.append(f"user '{name}' is not created without a password")
        elif matches is None and not options.reset_passwords:
            if state.has_authorizer or not options.development:
                self.plan.warnings.append(
                    f"user '{name}' cannot log in at this address, so its password is not "
                    "compared; --reset-passwords sets it"
                )
        elif not matches and not (options.development and name == state.own_user):
            self._add_steps(
                steps.SetPassword(name, user.password, name not in state.password_matches)
            )
            if name == state.own_user:
                self._add_risk(
                    Consent.LOCKOUT, f"you are logged in as {name}, whose password changes"
                )

    def _items_to_prune[Item](
        self, section: str, unnamed: Iterable[Item], text: Callable[[Item], str] = str
    ) -> list[Item]:
        """Return the items that pruning removes. Without pruning, list the items in `Plan.unnamed`
        and return none.
        """
        if self._options.prune and section in self._declaration.sections:
            return sorted(unnamed, key=text)
        self._record_undeclared(section, map(text, unnamed))
        return []

    def _record_undeclared(self, section: str, unnamed: Iterable[str]) -> None:
        if section in self._declaration.sections and (names := sorted(unnamed)):
            self.plan.unnamed[section] = names

    def _add_steps(self, *added: steps.Step) -> None:
        self.plan.steps += added

    def _add_risk(self, consent: Consent, reason: str) -> None:
        self.plan.risks.append(Risk(consent, reason))


def _is_non_cluster_deny(acl: Acl) -> bool:
    """Return whether an entry denies access to a resource other than the cluster.

    Such entries are added first and removed last, so that nobody gains a right in between.
    """
    return acl.permission is AclPermission.DENY and acl.resource is not ResourceType.CLUSTER
