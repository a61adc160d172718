"""The list of groups, one group with its lag, and a reset that shows its plan first.

The id of a group is in the query, because it may be any text, such as "..".
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from broker.security.access import Operation, ResourceType
from broker.web.blocking import paced, wait
from broker.web.console.history import Snapshot
from broker.web.console.page import Ask, Page, Redirect, View, link
from broker.web.groups import GroupView, parse_reset
from broker.web.problems import EXPECTED, Problem, problem_of
from broker.web.visit import Visit

MEMBERS_SHOWN_MAX: Final = 200
_GROUP: Final = ResourceType.GROUP


def visible_lag(visit: Visit, snapshot: Snapshot | None, group_id: str) -> int | None:
    """A group's lag in the topics that the user may describe. None: it is not known."""
    topics = {} if snapshot is None else snapshot.lags.get(group_id, {})
    lags = [lag for name, lag in paced(topics.items()) if visit.may_see(ResourceType.TOPIC, name)]
    return sum(lags) if lags else None


def show_all(ask: Ask) -> View:
    visit, wanted = ask.visit, ask.query.get("q", "").strip().lower()
    snapshot = wait(ask.shared.history.latest())
    rows = [
        (one, visible_lag(visit, snapshot, one.group_id))
        for one in paced(visit.admin.list_groups())
        if wanted in one.group_id.lower()
    ]
    if ask.query.get("sort") == "lag":
        rows.sort(key=lambda row: -(row[1] or 0))
    incomplete = frozenset() if snapshot is None else snapshot.incomplete
    return View("groups.html", {"page": ask.slice_of(rows), "incomplete": incomplete})


def show_one(ask: Ask) -> View:
    visit, group_id = ask.visit, _group_id(ask)
    view = GroupView(visit, group_id)
    page = ask.slice_of(view.partitions())
    in_flight = None
    if view.is_share and visit.may(Operation.DESCRIBE_CONFIGS, _GROUP, group_id):
        in_flight = visit.admin.records_in_flight(group_id, page.rows)
    values = {
        "group": view.group,
        "members": view.group.members[:MEMBERS_SHOWN_MAX],
        "page": page,
        "rows": view.progress(page.rows),
        "in_flight": in_flight,
        "may_reset": visit.may(Operation.READ, _GROUP, group_id),
        "may_delete": visit.may(Operation.DELETE, _GROUP, group_id),
    }
    return View("group.html", values)


def delete(ask: Ask) -> Redirect:
    if "confirm" not in ask.form:
        raise Problem(422, "confirm that the group's offsets may be deleted")
    ask.visit.admin.delete_groups([_group_id(ask)])
    return Redirect(link("/groups", done="deleted"))


def show_reset(ask: Ask) -> View:
    ask.visit.require(Operation.READ, _GROUP, _group_id(ask))
    view = GroupView(ask.visit, _group_id(ask))
    topics = [*dict.fromkeys(name for name, _ in paced(view.partitions()))]
    values: dict[str, Any] = {"group": view.group, "topics": topics, "is_idle": view.is_idle}
    values["plan"] = None
    if to := ask.query.get("to", "").strip():
        try:
            topic = ask.query.get("topic", "").strip() or None
            plan = view.plan_reset(topic, parse_reset(to))
        except EXPECTED as error:
            return View("reset.html", {**values, "problem": problem_of(error)})
        offsets: dict[str, list[tuple[int, int]]] = {}
        for step in plan:
            offsets.setdefault(step.topic, []).append((step.partition, step.new_offset))
        values |= {"plan": plan, "offsets": msgspec.json.encode(offsets).decode()}
    return View("reset.html", values)


def reset(ask: Ask) -> Redirect:
    """Set the offsets that the plan has shown, also if the logs have grown since."""
    try:
        given = ask.form.get("offsets", "")
        planned = msgspec.json.decode(given, type=dict[str, list[tuple[int, int]]])
    except ValueError:
        raise Problem(400, "the form has no plan; show the plan again") from None
    offsets = {(name, index): offset for name, some in planned.items() for index, offset in some}
    if not all(0 <= offset < 2**63 for offset in offsets.values()):
        raise Problem(400, "the plan has an impossible offset; show the plan again")
    GroupView(ask.visit, _group_id(ask)).set_offsets(offsets)
    return Redirect(link("/group", id=_group_id(ask), done="reset"))


def _group_id(ask: Ask) -> str:
    return ask.query.get("id", "")


PAGES: Final = (
    Page("/groups", "groups", show_all),
    Page("/group", "groups", show_one, {"delete": delete}),
    Page("/group/reset", "groups", show_reset, {"reset": reset}),
)
