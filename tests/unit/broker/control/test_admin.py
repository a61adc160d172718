from __future__ import annotations

import asyncio
import copy
import random

import pytest

from broker.control.admin import TopicAdmin
from broker.control.requests import NewPartitions, NewTopic
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import TopicRemoved
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID
from ottla.core.levels import Level
from tests.support.broker.deciding_controller import DecidingController
from tests.support.controller.cluster_states import Cluster


def admin(controller: DecidingController) -> TopicAdmin:
    return TopicAdmin(
        1,
        controller,  # type: ignore[arg-type]
        controller.cache,
        {"retention.ms": "5", "min.insync.replicas": "9"},
        lambda: 1,
        random.Random(1),
    )


@pytest.mark.parametrize("repeat", [False, True])
def test_creating_growing_and_deleting_bear_a_lost_answer(repeat: bool) -> None:
    async def test() -> None:
        controller = DecidingController()
        controller.repeat = repeat
        topics = admin(controller)
        (made,) = await topics.create_topics(
            [NewTopic("t", 2, 1, configs={"segment.ms": " +7 "})],
            validate_only=False,
            timeout_ms=60_000,
        )
        assert (made.name, made.code, made.partition_count, made.replication_factor) == (
            "t",
            ErrorCode.NONE,
            2,
            1,
        )
        assert made.topic_id == controller.cache.state.topic_ids["t"]
        assert (made.configs["segment.ms"], made.configs["retention.ms"]) == ("7", "5")
        default = controller.cache.state.default_min_insync_replicas  # what leaders go by
        assert made.configs["min.insync.replicas"] == str(default)
        (grown,) = await topics.create_partitions(
            [NewPartitions("t", 4, [[1], [1]])], validate_only=False, timeout_ms=60_000
        )
        assert grown.code == ErrorCode.NONE
        assert len(controller.cache.state.topics[made.topic_id].partitions) == 4
        (gone,) = await topics.delete_topics(["t"], 60_000)
        assert (gone.name, gone.code) == ("t", ErrorCode.NONE)
        assert controller.commands[-1].delete_topics.topics[0].topic_id == made.topic_id

    asyncio.run(test())


def test_a_topic_with_a_setting_that_cannot_be_is_refused_alone() -> None:
    async def test() -> None:
        controller = DecidingController()
        throttled = "leader.replication.throttled.replicas"
        value = ",".join(f"{index}:1" for index in range(8_000))
        results = await admin(controller).create_topics(
            [
                NewTopic("null", 1, 1, configs={"retention.ms": None}),
                NewTopic("long", 1, 1, configs={throttled: value}),
                NewTopic("t", 1, 1),
            ],
            validate_only=False,
            timeout_ms=60_000,
        )
        assert [(r.name, r.code) for r in results] == [
            ("null", ErrorCode.INVALID_CONFIG),
            ("long", ErrorCode.INVALID_CONFIG),
            ("t", ErrorCode.NONE),
        ]
        assert "retention.ms has no value (null)" in str(results[0].message)
        assert "has 54889 characters; at most 32767" in str(results[1].message)

    asyncio.run(test())


def test_assignments_are_numbered_from_zero() -> None:
    async def test() -> None:
        controller = DecidingController()
        results = await admin(controller).create_topics(
            [NewTopic("gap", assignments={1: [1]}), NewTopic("t", assignments={0: [1], 1: [1]})],
            validate_only=False,
            timeout_ms=60_000,
        )
        assert [(r.name, r.code) for r in results] == [
            ("gap", ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            ("t", ErrorCode.NONE),
        ]
        (only,) = await admin(controller).create_topics(
            [NewTopic("gap", assignments={1: [1]})], validate_only=False, timeout_ms=60_000
        )
        assert only.message
        assert len(controller.commands) == 1

    asyncio.run(test())


def test_a_name_that_stands_for_another_topic_by_now() -> None:
    async def test() -> None:
        controller = DecidingController()
        controller.cluster.topic("t", [1])
        controller.tell()
        stale = Cluster(1)
        stale.index = 77
        stale.topic("t", [1])
        stale.topic("u", [1])
        controller.cache.state = stale.state
        results = await admin(controller).delete_topics(["t", "u", "v", b"x" * 16], 60_000)
        assert [(r.name, r.code) for r in results] == [
            ("t", ErrorCode.NONE),
            ("u", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
            ("v", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
            ("", ErrorCode.UNKNOWN_TOPIC_ID),
        ]
        assert results[2].topic_id == NIL_UUID
        assert results[2].message
        assert not controller.cluster.state.topics

    asyncio.run(test())


@pytest.mark.parametrize("is_behind", [False, True])
@pytest.mark.parametrize("by_id", [False, True])
def test_a_topic_that_a_repeated_call_deleted_counts_as_deleted(
    by_id: bool, is_behind: bool
) -> None:
    controller = DecidingController()
    controller.cluster.state.features[METADATA_VERSION_FEATURE] = Level.LATEST
    for name in ("earlier", "t"):
        controller.cluster.topic(name, [1])
    ids = dict(controller.cluster.state.topic_ids)
    asyncio.run(admin(controller).delete_topics(["earlier"], 60_000))
    if is_behind:
        controller.cache.state = copy.deepcopy(controller.cluster.state)
        controller.cache.state.replay(TopicRemoved(ids["t"]))
    controller.repeat = True
    asked = [ids["t"], ids["earlier"]] if by_id else ["t", "earlier"]
    deleted, missing = asyncio.run(admin(controller).delete_topics(asked, 60_000))
    assert (deleted.name, deleted.code, deleted.message) == ("t", ErrorCode.NONE, None)
    assert deleted.topic_id == ids["t"]
    assert missing.code


def test_a_refused_setting_of_a_new_topic_does_not_reach_the_controller() -> None:
    controller = DecidingController()
    controller.cluster.topic("taken", [1])
    topics = [
        NewTopic("unknown", configs={"sasl.jaas.config": "hunter2"}),
        NewTopic("invalid", configs={"retention.ms": "hunter2"}),
        NewTopic("taken", configs={"sasl.jaas.config": "hunter2"}),
        NewTopic("t", 1, 1),
    ]
    results = asyncio.run(
        admin(controller).create_topics(topics, validate_only=False, timeout_ms=60_000)
    )
    invalid = ErrorCode.INVALID_CONFIG
    assert [one.code for one in results] == [invalid, invalid, ErrorCode.TOPIC_ALREADY_EXISTS, 0]
    assert "hunter2" not in str(controller.commands)
