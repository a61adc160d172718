"""The arguments and results of the calls (Ottla's own admin requests) for mirror links.

A link copies topics, group offsets, ACLs (*rights*), schemas and settings from a *source*
cluster. The cluster that has the link is the *target*, and its mirrored topics are read-only
*copies*. A *switch* makes the copies writable, by a promotion or a failover (mirror_switch.py). A
*remedy* is a sentence that tells the operator what to do.

No result contains a secret. A number that is not known is None, never 0.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from ottla.core.health.problems import named
from ottla.core.text.units import time_text

MIRRORING: Final = "mirroring"
STOPPED: Final = "stopped"
PROMOTING: Final = "promoting"
PROMOTED: Final = "promoted"

LINK: Final = "link"
TOPICS: Final = "topics"
RECORDS: Final = "records"
OFFSETS: Final = "group offsets"
RIGHTS: Final = "rights"
SCHEMAS: Final = "schemas"
SETTINGS: Final = "settings"

PROBLEM: Final = "problem"
"""The severity of a difference that makes copying fail."""
WARNING: Final = "warning"
"""The severity of a difference with which copying works, but clients would behave differently after
a switch.
"""
NOTE: Final = "note"
"""The severity of a difference that is intended, ends by itself, or is beyond what the link can
read.
"""

_UNSAFE_IN_DOUBLE_QUOTES: Final = frozenset("\"'$`\\!\n")
STILL_WORKING: Final = "the broker still waits for the source; repeat the command"
"""The message of a REQUEST_TIMED_OUT which means that the broker is still working.

The client repeats the call to keep waiting.
"""


class Action(StrEnum):
    """The calls for mirror links, with the argument and the result of each."""

    CREATE = "create"
    """Takes a `LinkRequest`, and returns a `LinkPlan`."""
    UPDATE = "update"
    """Takes a `LinkRequest`, and returns a `LinkPlan`."""
    UPDATE_LOGIN = "update-login"
    """Works as UPDATE with `LinkRequest.login`, a field that a broker of release 0.4 would ignore.
    """
    LIST = "list"
    """Returns each `Link`."""
    STATUS = "status"
    """Takes a `Selection`, and returns a `LinkStatus`."""
    VERIFY = "verify"
    """Takes a `Selection`, and returns a `Comparison`. Without topics, it compares the lists of
    topics.
    """
    VERIFY_RECORDS = "verify-records"
    """Takes a `RecordRange`, and returns a `RecordComparison`. Send it to the partition's leader.
    """
    VERIFY_RANGES = "verify-ranges"
    """Takes `RecordRanges`, and returns a `RecordComparison` for each range. Send it to the leader
    of their partitions.
    """
    PAUSE = "pause"
    """Takes a `Selection`, and returns the `Link`."""
    RESUME = "resume"
    """Takes a `Selection`, and returns the `Link`. The stopped topics that it names are checked
    again.
    """
    DELETE = "delete"
    """Takes a `Selection`, and returns the `Link`."""
    PROMOTE = "promote"
    FAILOVER = "failover"
    """PROMOTE and FAILOVER take a `SwitchRequest`, and return a `SwitchReport` (mirror_switch.py).
    """
    REVERSE = "reverse"
    """Takes a `ReverseRequest`, and returns a `ReverseReport`. Send it to the former source."""
    REVERSE_EXCLUDING = "reverse-excluding"
    """Works as REVERSE with `excluded_topics`, a field that a broker of release 0.4 would ignore.
    """
    PROMOTION = "promotion"
    """Takes a `Selection`, and returns a `LinkPromotion`. The other cluster's brokers make this
    call.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """Selects a mirror link, and optionally some of its topics."""

    name: str = ""
    """The name of the link."""
    topics: tuple[str, ...] = ()
    """The names of the topics. An empty tuple selects all topics of the link."""
    copies_anew: bool = False
    """Whether RESUME renames the stopped topics, and copies them from the start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceSecurity:
    """How the target's brokers connect to the source. Certificates and keys are texts in PEM."""

    tls: bool = False
    tls_ca: str = ""
    """The authorities to trust. If empty, each broker trusts the authorities of its machine."""
    tls_cert: str = ""
    tls_key: str = field(default="", repr=False)
    """The private key, which must not be encrypted."""
    checks_hostname: bool = True
    mechanism: str = ""
    """The SASL mechanism: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER. If empty, SASL is not
    used.
    """
    user: str = ""
    secret: str = field(default="", repr=False)
    """The password, or the token of OAUTHBEARER."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoginChange:
    """Changes some fields of `SourceSecurity`. A field that is None keeps its value."""

    tls: bool | None = None
    tls_ca: str | None = None
    mechanism: str | None = None
    user: str | None = None
    """The new user. An empty name turns SASL off."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkRequest:
    """A new link, or changes to a link.

    A field that is None gets the default of `Link` in a new link, and otherwise keeps its value.
    """

    name: str = ""
    bootstrap: str | None = None
    security: SourceSecurity | None = None
    """New security settings, which replace all the stored ones."""
    secret: str | None = field(default=None, repr=False)
    """A new password or token. The other security settings stay."""
    login: LoginChange | None = None
    """Changes to the login. If the link has a password or a token, `secret` is needed too."""
    topics: tuple[str, ...] | None = None
    excluded_topics: tuple[str, ...] | None = None
    groups: tuple[str, ...] | None = None
    excluded_groups: tuple[str, ...] | None = None
    bytes_per_second: int | None = None
    syncs_groups: bool | None = None
    syncs_rights: bool | None = None
    syncs_schemas: bool | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A link as it is stored, without its secrets."""

    name: str
    bootstrap: str
    source_cluster_id: str = ""
    tls: bool = False
    mechanism: str = ""
    user: str = ""
    topics: tuple[str, ...] = ("*",)
    """The topics to copy, as names or patterns with `*` and `?`. The next three fields take
    patterns too.
    """
    excluded_topics: tuple[str, ...] = ()
    groups: tuple[str, ...] = ("*",)
    excluded_groups: tuple[str, ...] = ()
    bytes_per_second: int = 0
    """The limit on the copy rate, or 0 for no limit."""
    syncs_groups: bool = True
    syncs_rights: bool = True
    syncs_schemas: bool = True
    is_paused: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkPlan:
    """The result of creating or updating a mirror link."""

    link: Link
    topics: tuple[str, ...] = ()
    """The source's topics that the link selects at present."""
    notes: tuple[str, ...] = ()
    """Sentences for the operator: what is left out, and why."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicStatus:
    """The state and the lag of one mirrored topic."""

    name: str
    state: str
    """The topic's state: MIRRORING, STOPPED, PROMOTING or PROMOTED."""
    partition_count: int
    lag_records: int | None = None
    """How many offsets the source has and the copy lacks. It is None unless every partition's lag
    is known.
    """
    lag_ms: int | None = None
    """The time since the slowest partition was last fully caught up with the source."""
    total_records: int | None = None
    """The number of offsets between the source's start and end."""
    is_first_copy: bool = False
    """Whether the copy has never caught up with the source.

    It may then also lack records that are older than `lag_ms`.
    """
    reason: str = ""
    """Why the topic is stopped, or makes no progress at the moment."""
    remedy: str = ""

    @property
    def shown_state(self) -> str:
        return "stalled" if self.state == MIRRORING and self.reason else self.state


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceClient:
    """A group or a producer that still uses mirrored topics at the source."""

    kind: str
    """The kind of client: `group` or `producer`."""
    name: str
    """The group id, transactional id or producer id. It is empty if only the log's growth reveals
    the client.
    """
    topics: tuple[str, ...] = ()
    members: tuple[str, ...] = ()
    """Client ids and hosts, as far as the source reports them."""
    idle_ms: int | None = None
    """The time since a producer's last write."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """Something in which the copy differs from its source, or may differ."""

    kind: str
    """What differs: LINK, TOPICS, RECORDS, OFFSETS, RIGHTS, SCHEMAS or SETTINGS."""
    severity: str
    """How serious the difference is: PROBLEM, WARNING or NOTE."""
    text: str
    remedy: str = ""
    """What to do about the difference. The remedy applies only before a switch."""
    names: tuple[str, ...] = ()
    """Up to 1,000 of the things that differ. The text may show fewer."""

    def __str__(self) -> str:
        if not self.remedy:
            return self.text
        return f"{self.text}{' ' if self.text.endswith('.') else '; '}{self.remedy}"


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkStatus:
    """The state of a mirror link, its topics, and the clients that still use its source."""

    link: Link
    topics: tuple[TopicStatus, ...] = ()
    skipped_topics: tuple[str, ...] = ()
    """Selected topics that have no copy. `problems` has the reasons."""
    clients: tuple[SourceClient, ...] | None = None
    """The clients that still use the source, or None if the source has not reported them."""
    problems: tuple[str, ...] = ()
    """Sentences about what fails for the whole link, each with its remedy."""
    notes: tuple[str, ...] = ()
    """Sentences about what the link leaves out."""
    is_syncing: bool = False
    """Whether topics, rights or group offsets have yet to arrive, as after a start or with a new
    topic.
    """
    differences: tuple[Difference, ...] = ()
    """All differences. They include `problems`, `notes` and the reasons of the topics."""

    @property
    def findings(self) -> list[Difference]:
        """The differences. A user who may not see their details receives only sentences, so they
        are then built from these.
        """
        return [*self.differences] or [
            *(
                Difference(kind=LINK, severity=PROBLEM, text=obstacle)
                for obstacle in self.obstacles
            ),
            *(Difference(kind=LINK, severity=NOTE, text=note) for note in self.notes),
        ]

    @property
    def copies(self) -> list[TopicStatus]:
        """The topics that are not promoted."""
        return [topic for topic in self.topics if topic.state != PROMOTED]

    @property
    def lag_records(self) -> int | None:
        lags = [topic.lag_records for topic in self.copies]
        return None if None in lags or not lags else sum(filter(None, lags))

    @property
    def lag_ms(self) -> int | None:
        lags = [topic.lag_ms for topic in self.copies]
        return None if None in lags or not lags else max(filter(None, lags), default=0)

    @property
    def percent(self) -> int | None:
        """The percentage of the source that has arrived. It is 100 only if nothing is missing."""
        if (lag := self.lag_records) is None:
            return None
        total = max(sum(topic.total_records or 0 for topic in self.copies), lag, 1)
        return (total - lag) * 100 // total

    @property
    def obstacles(self) -> list[str]:
        """The link's problems, and one sentence for all topics that have the same reason."""
        topics: dict[str, list[str]] = {}
        for topic in self.copies:
            if topic.reason and topic.reason not in self.problems:
                text = f"{topic.reason}; {topic.remedy}" if topic.remedy else topic.reason
                topics.setdefault(text, []).append(topic.name)
        sentences = [*self.problems]
        for text, names in topics.items():
            subject = names[0] if len(names) == 1 else named("topic", names)
            sentences.append(f"{subject}: {text}")
        return sentences

    @property
    def has_failed(self) -> bool:
        return bool(self.problems) or any(topic.state == STOPPED for topic in self.topics)

    def has_caught_up(self, lag_ms_max: int) -> bool:
        """Return whether the link has the source's records, is not syncing, and has no stalled
        topic.

        A topic with a `reason` may lack partitions or settings, which its lag does not show.
        """
        is_following = not self.is_syncing and not any(topic.reason for topic in self.copies)
        return is_following and self.has_records(lag_ms_max)

    def has_records(self, lag_ms_max: int) -> bool:
        """Return whether each copy is complete, or lags by less than `lag_ms_max` after its first
        copy.

        Returns True if all topics are promoted, and False for a link without topics.
        """
        if not self.copies:
            return bool(self.topics)
        return all(
            topic.lag_records == 0
            or (
                topic.lag_records is not None
                and topic.lag_ms is not None
                and topic.lag_ms < lag_ms_max
                and not topic.is_first_copy
            )
            for topic in self.copies
        )


def sentence_command(*words: str) -> str:
    """Quote an `ottla` command for use in a message.

    Before the CLI prints a message, it adds the options that select the cluster to each command in
    single quotes. A command with special characters is put in backticks instead.
    """
    if not all(map(_UNSAFE_IN_DOUBLE_QUOTES.isdisjoint, words)):
        return f"`ottla {shlex.join(words)}`"
    quoted = (word if shlex.quote(word) == word else f'"{word}"' for word in words)
    return f"'ottla {' '.join(quoted)}'"


def stopped_name(topic: str, topic_id: bytes) -> str:
    """Return the name under which a stopped copy is kept when its topic is copied anew."""
    return f"{topic[:230]}.stopped-{topic_id.hex()[:8]}"


def lag_text(lag_records: int | None, lag_ms: int | None) -> str:
    """Describe a lag, such as '1,200 records, 3 s' or 'unknown'."""
    if lag_records is None:
        return "unknown"
    records = f"{lag_records:,} record{'' if lag_records == 1 else 's'}"
    return records if lag_ms is None else f"{records}, {time_text(lag_ms / 1000)}"


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordRange:
    """A range of offsets in one mirrored partition, to compare with the source."""

    name: str = ""
    """The name of the link."""
    topic: str = ""
    partition: int = 0
    start_offset: int = 0
    end_offset: int = 0
    """The offset at which the range ends (exclusive)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordRanges:
    name: str = ""
    """The name of the link."""
    ranges: tuple[RecordRange, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """The result of comparing the partitions, settings and group offsets of topics on
    both sides.
    """

    ranges: tuple[RecordRange, ...] = ()
    """The offsets that the source has at present."""
    equal_group_offsets: int = 0
    differences: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordComparison:
    """The result of one bounded step through a `RecordRange`."""

    next_offset: int
    """The offset at which the next step starts. It equals the range's start if the copy has no more
    records yet.
    """
    equal_records: int = 0
    compacted_records: int = 0
    """Records of a compacted topic that only one side still has."""
    difference: str = ""
