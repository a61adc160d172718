"""Sends the admin calls for mirror links, and compares mirrored topics with their source.

`ottla.protocol.calls.mirror` defines the calls. A *switch* makes the copies writable: by a
promotion if they equal the source, or by a failover without the source. A *reversal* then lets the
former source copy from the promoted cluster.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, cast

from ottla.client.administration.calls import send_call
from ottla.client.configs import ConfigResource, ResourceKind, describe_configs
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.core.checks import check
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
from ottla.core.text.typed_json import as_json
from ottla.protocol.calls import table
from ottla.protocol.calls.call import CallPendingError
from ottla.protocol.calls.mirror import (
    NOTE,
    RECORDS,
    SCHEMAS,
    STOPPED,
    TOPICS,
    Action,
    Comparison,
    Link,
    LinkPlan,
    LinkRequest,
    LinkStatus,
    RecordComparison,
    RecordRange,
    RecordRanges,
    Selection,
)
from ottla.protocol.calls.mirror_switch import (
    ReverseReport,
    ReverseRequest,
    SwitchError,
    SwitchReport,
    SwitchRequest,
)
from ottla.protocol.extensions.archive_names import MIRROR_SETTING

ARGUMENT_CHARACTERS_MAX: Final = 32_767
"""The limit of a string in Kafka's protocol."""
WORK_MS_MAX: Final = 120_000
"""How long a broker may work on a call that waits for the source."""
LIST_CHARACTERS_MAX: Final = 32_000
"""The longest JSON list in one call, in characters.

The limit leaves room for the other arguments within ARGUMENT_CHARACTERS_MAX.
"""
POLL_MS: Final = 500
_CALL_STILL_PENDING = sentinel("_CALL_STILL_PENDING")
"""The result of an attempt while the broker is still working on the call."""


def ask[T](
    cluster: Cluster,
    action: Action,
    arguments: object,
    result: type[T],
    *,
    validate_only: bool = True,
    connect: Callable[[], Connection] | None = None,
    retry_ms: int | None = None,
) -> T:
    """Send a mirror call to the broker that `connect` returns, by default to any broker.

    `result` is the type that the table of calls declares for the action.

    While the broker responds that it is still working on the call, the call is repeated.
    """
    call = table.CALLS[f"/mirror/{action}"]
    check(call.result == result, "a call has one type of result", call=call.name)
    if len(json.dumps(arguments, default=as_json)) > ARGUMENT_CHARACTERS_MAX:
        raise ConfigError(
            f"the call has more than {ARGUMENT_CHARACTERS_MAX} characters; name fewer topics, or "
            "trust only the source's own authority. Public authorities need no trust store"
        )

    def attempt() -> Any:
        try:
            return send_call(
                (connect or cluster.control)(),
                call,
                arguments,
                validate_only=validate_only,
                timeout_ms=None if action in (Action.LIST, Action.STATUS) else WORK_MS_MAX,
                if_unknown="this cluster has no mirroring: it is a Kafka, or Ottla 0.3 or older; "
                "connect to the cluster that receives the copy, which needs Ottla 0.4 or later",
            )
        except CallPendingError:
            return _CALL_STILL_PENDING
        except ProtocolError as error:
            if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
                # This code means that the source failed; do not retry.
                raise OttlaError(error.message) from error
            raise

    response = _CALL_STILL_PENDING
    while response is _CALL_STILL_PENDING:
        response = cluster.retry(f"mirror {action}", attempt, retry_ms)
    return cast(T, response)


def _split_into_calls[T](items: Sequence[T]) -> Iterator[tuple[T, ...]]:
    """Split `items` into chunks whose JSON fits into one call."""
    start = length = 0
    for index, item in enumerate(items):
        item_length = len(json.dumps([item], default=as_json))
        if length + item_length > LIST_CHARACTERS_MAX:
            yield tuple(items[start:index])
            start, length = index, 0
        length += item_length
    if items:
        yield tuple(items[start:])


def links(cluster: Cluster) -> list[Link]:
    """Return the mirror links that copy into the cluster."""
    return [*ask(cluster, Action.LIST, Selection(), tuple[Link, ...])]


def define(cluster: Cluster, action: str, request: LinkRequest, validate_only: bool) -> LinkPlan:
    """Create or update a mirror link, and return its plan."""
    # First fail with a harmless call if the broker lacks mirroring. Such a broker could log the
    # request's secret as an unknown setting.
    links(cluster)
    if action == Action.UPDATE and request.login is not None:
        action = Action.UPDATE_LOGIN
    return ask(cluster, Action(action), request, LinkPlan, validate_only=validate_only)


def change(
    cluster: Cluster,
    action: str,
    name: str,
    topics: Sequence[str],
    validate_only: bool,
    copies_anew: bool = False,
) -> Link:
    """Pause, resume or delete a mirror link, and return the link."""
    selection = Selection(name=name, topics=tuple(topics), copies_anew=copies_anew)
    return ask(cluster, Action(action), selection, Link, validate_only=validate_only)


def switch(
    cluster: Cluster,
    action: str,
    name: str,
    topics: Sequence[str],
    *,
    validate_only: bool,
    allow_members: bool = False,
    keep_offsets: bool = False,
) -> SwitchReport:
    """Promote or fail over mirrored topics. Raises SwitchError if there are obstacles."""
    request = SwitchRequest(
        name=name, topics=tuple(topics), allows_members=allow_members, keeps_offsets=keep_offsets
    )
    report = ask(cluster, Action(action), request, SwitchReport, validate_only=validate_only)
    if report.obstacles:
        raise SwitchError(report)
    return report


def reverse(cluster: Cluster, request: ReverseRequest, validate_only: bool) -> ReverseReport:
    """Let the former source copy from the promoted cluster. Raises SwitchError for obstacles."""
    links(cluster)  # As in `define`, do not send a secret to a broker that lacks mirroring
    action = Action.REVERSE_EXCLUDING if request.excluded_topics else Action.REVERSE
    report = ask(cluster, action, request, ReverseReport, validate_only=validate_only)
    if report.obstacles:
        raise SwitchError(report)
    return report


def status(cluster: Cluster, name: str, topics: Sequence[str]) -> LinkStatus:
    return ask(cluster, Action.STATUS, Selection(name=name, topics=tuple(topics)), LinkStatus)


@dataclass(frozen=True, slots=True)
class TopicMirror:
    """The mirroring state of a topic, and the name of the link that copies it."""

    state: str
    link: str


def of_topic(cluster: Cluster, topic: str) -> TopicMirror | None:
    """Return the mirror link and state of a topic, or None if it is not known to be mirrored."""
    try:
        entries = describe_configs(
            cluster, ConfigResource(ResourceKind.TOPIC, topic), [MIRROR_SETTING]
        )
    except ProtocolError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        return None
    text = next((entry.value for entry in entries if entry.name == MIRROR_SETTING), None)
    return TopicMirror(*text.split(" ", 1)) if text else None


@dataclass(slots=True, kw_only=True)
class Verification:
    """The result of comparing a link's topics with the source."""

    topic_count: int = 0
    partition_count: int = 0
    equal_records: int = 0
    compacted_records: int = 0
    """Records of compacted topics that only one side still has."""
    equal_group_offsets: int = 0
    differences: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """Findings that do not count as differences."""

    @property
    def is_equal(self) -> bool:
        return not self.differences


def verify(
    cluster: Cluster,
    name: str,
    topics: Sequence[str],
    patience_ms: int,
    on_progress: Callable[[int, int], None] | None,
) -> Verification:
    """Compare a link's topics and group offsets with those of the source cluster.

    Only the records that the source has when the comparison starts are compared. Otherwise a
    growing source could delay the end forever. If the link has not copied something yet, the
    comparison waits up to `patience_ms` and then reports a difference.
    """
    deadline_ms = cluster.now_ms() + patience_ms

    def compare(names: tuple[str, ...]) -> Comparison:
        while True:
            comparison = ask(cluster, Action.VERIFY, Selection(name=name, topics=names), Comparison)
            if not comparison.differences or cluster.now_ms() >= deadline_ms:
                return comparison
            cluster.pause(POLL_MS)

    general = Comparison() if topics else compare(())
    link_topics = status(cluster, name, topics).topics
    verification = Verification(
        topic_count=len(link_topics), differences=[*general.differences], notes=[*general.notes]
    )
    verification.differences += [
        f"{t.name} is stopped: {t.reason}" for t in link_topics if t.state == STOPPED
    ]
    if not link_topics:
        verification.differences.append("the link has no topic so far")
    ranges: list[RecordRange] = []
    for names in _split_into_calls([topic.name for topic in link_topics]):
        comparison = compare(names)
        ranges += comparison.ranges
        verification.equal_group_offsets += comparison.equal_group_offsets
        verification.differences += comparison.differences
        verification.notes += [note for note in comparison.notes if note not in verification.notes]
    verification.partition_count = len(ranges)
    _compare_records(cluster, ranges, verification, patience_ms, on_progress)
    _add_link_differences(verification, status(cluster, name, topics), is_whole=not topics)
    return verification


def _add_link_differences(
    verification: Verification, latest: LinkStatus, *, is_whole: bool
) -> None:
    """Add the differences from the link's status that `verification` does not contain yet.

    `is_whole` is true if all topics of the link were compared. Otherwise only differences in
    records and schemas count as differences, and the others become notes.
    """
    reported_topics = {
        *latest.skipped_topics,
        *(t.name for t in latest.topics if t.state == STOPPED),
    }
    for difference in latest.differences:
        concerns_copied_data = difference.kind in (RECORDS, SCHEMAS)
        if str(difference) in (*verification.differences, *verification.notes) or (
            concerns_copied_data and difference.severity == NOTE
        ):
            continue
        is_reported = (
            (concerns_copied_data or difference.kind == TOPICS)
            and difference.names
            and reported_topics >= {*difference.names}
        )
        if difference.severity == NOTE or is_reported or not (is_whole or concerns_copied_data):
            verification.notes.append(str(difference))
        else:
            verification.differences.append(str(difference))


def _compare_records(
    cluster: Cluster,
    ranges: Sequence[RecordRange],
    verification: Verification,
    patience_ms: int,
    on_progress: Callable[[int, int], None] | None,
) -> None:
    """Compare the ranges of offsets piece by piece, and add the results to `verification`.

    The comparison ends early if it makes no progress for `patience_ms`.
    """
    remaining = [*ranges]
    compared_offsets, total = (
        0,
        sum(record_range.end_offset - record_range.start_offset for record_range in remaining),
    )
    last_progress_ms = cluster.now_ms()
    while remaining:
        current, remaining, compared_before = remaining, [], compared_offsets
        for record_range, comparison in _compare_next_record_chunks(cluster, current):
            verification.equal_records += comparison.equal_records
            verification.compacted_records += comparison.compacted_records
            reached_offset = (
                record_range.end_offset
                if comparison.difference
                else min(comparison.next_offset, record_range.end_offset)
            )
            if comparison.difference:
                verification.differences.append(
                    f"{record_range.topic}-{record_range.partition}: {comparison.difference}"
                )
            elif reached_offset < record_range.end_offset:
                remaining.append(replace(record_range, start_offset=reached_offset))
            compared_offsets += reached_offset - record_range.start_offset
            if on_progress and total:
                on_progress(compared_offsets, total)
        if compared_offsets > compared_before:
            last_progress_ms = cluster.now_ms()
        elif cluster.now_ms() - last_progress_ms >= patience_ms:
            break
        else:
            cluster.pause(POLL_MS)
    verification.differences += [
        f"{gap.topic}-{gap.partition}: the copy lacks the offsets {gap.start_offset} to "
        f"{gap.end_offset - 1}"
        for gap in remaining
    ]


def _compare_next_record_chunks(
    cluster: Cluster, ranges: Sequence[RecordRange]
) -> Iterator[tuple[RecordRange, RecordComparison]]:
    """Compare the next part of each range.

    Ranges with the same leader are sent in one call, to save round trips.
    """
    cluster.retry(
        "looking up leaders",
        lambda: cluster.refresh({record_range.topic for record_range in ranges}),
    )
    by_leader: dict[int, list[RecordRange]] = {}
    for record_range in ranges:
        description = cluster.leader(record_range.topic, record_range.partition)
        if description is not None and description.leader_id is not None:
            by_leader.setdefault(description.leader_id, []).append(record_range)
    comparisons_by_range: dict[RecordRange, RecordComparison] = {}
    for leader_id, leader_ranges in by_leader.items():
        # An error may mean that the leader has moved, or that its release lacks this call.
        # `_compare_next_record_chunk` then compares each range separately, with retries.
        with contextlib.suppress(OttlaError):
            connect = partial(cluster.connection, leader_id)
            for chunk in _split_into_calls(leader_ranges):
                request = RecordRanges(name=chunk[0].name, ranges=chunk)
                result_type = tuple[RecordComparison, ...]
                comparisons = ask(
                    cluster, Action.VERIFY_RANGES, request, result_type, connect=connect, retry_ms=0
                )
                comparisons_by_range.update(zip(chunk, comparisons, strict=True))
    for record_range in ranges:
        yield (
            record_range,
            comparisons_by_range.get(record_range)
            or _compare_next_record_chunk(cluster, record_range),
        )


def _compare_next_record_chunk(cluster: Cluster, part: RecordRange) -> RecordComparison:
    """Ask the partition's leader to compare the beginning of one range, with retries."""
    is_retry = False

    def leader() -> Connection:
        nonlocal is_retry
        if is_retry or part.topic not in cluster.topics:
            cluster.refresh([part.topic])
        is_retry = True
        description = cluster.leader(part.topic, part.partition)
        if description is None or description.leader_id is None:
            raise ProtocolError(
                ErrorCode.LEADER_NOT_AVAILABLE, f"{part.topic}-{part.partition} has no leader"
            )
        return cluster.connection(description.leader_id)

    return ask(cluster, Action.VERIFY_RECORDS, part, RecordComparison, connect=leader)
