"""The console's pages that list groups, show a group's lag, and reset its offsets.

URLs carry the group id in the query and not in the path. An id can be any text, and a browser would
resolve a path segment such as "..".
"""

from __future__ import annotations

import time
from collections import Counter
from typing import Any, Final

import msgspec

from broker.http.site.messages import DescribeLags
from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.console.group_watch import LagTracker, lag_trend_text
from broker.web.console.overview import plot
from broker.web.console.page import PageDeclaration, PageRequest, Redirect, TemplateView, link
from broker.web.groups import GroupWithOffsets
from ottla.client.inspection.group_progress import CAUSES, total_lag
from ottla.core.health.lag import age_text
from ottla.core.security.acls import Operation, ResourceType

MEMBERS_SHOWN_MAX: Final = 200
_GROUP_RESOURCE: Final = ResourceType.GROUP
_LAG_TRACKER: Final = LagTracker()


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
    return TemplateView(
        "groups.html", {"page": page, "incomplete": lags.incomplete, "topic": topic}
    )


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
    rows_with_timestamp = [row for row in rows if row.oldest_timestamp_ms is not None]
    causes = Counter(row.cause for row in rows)
    now_ms = round(time.time() * 1000)
    values = {
        "group": view.group,
        "members": view.group.members[:MEMBERS_SHOWN_MAX],
        "page": page,
        "lag": lag,
        "is_partial": is_partial,
        "trend": lag_trend_text(samples, lacks_consumer="no consumer" in causes),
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


def delete(request: PageRequest) -> Redirect:
    if "confirm" not in request.form:
        raise Problem(422, "confirm that the group's offsets may be deleted")
    request.user.admin.delete_groups([_group_id(request)])
    return Redirect(link("/groups", done="deleted"))


def show_reset(request: PageRequest) -> TemplateView:
    request.user.require(Operation.READ, _GROUP_RESOURCE, _group_id(request))
    view = GroupWithOffsets(request.user, _group_id(request))
    topics = [*dict.fromkeys(row.topic for row in view.rows)]
    values: dict[str, Any] = {"group": view.group, "topics": topics}
    values["plan"] = None
    if to := request.query.get("to", "").strip():
        try:
            topic = request.query.get("topic", "").strip() or None
            plan, note, warning = view.plan_reset(to, topic, request.query.get("partition", ""))
        except EXPECTED_ERRORS as error:
            return TemplateView("reset.html", {**values, "problem": problem_from_exception(error)})
        offsets: dict[str, list[tuple[int, int]]] = {}
        for step in plan:
            offsets.setdefault(step.topic, []).append((step.partition, step.new_offset))
        values |= {"plan": plan, "note": note, "warning": warning}
        values["offsets"] = msgspec.json.encode(offsets).decode()
    return TemplateView("reset.html", values)


def reset(request: PageRequest) -> Redirect:
    """Set exactly the offsets that the preview showed, even if the logs have grown since."""
    try:
        plan_json = request.form.get("offsets", "")
        planned = msgspec.json.decode(plan_json, type=dict[str, list[tuple[int, int]]])
    except (msgspec.DecodeError, ValueError):
        raise Problem(400, "the form has no plan; show the plan again") from None
    offsets = {(name, index): offset for name, pairs in planned.items() for index, offset in pairs}
    if not all(0 <= offset < 2**63 for offset in offsets.values()):
        raise Problem(400, "the plan has an impossible offset; show the plan again")
    GroupWithOffsets(request.user, _group_id(request)).set_offsets(offsets)
    _LAG_TRACKER.forget((request.user.principal, request.user.groups, _group_id(request)))
    return Redirect(link("/group", id=_group_id(request), done="reset"))


def _group_id(request: PageRequest) -> str:
    return request.query.get("id", "")


PAGES: Final = (
    PageDeclaration("/groups", "groups", show_groups),
    PageDeclaration("/topics/{topic}/consumers", "topics", show_groups),
    PageDeclaration("/group", "groups", show_group, {"delete": delete}),
    PageDeclaration("/group/reset", "groups", show_reset, {"reset": reset}),
)
