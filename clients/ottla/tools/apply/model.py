"""The data model of `ottla apply`: a `Declaration` is the content of the YAML file, and a `State`
is what was read from the cluster.

A *section* is a top-level key of the file. A *right* is an ACL entry. The values of settings are
stored in one canonical spelling, so that the file's and the cluster's values can be compared as
text.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeAlias

from ottla.core.configs import broker_configs, topic_configs
from ottla.core.security.acls import Acl
from ottla.core.security.quota_types import CLIENT_ID, IP, USER
from ottla.protocol.calls.mirror import LinkStatus

SECTIONS: Final = ("settings", "topics", "consumer-groups", "users", "rights", "quotas", "schemas")
STATE_SETTINGS: Final = frozenset(
    {
        topic_configs.LEADER_THROTTLED_REPLICAS,
        topic_configs.FOLLOWER_THROTTLED_REPLICAS,
        broker_configs.LEADER_THROTTLED_RATE.name,
        broker_configs.FOLLOWER_THROTTLED_RATE.name,
        broker_configs.ALTER_LOG_DIRS_RATE.name,
        broker_configs.DEMOTED.name,
        broker_configs.DRAINED.name,
        broker_configs.CORDONED_LOG_DIRS.name,
        broker_configs.HEALING_PAUSED.name,
    }
)
"""Settings that Ottla's commands set temporarily, for example during a reassignment.

`ottla apply` leaves them alone, because resetting one could remove the throttle of a running
reassignment.
"""
INTERNAL_TOPICS: Final = frozenset(
    {"__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas"}
)
ENTITY_KEYS: Final = {USER: "user", CLIENT_ID: "client", IP: "ip"}
"""The file's key for each type of a quota's entity."""

Settings: TypeAlias = Mapping[str, str]
Entity: TypeAlias = tuple[tuple[str, str | None], ...]
"""A quota's entity, as pairs of type and name in the order of ENTITY_KEYS. The name None means the
default of its type.
"""


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic's sizes and settings. If a number is None, the cluster chooses it."""

    partitions: int | None = None
    replication_factor: int | None = None
    settings: Settings = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class User:
    groups: frozenset[str] = frozenset()
    password: str | None = field(default=None, repr=False)
    """The user's password, or None to leave it unchanged."""


class Reference(NamedTuple):
    name: str
    subject: str
    version: int | None
    """The referenced version. None means the file's schema for the subject, or else the latest."""


@dataclass(frozen=True, slots=True)
class Subject:
    kind: str
    text: str
    references: tuple[Reference, ...] = ()
    compatibility: str | None = None


@dataclass(slots=True)
class Resources:
    """The resources that both a file (`Declaration`) and a cluster (`State`) describe."""

    cluster_id: str | None = None
    sections: set[str] = field(default_factory=set)
    """The sections that the file has, or that were read from the cluster."""
    settings: dict[str, str] = field(default_factory=dict)
    topics: dict[str, Topic] = field(default_factory=dict)
    groups: dict[str, Settings] = field(default_factory=dict)
    """The settings of each consumer group. The groups of users are in `User.groups`."""
    users: dict[str, User] = field(default_factory=dict)
    rights: set[Acl] = field(default_factory=set)
    quotas: dict[Entity, Mapping[str, float]] = field(default_factory=dict)
    schemas: dict[str, Subject] = field(default_factory=dict)
    """The schemas by subject.

    In a declaration, each subject is listed after the subjects that it references.
    """


@dataclass(slots=True)
class Declaration(Resources):
    deleted_topics: set[str] = field(default_factory=set)
    has_yaml_end_marker: bool = False
    """Whether the file ends with YAML's `...` line, which proves that it is not truncated."""
    warnings: list[str] = field(default_factory=list)


class BrokerDefaults(NamedTuple):
    """One broker's defaults for topics.

    The values in `run_time` override the cluster-wide settings, and the cluster-wide settings
    override the values in `file`.
    """

    run_time: Settings
    file: Settings


@dataclass(frozen=True, slots=True)
class SubjectState:
    """What the schema registry reports about the schema that the file declares for one subject."""

    version: int | None = None
    """The schema's version, or None if the schema is not registered."""
    latest_version: int | None = None
    compatibility: str | None = None
    refusal: str | None = None


@dataclass(slots=True)
class State(Resources):
    """The state of a cluster, as far as the connected user is authorized to read it."""

    broker_count: int = 1
    defaults: list[BrokerDefaults] = field(default_factory=lambda: [BrokerDefaults({}, {})])
    topic_names: set[str] = field(default_factory=set)
    """All visible topics. `topics` has only those whose settings were needed."""
    internal_topics: frozenset[str] = INTERNAL_TOPICS
    forbidden_topics: set[str] = field(default_factory=set)
    """Topics that the user may not describe. They may or may not exist."""
    undeletable_topics: set[str] = field(default_factory=set)
    """Deleted topics that can be undeleted. The cluster does not show their settings."""
    factors: dict[str, frozenset[int]] = field(default_factory=dict)
    """For each topic, the replication factors of its partitions once their moves have ended."""
    topics_changing_factor: set[str] | None = None
    """The topics whose replication factor is changing. A *goal* is a request to the controller to
    reach such a factor. This field is None if the cluster does not support goals, or if the user
    may not list them.
    """
    sees_all_topics: bool = True
    sees_all_deletions: bool = True
    """Whether `undeletable_topics` includes the topics that other users have deleted."""
    has_authorizer: bool = True
    super_users: frozenset[str] = frozenset()
    allow_if_no_acl: bool = False
    own_user: str | None = None
    """The caller's user name. It is None for a certificate or a token, whose principal only the
    broker knows.
    """
    password_matches: dict[str, bool | None] = field(default_factory=dict)
    """For each user with a password, whether it equals the file's, or None if that is unknown."""
    subjects: dict[str, SubjectState] = field(default_factory=dict)
    mirrors: list[LinkStatus] = field(default_factory=list)
    """The status of each mirror link, which copies topics from another cluster."""
