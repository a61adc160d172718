"""The plan of `ottla apply`: the steps that make a cluster match a file.

Each step is one change, and a *right* is an ACL entry. When printed, a step begins with + (add), ~
(change) or - (remove). A plan can also contain *refusals*, which always prevent its execution, and
*risks*, which prevent it unless the user passes the matching option.

`command(acl)` formats an ACL entry in the words of `ottla acl`, such as `allow User:alice read
topic:orders`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple, TypeAlias

from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.quotas import QuotaEntity
from ottla.core.security.acl_words import command
from ottla.core.security.acls import Acl
from ottla.core.text.units import setting_text
from ottla.protocol.calls.moves import Goal
from ottla.tools.apply.model import Entity, Settings, Subject, Topic


@dataclass(frozen=True, slots=True)
class CreateTopic:
    name: str
    topic: Topic

    def __str__(self) -> str:
        values = {
            "partitions": self.topic.partitions or "default",
            "replication-factor": self.topic.replication_factor or "default",
            **{key: setting_text(key, value) for key, value in self.topic.settings.items()},
        }
        return f"+ topic '{self.name}': " + ", ".join(f"{key} {values[key]}" for key in values)


@dataclass(frozen=True, slots=True)
class AddPartitions:
    name: str
    before: int
    after: int

    def __str__(self) -> str:
        return f"~ topic '{self.name}': partitions {self.before} -> {self.after}"


@dataclass(frozen=True, slots=True)
class ChangeReplicationFactor:
    """Changes a topic's replication factor.

    The step only stores the wanted factor in the cluster, as a `Goal`. The cluster then moves the
    replicas in the background.
    """

    name: str
    before: frozenset[int]
    """The factors that the partitions have, or are moving to."""
    after: int

    @property
    def goal(self) -> Goal:
        return Goal("factor", topic=self.name, replication_factor=self.after)

    def __str__(self) -> str:
        others = ", ".join(map(str, sorted(self.before - {self.after})))
        return f"~ topic '{self.name}': replication-factor {others or '(changing)'} -> {self.after}"


@dataclass(frozen=True, slots=True)
class DeleteTopic:
    name: str

    def __str__(self) -> str:
        return f"- topic '{self.name}'"


@dataclass(frozen=True, slots=True)
class ChangeSettings:
    resource: ConfigResource
    before: Settings
    after: Settings

    def __str__(self) -> str:
        return f"~ {self.resource}: {_differences_text(self.before, self.after)}"


@dataclass(frozen=True, slots=True)
class ChangeQuotas:
    entity: Entity
    before: Mapping[str, float]
    after: Mapping[str, float]

    def __str__(self) -> str:
        old = {key: f"{limit:.15g}" for key, limit in self.before.items()}
        new = {key: f"{limit:.15g}" for key, limit in self.after.items()}
        if not new:
            sign = "-"
        elif old:
            sign = "~"
        else:
            sign = "+"
        return f"{sign} quota of {QuotaEntity(dict(self.entity))}: {_differences_text(old, new)}"


@dataclass(frozen=True, slots=True)
class SetPassword:
    name: str
    password: str = field(repr=False)
    is_new: bool

    def __str__(self) -> str:
        return f"+ user '{self.name}'" if self.is_new else f"~ user '{self.name}': new password"


@dataclass(frozen=True, slots=True)
class DeleteUser:
    name: str

    def __str__(self) -> str:
        return f"- user '{self.name}'"


@dataclass(frozen=True, slots=True)
class ChangeGroups:
    name: str
    join: frozenset[str] = frozenset()
    leave: frozenset[str] = frozenset()

    def __str__(self) -> str:
        groups = ", ".join(sorted(self.join or self.leave))
        return f"~ user '{self.name}': {'joins' if self.join else 'leaves'} {groups}"


@dataclass(frozen=True, slots=True)
class AddRight:
    acl: Acl

    def __str__(self) -> str:
        return f"+ {command(self.acl)}"


@dataclass(frozen=True, slots=True)
class RemoveRight:
    acl: Acl

    def __str__(self) -> str:
        return f"- {command(self.acl)}"


@dataclass(frozen=True, slots=True)
class SetCompatibility:
    name: str
    before: str | None
    after: str

    def __str__(self) -> str:
        return (
            f"~ subject '{self.name}': compatibility {self.before or '(not set)'} -> {self.after}"
        )


@dataclass(frozen=True, slots=True)
class RegisterSchema:
    name: str
    subject: Subject

    def __str__(self) -> str:
        return f"+ version of subject '{self.name}'"


Step: TypeAlias = (
    CreateTopic
    | AddPartitions
    | ChangeReplicationFactor
    | DeleteTopic
    | ChangeSettings
    | ChangeQuotas
    | SetPassword
    | DeleteUser
    | ChangeGroups
    | AddRight
    | RemoveRight
    | SetCompatibility
    | RegisterSchema
)


class Consent(Enum):
    """The command-line option with which the user accepts a kind of risk."""

    DATA_LOSS = "--allow-data-loss"
    REPARTITION = "--allow-repartition"
    LOCKOUT = "--allow-lockout"
    LIFTED_DENIAL = "--allow-lifting-denials"


class Risk(NamedTuple):
    consent: Consent
    reason: str


@dataclass(slots=True)
class Plan:
    cluster_id: str | None
    steps: list[Step] = field(default_factory=list)
    """The steps, in the order of execution."""
    risks: list[Risk] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    unnamed: dict[str, list[str]] = field(default_factory=dict)
    """For each section of the file, the resources that the file does not list and that remain in
    the cluster.
    """
    versions: dict[str, int | None] = field(default_factory=dict)
    """The version of each schema of the file, or None if a step registers the schema."""

    @property
    def goals(self) -> list[Goal]:
        """The replication factors that the cluster has yet to reach after the plan is executed."""
        return [step.goal for step in self.steps if isinstance(step, ChangeReplicationFactor)]

    @property
    def topics(self) -> set[str]:
        """The names of the topics that the plan changes or deletes."""
        names = set()
        for step in self.steps:
            if isinstance(step, AddPartitions | ChangeReplicationFactor | DeleteTopic):
                names.add(step.name)
            elif isinstance(step, ChangeSettings) and step.resource.kind is ResourceKind.TOPIC:
                names.add(step.resource.name)
        return names

    def obstacles(self, consents: Collection[Consent] = ()) -> list[str]:
        """Return the refusals, and the risks without consent. Any of them blocks the whole plan."""
        return self.refusals + [
            f"{risk.reason}; this needs {risk.consent.value}"
            for risk in self.risks
            if risk.consent not in consents
        ]


def changed_keys(before: Mapping[str, object], after: Mapping[str, object]) -> list[str]:
    return sorted(key for key in {*before, *after} if before.get(key) != after.get(key))


def _differences_text(before: Settings, after: Settings) -> str:
    def text(values: Settings, key: str) -> str:
        return (setting_text(key, values[key]) or "(empty)") if key in values else "(not set)"

    keys = changed_keys(before, after)
    return ", ".join(f"{key} {text(before, key)} -> {text(after, key)}" for key in keys)
