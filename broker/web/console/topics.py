"""The console's pages that list, create, describe, empty and delete topics."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from broker.http.site.messages import BODY_BYTES_MAX, LogOffsetsAndSizes, TopicRow
from broker.http.site.problems import Problem
from broker.web import topics
from broker.web.console import topic_settings
from broker.web.console.page import (
    PageDeclaration,
    PageRequest,
    Redirect,
    TemplateView,
    link,
    parse_number,
)
from broker.web.user_request import UserRequest
from ottla.client.inspection.activity import activity_of
from ottla.client.inspection.plan_basis import basis_of
from ottla.client.model import TopicDescription
from ottla.core.health.definitions import lagging_replicas
from ottla.core.security.acls import Operation, ResourceType

_TOPIC: Final = ResourceType.TOPIC
_OFFSET: Final = re.compile("[0-9]{1,18}")


def show_topics(request: PageRequest) -> TemplateView:
    user, search_text = request.user, request.query.get("q", "").strip().lower()
    matching = [
        topic
        for topic in user.topics()
        if search_text in topic.name.lower() and (not topic.internal or "internal" in request.query)
    ]
    # Offsets and sizes are fetched for all topics only if the list is sorted by them. Otherwise the
    # topics of the current page are enough.
    is_by_logs = request.query.get("sort") in ("offsets", "size")
    facts = _log_totals(user, matching) if is_by_logs else LogOffsetsAndSizes()
    page = request.paginate(
        matching,
        sortable={
            "Topic": lambda topic: topic.name,
            "#Partitions": lambda topic: topic.partitions,
            "#Replicas": lambda topic: topic.replication_factor,
            "#Offsets": lambda topic: facts.records.get(topic.name),
            "#Size": lambda topic: facts.leader_bytes.get(topic.name),
            "State": lambda topic: (-topic.offline, -topic.behind, -topic.moving),
        },
    )
    if not is_by_logs:
        facts = _log_totals(user, page.rows)
    user.prefetch_rights(Operation.READ, _TOPIC, [topic.name for topic in page.rows])
    may_create = user.may(Operation.CREATE, _TOPIC, None) or user.may(
        Operation.CREATE, ResourceType.CLUSTER
    )
    return TemplateView("topics.html", {"page": page, "facts": facts, "may_create": may_create})


def _log_totals(user: UserRequest, rows: Sequence[TopicRow]) -> LogOffsetsAndSizes:
    return user.logs({topic.name: range(topic.partitions) for topic in rows}, details=False)


def create(request: PageRequest) -> Redirect:
    name = request.form.get("name", "").strip()
    partitions = parse_number(request.form.get("partitions", ""), "the number of partitions")
    replicas = parse_number(request.form.get("replicas", ""), "the replication factor")
    if partitions == 0 or (replicas is not None and not 0 < replicas < 2**15):
        raise Problem(
            422, "a topic needs at least one partition, and one replica per broker at most"
        )
    topics.create_topic(
        request.user,
        name,
        partitions,
        replicas,
        topic_settings.parse_new_topic_settings(request.form),
    )
    return Redirect(request.topic_link(name, done="created"))


def show_topic(request: PageRequest) -> TemplateView:
    user = request.user
    topic = user.topic(request.path["topic"])
    facts = user.logs({topic.name: range(len(topic.partitions))})
    partitions = [
        replace(partition, adding_replicas=facts.moving.get((topic.name, partition.index), ()))
        for partition in topic.partitions
    ]
    activity = {row.partition: row for row in activity_of(user.admin, [topic]).partitions}
    rows: list[dict[str, Any]] = [
        {
            "partition": partition,
            "bounds": facts.offset_range_of(topic.name, partition.index) or (None, None),
            "is_moving": (topic.name, partition.index) in facts.moving,
            "size": facts.sizes.get(partition.leader_id, {}).get((topic.name, partition.index))
            if partition.leader_id is not None
            else None,
            "activity": activity[partition.index],
        }
        for partition in partitions
    ]
    page = request.paginate(
        rows,
        sortable={
            "Partition": lambda row: row["partition"].index,
            "Leader": lambda row: row["partition"].leader_id,
            "#End offset": lambda row: row["bounds"][1],
            "#Size": lambda row: row["size"],
            "#Records/s": lambda row: row["activity"].records_per_second,
            "#Bytes/s": lambda row: row["activity"].bytes_per_second,
            "State": lambda row: -len(lagging_replicas(row["partition"])),
        },
    )
    settings = {entry.name: entry.value for entry in topics.settings_of(user, topic.name) or ()}
    mirror = user.admin.mirror_of(topic.name) if settings else None
    values = {
        "basis": basis_of([topic], all_partitions=True),
        "mirror": mirror,
        "page": page,
        "facts": facts,
        "ends": " ".join(str(row["bounds"][1]) for row in rows if row["bounds"][1] is not None),
        "settings": settings,
        "may_read": user.may(Operation.READ, _TOPIC, topic.name),
        "may_alter": user.may(Operation.ALTER, _TOPIC, topic.name)
        and not (topic.internal or mirror),
        "may_delete": user.may(Operation.DELETE, _TOPIC, topic.name) and not topic.internal,
        "stores_schemas": topic.name == request.shared.settings.schemas_topic,
        "why_not_empty": "a mirrored topic keeps what its source keeps"
        if mirror
        else _why_records_cannot_be_deleted(request, topic, settings.get("cleanup.policy")),
    }
    return TemplateView("topic.html", {"topic": topic, **values})


def _why_records_cannot_be_deleted(
    request: PageRequest, topic: TopicDescription, policy: str | None
) -> str | None:
    if topic.name == request.shared.settings.audit_topic:
        return "the console does not empty the audit log; use 'ottla topic delete-records'"
    if policy is not None and "compact" in policy and "delete" not in policy:
        return "a compacted topic can be emptied only while its cleanup.policy is compact,delete"
    return None


def add_partitions(request: PageRequest) -> Redirect:
    total = parse_number(request.form.get("partitions", ""), "the number of partitions") or 0
    topic = topic_settings.shown_topic(request)
    if total <= len(topic.partitions):
        raise Problem(422, f"enter a new total above the current {len(topic.partitions)}")
    if "allow_repartition" not in request.form:
        topics.refuse_repartition(request.user, topic.name, total, "tick the box in the form", {})
    topics.add_partitions(request.user, topic.name, total)
    return Redirect(request.link(done="changed"))


def delete(request: PageRequest) -> Redirect:
    topic = topic_settings.shown_topic(request)
    if request.form.get("confirm", "").strip() != topic.name:
        raise Problem(422, f"to delete the topic with all its records, type its name: {topic.name}")
    # Other growth is accepted, because a topic that is being written could never be deleted.
    if "shown_empty" in request.form:
        facts = request.user.logs({topic.name: range(len(topic.partitions))}, details=False)
        if facts.records.get(topic.name):
            raise Problem(412, "the topic has received records meanwhile, so it was not deleted")
    topics.delete_topic(request.user, topic.name)
    return Redirect(link("/topics", done="topic-deleted"))


def delete_shown_records(request: PageRequest) -> Redirect:
    """Delete the records below the end offsets that the page showed. Later records stay."""
    topic = topic_settings.shown_topic(request)
    if request.form.get("confirm", "").strip() != topic.name:
        raise Problem(422, f"to delete all records of the topic, type its name: {topic.name}")
    if reason := _why_records_cannot_be_deleted(
        request, topic, None
    ):  # the leaders check the policy
        raise Problem(422, reason)
    ends = request.form.get("ends", "").split()
    if len(ends) != len(topic.partitions) or not all(map(_OFFSET.fullmatch, ends)):
        raise Problem(
            412,
            "the page did not show the end of every partition, so nothing was deleted; try again "
            "when each partition has a leader",
        )
    request.user.admin.delete_records(
        {(topic.name, index): int(end) for index, end in enumerate(ends)}
    )
    return Redirect(request.link(done="emptied"))


PAGES: Final = (
    PageDeclaration("/topics", "topics", show_topics, {"create": create}),
    PageDeclaration(
        "/topics/{topic}",
        "topics",
        show_topic,
        {"add": add_partitions, "empty": delete_shown_records, "delete": delete},
        BODY_BYTES_MAX,  # the form that empties a topic has an offset for each partition
    ),
)
