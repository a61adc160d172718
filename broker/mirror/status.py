"""Builds the status of a mirror link from the reports of the partition leaders, and finds its
problems.

The module does no I/O.

A lag of zero is reported only while the source responds. Otherwise a dead link would look as if it
kept up.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final

from broker.mirror.differences import NAMES_MAX, Differences
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.core.text.units import time_text
from ottla.protocol.calls.mirror import (
    MIRRORING,
    NOTE,
    OFFSETS,
    PROBLEM,
    PROMOTED,
    RECORDS,
    SCHEMAS,
    STOPPED,
    TOPICS,
    WARNING,
    Difference,
    LinkStatus,
    TopicStatus,
)
lazy from broker.mirror.calls import AdminCall
lazy from broker.mirror.copying.partition_copy import PartitionCopyProgress

SOURCE_CONTACT_AGE_MS_MAX: Final = 10_000
LAG_MS_HIGH: Final = 60_000
DELETED_REASON: Final = "the topic was deleted at the source"
_CLOCK_SLACK_MS: Final = 100


def partition_status(report: PartitionCopyProgress, since_timestamp_ms: int) -> TopicStatus:
    """Return the status of one partition. Only committed records count as copied.

    `since_timestamp_ms` is when the mirroring of the topic began.
    """
    lag = _lag_records(report)
    was_complete = report.complete_timestamp_ms > since_timestamp_ms + _CLOCK_SLACK_MS
    total = (report.source_end or 0) - (report.source_start or 0)
    return TopicStatus(
        name=report.topic,
        state=MIRRORING,
        partition_count=1,
        lag_records=lag,
        lag_ms=(report.lag_ms or None) if lag is None else report.lag_ms,
        total_records=None if lag is None else total,
        is_first_copy=bool(lag) and not was_complete,
        reason=report.problem,
    )


def _lag_records(report: PartitionCopyProgress) -> int | None:
    """Return how many offsets the copy lacks, or None if that is unknown."""
    start, end, age_ms = report.source_start, report.source_end, report.source_contact_age_ms
    if start is None or end is None or age_ms is None or report.problem:
        return None
    lag = end - max(start, report.high_watermark)
    # Only a lag of zero needs a recent response. Under a low rate limit, a partition that is behind
    # waits long for its next response, and its lag must still be reported.
    if lag < 0 or (not lag and (age_ms > SOURCE_CONTACT_AGE_MS_MAX or not report.is_verified)):
        return None
    return lag


def with_unknown_lag(part: TopicStatus, reason: str) -> TopicStatus:
    """Mark the lag as unknown, because the source's leader may have been replaced."""
    return replace(
        part, lag_records=None, lag_ms=None, total_records=None, reason=part.reason or reason
    )


def sum_statuses(parts: Sequence[TopicStatus]) -> TopicStatus:
    """Sum one or more parts of a topic. A value is unknown if it is unknown in any part."""
    lags, times = [part.lag_records for part in parts], [part.lag_ms for part in parts]
    return replace(
        parts[0],
        partition_count=sum(part.partition_count for part in parts),
        lag_records=None if None in lags else sum(filter(None, lags)),
        lag_ms=None if None in times else max(filter(None, times), default=0),
        total_records=None if None in lags else sum(part.total_records or 0 for part in parts),
        is_first_copy=any(part.is_first_copy for part in parts),
        reason=next((part.reason for part in parts if part.reason), ""),
    )


def topic_status(
    stored: TopicStatus, parts: Sequence[TopicStatus], link: str, *, is_paused: bool
) -> TopicStatus:
    """Return a topic's status from the metadata (`stored`) and the leaders' reports (`parts`)."""
    if stored.state == STOPPED:
        # The commands in the stored reason lack the names of the link and the topic.
        choice = f"{link} --topic {stored.name}"
        reason = stored.reason.replace("NAME --topic TOPIC", choice)
        reason = reason.replace("mirror reverse'", f"mirror reverse {link}'")
        reason = reason.replace("mirror resume'", f"mirror resume {choice}'")
        remedy = f"'ottla mirror failover {choice}' opens the copy for writes"
        if reason != DELETED_REASON and "--copy-anew" not in reason:
            remedy += f", and 'ottla mirror resume {choice} --copy-anew' sets it aside and restarts"
        return replace(stored, reason=reason, remedy=remedy)
    if stored.state == PROMOTED:
        return replace(stored, reason="")
    if sum(part.partition_count for part in parts) != stored.partition_count:
        if stored.reason:
            return stored
        reason = "not every partition has a leader here that reports"
        return replace(stored, reason=reason, remedy="if that lasts, run 'ottla doctor'")
    summed = sum_statuses(parts)
    if is_paused or stored.state != MIRRORING:
        return replace(stored, lag_ms=summed.lag_ms or None)
    return replace(summed, reason=stored.reason or summed.reason)


def with_differences(
    status: LinkStatus, link_differences: Sequence[Difference], schemas_topic: str
) -> LinkStatus:
    """Return the status with one list of the link's own differences and those of its topics."""
    problems = tuple(
        str(difference) for difference in link_differences if difference.severity == PROBLEM
    )
    differences = [*link_differences, *_copy_differences(status.copies, problems, schemas_topic)]
    differences.sort(key=lambda difference: (PROBLEM, WARNING, NOTE).index(difference.severity))
    notes = tuple(
        str(difference) for difference in link_differences if difference.severity != PROBLEM
    )
    return replace(status, differences=tuple(differences), problems=problems, notes=notes)


def _copy_differences(
    copies: Sequence[TopicStatus], reported_problems: Collection[str], schemas_topic: str
) -> Iterator[Difference]:
    """Yield the differences for the copies that fail or lag."""
    failing, lagging_by_kind = (
        defaultdict(list),
        {kind: Differences(kind) for kind in (RECORDS, SCHEMAS)},
    )
    for copy in copies:
        kind = SCHEMAS if copy.name == schemas_topic else RECORDS
        if copy.reason and copy.reason not in reported_problems:
            failing[kind, copy.reason, copy.remedy].append(copy.name)
        elif copy.lag_records != 0:
            lagging_by_kind[kind].add(f"The latest {kind} may be missing in {{}}.", copy.name)
    for (kind, reason, remedy), names in failing.items():
        text = f"{names[0] if len(names) == 1 else named('topic', names)}: {reason}"
        yield Difference(
            kind=kind, severity=PROBLEM, text=text, remedy=remedy, names=tuple(names[:NAMES_MAX])
        )
    for lagging in lagging_by_kind.values():
        yield from lagging


def concerns_topics(difference: Difference, topics: Collection[str]) -> bool:
    """Return whether the difference matters for these topics. Empty `topics` means all topics."""
    if not topics or difference.kind not in (RECORDS, SCHEMAS):
        return True
    return len(difference.names) == NAMES_MAX or not {*topics}.isdisjoint(difference.names)


def status_visible_to_caller(call: AdminCall, status: LinkStatus) -> LinkStatus:
    """Return the part of the status that the caller may see.

    The texts of differences and the list of clients can mention any topic or group. They are
    returned only to a caller who may describe all topics and groups.
    """
    topics = tuple(topic for topic in status.topics if call.may_see_topic(topic.name))
    groups = [client.name for client in status.clients or () if client.kind == "group"]
    groups += _difference_names(status, OFFSETS)
    if (
        len(topics) == len(status.topics)
        and all(
            map(
                call.may_see_topic,
                ["*", *status.skipped_topics, *_difference_names(status, TOPICS)],
            )
        )
        and all(map(call.may_see_group, ["*", *groups]))
    ):
        return status
    return LinkStatus(
        link=status.link,
        topics=topics,
        is_syncing=status.is_syncing,
        problems=("the link has a problem",) if status.problems else (),
        notes=("Details and clients need the right Describe on all topics and groups.",),
    )


def _difference_names(status: LinkStatus, kind: str) -> list[str]:
    return [
        name
        for difference in status.differences
        if difference.kind == kind
        for name in difference.names
    ]


def link_problems(
    status: LinkStatus, source_error: str | None, is_lasting: bool
) -> Iterator[Problem]:
    """Yield the problems of a link.

    An election briefly causes an unknown lag or a failed synchronization. These two are therefore
    reported only if `is_lasting`, which means that the link has been unhealthy for a while.
    """
    name = status.link.name
    step = inspection_step("{} shows more", "mirror", "status", name)
    if stopped := [topic for topic in status.topics if topic.state == STOPPED]:
        topics = named("topic", [topic.name for topic in stopped])
        cause = f"the mirror '{name}' has stopped {topics}: {stopped[0].reason}"
        yield Problem.with_steps(
            ProblemKind.MIRROR_STOPPED, cause, *_remedy_steps_for_stopped_copy(name, stopped[0])
        )
    following = [copy for copy in status.copies if copy.state != STOPPED]
    lag_ms = max((copy.lag_ms or 0 for copy in following), default=0)
    severities = (WARNING, PROBLEM) if is_lasting else (WARNING,)
    if status.link.is_paused and following:
        cause, step = "is paused", command_step("{} continues it", "mirror", "resume", name)
    elif source_error:
        cause = f"fails: {source_error}"
    elif lag_ms > LAG_MS_HIGH:
        cause = f"is {time_text(lag_ms / 1000)} behind its source"
    elif status.skipped_topics:
        cause = f"cannot copy {named('topic', status.skipped_topics)}"
    elif is_lasting and (names := unhealthy_topics(status)):
        cause = f"does not follow {named('topic', names)} at present"
    elif kinds := {
        difference.kind for difference in status.differences if difference.severity in severities
    } - {RECORDS}:
        # Omit the names: more users may read a node's problems than its groups and rights.
        cause = f"differs from its source in {', '.join(sorted(kinds))}"
    else:
        return
    yield Problem.with_steps(ProblemKind.MIRROR_BEHIND, f"the mirror '{name}' {cause}", step)


def _remedy_steps_for_stopped_copy(link: str, topic: TopicStatus) -> list[Step]:
    """Return the steps that an operator can take for a stopped copy.

    None of them deletes its records.
    """
    choice = (link, "--topic", topic.name)
    failover = command_step("{} opens the copy for writes", "mirror", "failover", *choice)
    if topic.reason == DELETED_REASON:
        return [failover]
    text = "{} sets the copy aside and restarts"
    recopy = command_step(text, "mirror", "resume", *choice, "--copy-anew")
    return [recopy.only_if("to follow the source again"), failover.only_if("otherwise")]


def not_running_problem(name: str) -> Problem:
    cause = f"the mirror '{name}' follows no new topics, group offsets or rights"
    step = manual_step(Action.INVESTIGATE, "this broker's log has the error")
    return Problem.with_steps(ProblemKind.MIRROR_BEHIND, cause, step)


def unhealthy_topics(status: LinkStatus) -> list[str]:
    """Return the copies that are not stopped, but have an unknown lag or report an error."""
    return [
        copy.name
        for copy in status.copies
        if copy.state != STOPPED and (copy.lag_records is None or copy.reason)
    ]
