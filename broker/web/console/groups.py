"""The console's pages that list groups, show a group's lag, and reset its offsets.

URLs carry the group id in the query and not in the path. An id can be any text, and a browser would
resolve a path segment such as "..".
"""

from __future__ import annotations

import shlex
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from broker.http.site.messages import BODY_BYTES_MAX, DescribeLags
from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.console.group_watch import LagTracker, lag_trend_text
from broker.web.console.overview import plot
from broker.web.console.page import PageDeclaration, PageRequest, Redirect, TemplateView, link
from broker.web.console.replaced_offsets import ReplacedOffsets
from broker.web.groups import GroupWithOffsets
from broker.web.stale_plans import refuse_stale_form
from broker.web.user_request import UserRequest
from ottla.client.inspection.group_progress import CAUSES, Progress, total_lag
from ottla.client.inspection.plan_basis import Basis
from ottla.client.model import GroupMember
from ottla.core.health.lag import age_text
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.offset_lists import undo_arguments
from ottla.tools.search.decoder import OFFSETS_TOPIC

MEMBERS_SHOWN_MAX: Final = 200
SKIP_ONE: Final = "skip one"
"""The target of a reset that skips the oldest unread record."""
_GROUP_RESOURCE: Final = ResourceType.GROUP
_LAG_TRACKER: Final = LagTracker()
_REPLACED_OFFSETS: Final = ReplacedOffsets()


@dataclass(frozen=True, slots=True)
class MemberRow:
    member: GroupMember
    partitions: Mapping[str, Sequence[int]]
    hidden_count: int
    """The number of the member's partitions in topics that the user may not describe."""
    lag: int | None
    is_lag_partial: bool


def show_groups(request: PageRequest) -> TemplateView:
    """Show all groups, or the consumers of a topic with their lag in that topic."""
    user, search_text = request.user, request.query.get("q", "").strip().lower()
    topic = user.topic(request.path["topic"]) if "topic" in request.path else None
    lags = user.node.call(DescribeLags())
    rows = []
    for group in user.admin.list_groups():
        topics = lags.by_group.get(group.group_id, {})
        if topic is not None:
            topics = {name: lag for name, lag in topics.items() if name == topic.name}
        if search_text in group.group_id.lower() and (topics or topic is None):
            rows.append((group, sum(topics.values()) if topics else None, sorted(topics)))
    page = request.paginate(
        rows,
        sortable={
            "Group": lambda row: row[0].group_id,
            "Type": lambda row: row[0].type,
            "State": lambda row: row[0].state,
            "#Lag": lambda row: row[1],
        },
    )
    group_ids = [group.group_id for group, _, _ in page.rows]
    hidden = {*group_ids}.difference(user.permitted(Operation.DESCRIBE, _GROUP_RESOURCE, group_ids))
    if topic is None:
        hidden |= lags.with_hidden_topics
    lacks_coordinator = any(row.name == OFFSETS_TOPIC and row.offline for row in user.topics())
    values = {
        "page": page,
        "topic": topic,
        "incomplete": lags.incomplete,
        "hidden": hidden,
        # Only the list for a topic depends on the brokers' reports of lags.
        "may_lack_groups": lacks_coordinator or (topic is not None and lags.may_lack_groups),
    }
    return TemplateView("groups.html", values)


def show_group(request: PageRequest) -> TemplateView:
    user, group_id = request.user, _group_id(request)
    view = GroupWithOffsets(user, group_id)
    rows, samples = _LAG_TRACKER.observe(
        (user.principal, user.groups, group_id),
        view.progress(),
        time.monotonic(),
        is_streams=view.group.type == "streams",
    )
    page = request.paginate(
        rows,
        sortable={
            "Topic": lambda row: row.key,
            "#Lag": lambda row: row.lag,
            "Oldest unread": lambda row: row.oldest_timestamp_ms,
            "Cause": lambda row: row.cause,
        },
    )
    in_flight = None
    if view.is_share and user.may(Operation.DESCRIBE_CONFIGS, _GROUP_RESOURCE, group_id):
        in_flight = user.admin.records_in_flight(group_id, [row.key for row in page.rows])
    lag, is_partial = total_lag(rows)
    members = _member_rows(user, view, rows)
    has_hidden_topics = any(row.hidden_count for row in members) or _has_hidden_topics(request)
    rows_with_timestamp = [row for row in rows if row.oldest_timestamp_ms is not None]
    causes = Counter(row.cause for row in rows)
    now_ms = round(time.time() * 1000)
    visible_keys = {row.key for row in view.rows}
    remembered = _REPLACED_OFFSETS.find(group_id, request.query.get("reset", ""))
    replaced = {key: offset for key, offset in remembered.items() if key in visible_keys}
    values = {
        "group": view.group,
        "replaced": sorted(replaced.items()),
        "undo_command": shlex.join(["ottla", *undo_arguments(group_id, replaced)]),
        "members": members,
        "has_hidden_topics": has_hidden_topics,
        "basis": Basis({}, view.basis()),
        "skip_one": SKIP_ONE,
        "page": page,
        "lag": lag,
        "is_partial": is_partial or has_hidden_topics,
        "trend": lag_trend_text(
            samples, lacks_consumer=any(row.lag and not row.members for row in rows)
        ),
        "plot": plot("Lag", samples, {"records": "lag"}, "{:,.0f}".format),
        "oldest": min(
            rows_with_timestamp, key=lambda row: row.oldest_timestamp_ms or 0, default=None
        ),
        "age": lambda timestamp_ms: age_text(now_ms - timestamp_ms),
        "causes": [(name, causes[name], text) for name, text in CAUSES.items() if causes[name]],
        "in_flight": in_flight,
        "may_reset": user.may(Operation.READ, _GROUP_RESOURCE, group_id),
        "may_delete": user.may(Operation.DELETE, _GROUP_RESOURCE, group_id),
    }
    return TemplateView("group.html", values)


def _member_rows(
    user: UserRequest, view: GroupWithOffsets, rows: Sequence[Progress]
) -> list[MemberRow]:
    members = view.group.members[:MEMBERS_SHOWN_MAX]
    topics = {topic for member in members for topic, _ in member.partitions}
    hidden_topics = topics.difference(
        user.permitted(Operation.DESCRIBE, ResourceType.TOPIC, [*topics])
    )
    rows_by_key = {row.key: row for row in rows}
    member_rows = []
    for member in members:
        own_rows = [rows_by_key[key] for key in sorted(member.partitions) if key in rows_by_key]
        partitions: dict[str, list[int]] = {}
        for row in own_rows:
            partitions.setdefault(row.topic, []).append(row.partition)
        hidden_count = sum(topic in hidden_topics for topic, _ in member.partitions)
        lag, is_partial = total_lag(own_rows)
        member_rows.append(
            MemberRow(member, partitions, hidden_count, lag, is_partial or hidden_count > 0)
        )
    return member_rows


def delete(request: PageRequest) -> Redirect:
    """Delete the group, unless its offsets differ from those that the page showed."""
    if "confirm" not in request.form:
        raise Problem(422, "confirm that the group's offsets may be deleted")
    view = GroupWithOffsets(request.user, _group_id(request))
    # The coordinator rejects a group with members, and its error is the more useful one.
    if view.group.is_idle:
        basis = request.form.get("basis", "")
        refuse_stale_form(
            request.user, basis, "the group is not deleted", "check the offsets below"
        )
    request.user.admin.delete_groups([_group_id(request)])
    return Redirect(link("/groups", done="group-deleted"))


def show_reset(request: PageRequest) -> TemplateView:
    request.user.require(Operation.READ, _GROUP_RESOURCE, _group_id(request))
    view = GroupWithOffsets(request.user, _group_id(request))
    topics = [*dict.fromkeys(row.topic for row in view.rows)]
    values: dict[str, Any] = {"group": view.group, "topics": topics, "plan": None}
    if to := request.query.get("to", "").strip():
        topic = request.query.get("topic", "").strip() or None
        partitions = request.query.get("partition", "")
        is_skip = to.lower() == SKIP_ONE
        try:
            plan = (
                view.plan_skip(topic, partitions)
                if is_skip
                else view.plan_reset(to, topic, partitions)
            )
        except EXPECTED_ERRORS as error:
            return TemplateView("reset.html", {**values, "problem": problem_from_exception(error)})
        values |= {
            "plan": plan,
            "is_skip": is_skip,
            "omits_topics": topic is None and _has_hidden_topics(request),
        }
    return TemplateView("reset.html", values)


def reset(request: PageRequest) -> Redirect:
    """Set the offsets that the plan showed, even if the logs have grown since.

    Raises Problem 409 if the plan is stale. The page then shows a new plan.
    """
    view = GroupWithOffsets(request.user, _group_id(request))
    applied = view.apply_reset(request.form.get("basis", ""), "check the new plan")
    _LAG_TRACKER.forget((request.user.principal, request.user.groups, _group_id(request)))
    replaced = {key: view.offsets.get(key) for key in applied}
    reset_id = _REPLACED_OFFSETS.add(_group_id(request), replaced)
    return Redirect(link("/group", id=_group_id(request), done="reset", reset=reset_id))


def _has_hidden_topics(request: PageRequest) -> bool:
    """Return whether the group reads topics that the user may not describe."""
    node = request.user.node
    if node.request.has_all_rights:
        return False
    return _group_id(request) in node.call(DescribeLags()).with_hidden_topics


def _group_id(request: PageRequest) -> str:
    return request.query.get("id", "")


PAGES: Final = (
    PageDeclaration("/groups", "groups", show_groups),
    PageDeclaration("/topics/{topic}/consumers", "topics", show_groups),
    PageDeclaration("/group", "groups", show_group, {"delete": delete}),
    # The form of a reset can name a thousand topics.
    PageDeclaration("/group/reset", "groups", show_reset, {"reset": reset}, BODY_BYTES_MAX),
)
