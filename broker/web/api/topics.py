"""The HTTP API's operations that list, create, describe, change and delete topics.

The docstrings of the models appear in the OpenAPI document.
"""

from __future__ import annotations

import heapq
from typing import Annotated, Final

from msgspec import Meta, Struct, field

from broker.http.site.problems import Problem
from broker.web import topics
from broker.web.api.models import INT32_MAX, After, Limit, Name, Request
from broker.web.api.operation import Operation, ValidatedApiRequest
from broker.web.user_request import UserRequest

SETTINGS_PER_REQUEST_MAX: Final = 100

Count = Annotated[int, Meta(ge=1, le=INT32_MAX)]
Value = Annotated[str, Meta(max_length=30_000)]


class DeleteTopicQuery(Request):
    confirm: Annotated[
        str, Meta(description="The topic's name. Required for the topic of the schema registry.")
    ] = ""


class ListTopicsQuery(Request):
    after: After = ""
    limit: Limit = 1_000


class NewTopic(Request):
    """A topic to create. What is left out has the cluster's default."""

    name: Annotated[Name, Meta(examples=["orders"])]
    partitions: Count | None = None
    replication_factor: Annotated[int, Meta(ge=1, le=32_767)] | None = None
    settings: Annotated[dict[Name, Value], Meta(max_length=SETTINGS_PER_REQUEST_MAX)] = field(
        default_factory=dict
    )


class TopicChange(Request):
    """Settings change first, then partitions are added. A null restores a setting's default."""

    partitions: Annotated[Count | None, Meta(description="The new total.")] = None
    settings: Annotated[dict[Name, Value | None], Meta(max_length=SETTINGS_PER_REQUEST_MAX)] = (
        field(default_factory=dict)
    )
    allow_repartition: Annotated[
        bool, Meta(description="Required to add partitions to a compacted topic.")
    ] = False


class TopicSummary(Struct):
    """A topic in a list."""

    name: str
    partitions: int
    replication_factor: int
    internal: bool


class Topics(Struct):
    """The topics that the user may describe, by name."""

    topics: list[TopicSummary]
    next: Annotated[str | None, Meta(description="For `after`. Null: the list is complete.")]


class Partition(Struct, gc=False):
    """A partition. Its offsets are null while no leader responds. The end is exclusive."""

    partition: int
    leader: int | None
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    start_offset: int | None
    end_offset: int | None


class Topic(Struct):
    """A topic."""

    name: str
    internal: bool
    partitions: list[Partition]
    settings: Annotated[
        dict[str, str | None] | None,
        Meta(description="Those that the topic sets itself. Null: the user may not see them."),
    ]


def list_topics(call: ValidatedApiRequest[ListTopicsQuery, None]) -> Topics:
    query = call.query
    remaining_topics = (topic for topic in call.user.topics() if topic.name > query.after)
    first_topics = heapq.nsmallest(query.limit + 1, remaining_topics, key=lambda topic: topic.name)
    summaries = [
        TopicSummary(t.name, t.partitions, t.replication_factor, t.internal)
        for t in first_topics[: query.limit]
    ]
    return Topics(summaries, summaries[-1].name if len(first_topics) > query.limit else None)


def create(call: ValidatedApiRequest[None, NewTopic]) -> TopicSummary:
    new = call.body
    created = topics.create_topic(
        call.user, new.name, new.partitions, new.replication_factor, new.settings
    )
    return TopicSummary(
        created.name, created.partitions, created.replication_factor, internal=False
    )


def describe(call: ValidatedApiRequest[None, None]) -> Topic:
    return _describe_topic(call.user, call.path["topic"])


def change(call: ValidatedApiRequest[None, TopicChange]) -> Topic:
    name, body = call.path["topic"], call.body

    def check_repartition(changes: dict[str, str | None]) -> None:
        if body.partitions is not None and not body.allow_repartition:
            remedy = 'add "allow_repartition": true'
            topics.refuse_repartition(call.user, name, body.partitions, remedy, changes)

    check_repartition(body.settings)
    if body.settings:
        topics.change_settings(call.user, name, body.settings)
        if body.settings.get("cleanup.policy", "") is None:  # the default may be compaction
            check_repartition({})
    if body.partitions is not None:
        topics.add_partitions(call.user, name, body.partitions)
    return _describe_topic(call.user, name)


def delete(call: ValidatedApiRequest[DeleteTopicQuery, None]) -> None:
    name = call.path["topic"]
    if call.query.confirm not in ("", name):
        raise Problem(422, f"`confirm` must be the name of the topic: {name}")
    if name == call.schemas.topic and not call.query.confirm:
        raise Problem(
            422,
            f"topic '{name}' stores the schema registry, whose ids the records of other topics "
            f"need; to delete it anyway, add ?confirm={name}",
        )
    topics.delete_topic(call.user, name)


def _describe_topic(user: UserRequest, name: str) -> Topic:
    topic = user.topic(name)
    facts = user.logs({name: range(len(topic.partitions))})
    partitions = [
        Partition(
            partition.index,
            partition.leader_id,
            partition.replicas,
            partition.isr,
            *(facts.offset_range_of(name, partition.index) or (None, None)),
        )
        for partition in topic.partitions
    ]
    entries = topics.settings_of(user, name)
    overrides = (
        None if entries is None else {e.name: e.value for e in entries if e.source == "topic"}
    )
    return Topic(name, topic.internal, partitions, overrides)


_TOPIC_PATH: Final = "/v1/topics/{topic}"
OPERATIONS: Final = (
    Operation(
        "listTopics",
        "GET",
        "/v1/topics",
        "List topics",
        list_topics,
        query=ListTopicsQuery,
        response=Topics,
    ),
    Operation(
        "createTopic",
        "POST",
        "/v1/topics",
        "Create a topic",
        create,
        body=NewTopic,
        response=TopicSummary,
        status=201,
    ),
    Operation("describeTopic", "GET", _TOPIC_PATH, "Describe a topic", describe, response=Topic),
    Operation(
        "changeTopic",
        "PATCH",
        _TOPIC_PATH,
        "Change settings, or add partitions",
        change,
        "The user also needs the right to describe the topic.",
        body=TopicChange,
        response=Topic,
    ),
    Operation(
        "deleteTopic",
        "DELETE",
        _TOPIC_PATH,
        "Delete a topic with its records",
        delete,
        query=DeleteTopicQuery,
        status=204,
    ),
)
