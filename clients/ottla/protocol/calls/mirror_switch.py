"""The arguments and results of promoting, failing over and reversing a mirror link.

A link copies topics from a *source* cluster into read-only topics of a target cluster, which the
comments below call "here". A *promotion* makes the copies writable once they equal the source. A
*failover* does so without the source, and may lose records. A *reversal* then lets the former
source copy from the promoted cluster. All three are *switches*.
"""

from __future__ import annotations

from dataclasses import dataclass

from ottla.core.errors import OttlaError
from ottla.protocol.calls.mirror import Difference, Link, SourceSecurity


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchRequest:
    """Asks to promote or fail over mirrored topics, so that they accept writes."""

    name: str = ""
    """The name of the link."""
    topics: tuple[str, ...] = ()
    """The names of the topics. An empty tuple selects the whole link."""
    allows_members: bool = False
    """Whether a group with unread records may still have members at the source."""
    keeps_offsets: bool = False
    """Whether a group that has consumed here may have other offsets than at the source."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenTransaction:
    producer_id: int
    """The producer's id at the source."""
    partition: int
    first_offset: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PromotedTopic:
    """The state of a mirrored topic at the moment when it became writable.

    The controller stores it as JSON.
    """

    name: str
    source_topic_id: str = ""
    """The topic's id at the source, in hexadecimal."""
    is_failover: bool = False
    end_offsets: tuple[int, ...] = ()
    """The end offset of each partition, before any ABORT marker of a failover. The tuple is empty
    until the leaders report them.
    """
    source_end_offsets: tuple[int | None, ...] = ()
    """The last end offsets that were seen at the source. A broker forgets them when it restarts."""
    complete_timestamp_ms: int | None = None
    """After a failover, records that the source received after this time may be missing."""
    stop_reason: str = ""
    aborted_count: int = 0
    aborted: tuple[OpenTransaction, ...] = ()
    """The first few of the `aborted_count` open transactions that a failover aborted.

    Such a transaction may be committed at the source, and in other partitions of this cluster.
    """
    doubtful_producer_ids: tuple[int, ...] = ()
    """The latest producers whose transactions may be incomplete here: a transaction ended in the
    copy while another partition may still have lagged behind the source.
    """
    former_retention_ms: int | None = None
    """The former retention.ms, if the failover changes it to -1 because the copy is outdated."""

    @property
    def missing_records(self) -> int:
        """How many offsets are known to be missing. After a failover, more may be."""
        pairs = zip(self.end_offsets, self.source_end_offsets, strict=True)
        return sum(max((source_end or 0) - end, 0) for end, source_end in pairs)


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchReport:
    """The result of a promotion or a failover."""

    topics: tuple[PromotedTopic, ...] = ()
    """The chosen topics that are promoted, or that a dry run would promote."""
    earlier: tuple[str, ...] = ()
    """The names of the topics in `topics` that were open for writes before this call."""
    obstacles: tuple[str, ...] = ()
    """Why the switch is refused or not complete, each with its remedy."""
    notes: tuple[str, ...] = ()
    differences: tuple[Difference, ...] = ()
    """The link's differences at the time of the switch. `notes` has their texts too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkPromotion:
    """What a cluster reports to the other side of a link."""

    link: Link
    generation: int = 0
    """The link's generation. If two links connect the same clusters, the higher generation is
    current.
    """
    is_complete: bool = False
    """Whether the link and all its topics are promoted."""
    topics: tuple[PromotedTopic, ...] = ()
    has_hidden_topics: bool = False
    declined_rights: tuple[str, ...] = ()
    """Digests of the source's ACLs that the link has not copied. A reversal keeps those ACLs."""
    declined_settings: tuple[str, ...] = ()
    """Digests of the quotas and group settings that the link has not copied."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReverseRequest:
    """Asks the former source to reverse a link.

    A field that is None gets its value from that cluster's earlier link with the same name.
    """

    name: str = ""
    bootstrap: str | None = None
    """The bootstrap addresses of the promoted cluster."""
    security: SourceSecurity | None = None
    sets_aside: bool = False
    """Whether the operator agrees to rename diverged topics, and to copy them anew."""
    excluded_topics: tuple[str, ...] = ()
    """Patterns of topics to exclude, in addition to the link's. Later reversals keep them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DivergedTopic:
    """A topic whose records differ from the promoted copy.

    A reversal renames it to `aside_name`.
    """

    name: str
    aside_name: str
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReverseReport:
    """The result of reversing a mirror link."""

    continued: tuple[str, ...] = ()
    """The topics that need no new copy."""
    diverged: tuple[DivergedTopic, ...] = ()
    obstacles: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    differences: tuple[Difference, ...] = ()
    """What the reversed link changes in this cluster, other than records.

    `notes` also has the texts of these differences.
    """


class SwitchError(OttlaError):
    """A promotion, a failover or a reversal is refused or not complete."""

    def __init__(self, report: SwitchReport | ReverseReport) -> None:
        super().__init__("\n".join(report.obstacles))
        self.report = report
