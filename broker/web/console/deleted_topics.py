"""The console's page that lists the deleted topics that are still kept, and undeletes one.

The broker decides which topics a user sees and may undelete, as it does for `ottla topic undelete`
(broker/api/handlers/deleted_topics.py).
"""

from __future__ import annotations

import contextlib
from typing import Any, Final

from broker.http.site.problems import Problem
from broker.web.console.page import PageDeclaration, PageRequest, Redirect, TemplateView, link
from broker.web.user_request import UserRequest
from ottla.client.model import TopicDescription
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import topic_name_fault, uuid_text
from ottla.core.security.acls import Operation, ResourceType
from ottla.protocol.extensions.deleted_topics import UndeletableTopic

_TOPIC: Final = ResourceType.TOPIC
_CLUSTER: Final = ResourceType.CLUSTER


def show(request: PageRequest) -> TemplateView:
    user = request.user
    page = request.paginate(
        user.admin.list_deleted_topics(),
        sortable={
            "#Deleted": lambda topic: topic.deleted_timestamp_ms,
            "Topic": lambda topic: topic.name,
        },
    )
    user.prefetch_rights(Operation.DELETE, _TOPIC, [topic.name for topic in page.rows])
    rows = [
        {"topic": topic, "id": uuid_text(topic.topic_id), "is_offered": _is_offered(user, topic)}
        for topic in page.rows
    ]
    values = {"page": page, "rows": rows, "undeleted": _undeleted_topic(request)}
    return TemplateView("deleted_topics.html", values)


def _is_offered(user: UserRequest, topic: UndeletableTopic) -> bool:
    """Return whether the user may undelete the topic under some name."""
    may_delete = user.may(Operation.DELETE, _TOPIC, topic.name) or user.may(
        Operation.DELETE, _CLUSTER
    )
    may_create = user.may(Operation.CREATE, _TOPIC, None) or user.may(Operation.CREATE, _CLUSTER)
    return may_delete and may_create and not topic.is_erased


def _undeleted_topic(request: PageRequest) -> dict[str, Any] | None:
    """Return what the page reports after an undeletion. Returns None on any other visit."""
    user, name = request.user, request.query.get("undeleted")
    if name is None or request.form:
        return None
    topic = user.find_topic(name)
    former_name = request.query.get("former")
    partitions = topic.partitions if topic else ()
    leaderless = [partition.index for partition in partitions if partition.leader_id is None]
    return {
        "topic": topic,
        "successor": user.find_topic(former_name) if former_name else None,
        "leaderless": leaderless,
        "has_hanging_transactions": topic is not None
        and not leaderless
        and _has_hanging_transactions(user, topic),
    }


def _has_hanging_transactions(user: UserRequest, topic: TopicDescription) -> bool:
    """Return whether the topic is known to have a transaction that no coordinator will end."""
    if user.may(Operation.READ, _TOPIC, topic.name):
        with contextlib.suppress(OttlaError):
            partitions = [(topic.name, partition.index) for partition in topic.partitions]
            producers = user.admin.describe_producers(partitions)
            return bool(user.admin.find_hanging_transactions(producers, 0))
    return False


def undelete(request: PageRequest) -> Redirect:
    admin = request.user.admin
    topics_by_id = {uuid_text(topic.topic_id): topic for topic in admin.list_deleted_topics()}
    topic = topics_by_id.get(request.form.get("topic_id", ""))
    if topic is None:
        raise Problem(
            404,
            "this deleted topic is not in your list: it is undeleted already, was purged or has "
            "expired, or another user deleted it",
        )
    name = request.form.get("name", "").strip()
    if (fault := topic_name_fault(name)) is not None:
        raise Problem(422, fault)
    try:
        admin.undelete_topic(topic, name)
    except ProtocolError as error:
        if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise
        # The broker's message names an option of the command line.
        raise Problem(
            409,
            f"another topic has the name '{name}', perhaps because a client created it again; "
            "enter another name, which keeps the records of both topics",
        ) from None
    former_name = None if name == topic.name else topic.name
    return Redirect(link("/deleted-topics", undeleted=name, former=former_name))


PAGES: Final = (PageDeclaration("/deleted-topics", "topics", show, {"undelete": undelete}),)
