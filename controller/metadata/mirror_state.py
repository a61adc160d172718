"""The metadata records of mirror links and mirrored topics. They need `metadata.version` 28.

A mirror link's copies are read-only until they are *promoted*, which stops the copying and opens
them for writes. decisions/mirror_commands.py changes these records.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from fnmatch import fnmatchcase

from ottla.core.configs.topic_configs import is_followed as is_followed
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid


@dataclass(frozen=True, slots=True)
class MirrorSourceCredentials:
    """How brokers connect to a source. An empty string means that a value is not set. Certificates
    and keys are stored as their contents, never as file paths.
    """

    is_tls: bool = False
    ca_pem: str = ""
    certificate_pem: str = ""
    key_pem: str = field(default="", repr=False)
    mechanism: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    checks_hostname: bool = True

    def without_secrets(self) -> MirrorSourceCredentials:
        return replace(self, key_pem="", password="", token="")

    @property
    def lacks_secret(self) -> bool:
        """Whether a required key, password or token is missing.

        This happens after a recovery from a broker's copy of the metadata, which has no secrets.
        """
        lacks_key = self.certificate_pem and not self.key_pem
        return bool(lacks_key or (self.mechanism and not (self.password or self.token)))


@dataclass(frozen=True, slots=True)
class MirrorLink:
    """A source cluster that this cluster follows, and the metadata record that stores the link."""

    name: str
    bootstrap: tuple[str, ...]
    """The bootstrap servers of the source cluster."""
    source_cluster_id: str
    security: MirrorSourceCredentials = field(default_factory=MirrorSourceCredentials)
    topics: tuple[str, ...] = ()
    """Shell patterns of the topics to copy. If there are none, all topics are included. The next
    three fields are shell patterns too.
    """
    excluded_topics: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    excluded_groups: tuple[str, ...] = ()
    bytes_per_second: int = 0
    """The link's rate limit, or 0 for no limit."""
    syncs_groups: bool = True
    syncs_rights: bool = True
    """Whether the link also copies the source's ACLs."""
    syncs_schemas: bool = True
    is_paused: bool = False
    is_promoted: bool = False
    """Whether the whole link is promoted. It then creates no more topics."""
    generation: int = 0
    """How often the direction between the two clusters was reversed."""
    notes: Mapping[str, str] = field(default_factory=dict)
    """State that the brokers' mirror code stores here to survive a restart.

    The controller does not interpret it.
    """
    revision: int = 0
    """The index of the link's last change in the metadata log, or 0 until the link is stored."""

    def selects_topic(self, name: str) -> bool:
        return _selects(name, self.topics, self.excluded_topics)

    def selects_group(self, name: str) -> bool:
        return _selects(name, self.groups, self.excluded_groups)


def _selects(name: str, included: Sequence[str], excluded: Sequence[str]) -> bool:
    is_included = not included or any(fnmatchcase(name, pattern) for pattern in included)
    return is_included and not any(fnmatchcase(name, pattern) for pattern in excluded)


@dataclass(frozen=True, slots=True)
class MirrorLinkRemoved:
    """Record: the link is deleted. No topic refers to it."""

    name: str


class MirrorState(StrEnum):
    """The state of a mirrored topic. Clients write only to a promoted topic.

    The values are stored in the metadata.
    """

    MIRRORING = "mirroring"
    STOPPED = "stopped"
    PROMOTING = "promoting"
    PROMOTED = "promoted"


@dataclass(frozen=True, slots=True)
class MirroredTopic:
    """A topic that a link copies or has copied, and the metadata record that stores it."""

    topic_id: Uuid
    link: str
    source_topic_id: Uuid
    """The id of the source topic. It is empty if the source has no topic ids."""
    state: MirrorState = MirrorState.MIRRORING
    reason: str = ""
    """Why the topic is stopped."""
    notes: Mapping[str, str] = field(default_factory=dict)
    """State that brokers store here, like `MirrorLink.notes`."""
    revision: int = 0
    """The index of the topic's last change in the metadata log. A change must carry the current
    revision.
    """
    since_timestamp_ms: int = 0
    """When the link created or adopted the topic, by the controller's clock."""
    is_adopted: bool = False
    """Whether the topic existed before the link began to copy it."""

    def refusal(self, name: str, what: str = "it") -> ProtocolError:
        """Return the error for a client that tries to change the read-only topic `name`.

        `what` describes the part that the client would change. The error code is one that clients
        do not retry.
        """
        remedy = f"change {what} at the source, or run 'ottla mirror promote {self.link}' first"
        if self.state is MirrorState.PROMOTING:
            remedy = "its promotion has not ended; start its clients here after that"
        elif self.state is MirrorState.STOPPED:
            remedy = f"it is stopped, and 'ottla mirror status {self.link}' shows what to do"
        return ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"topic '{name}' is a read-only copy of the mirror '{self.link}': {remedy}",
        )


@dataclass(frozen=True, slots=True)
class MirroredTopicRemoved:
    """Record: the topic is not mirrored, and is an ordinary topic from here on."""

    topic_id: Uuid
