from __future__ import annotations

import pytest

from broker.archive.notes import OperatorNotes
from broker.mirror.syncing.topics import SourceTopicSettings, is_recreated, plan_mirrored_topic
from controller.metadata.mirror_state import MirroredTopic
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.core.configs.topic_configs import effective_topic_configs, topic_configs_fault

DEFAULTS = effective_topic_configs()
PINNED = {key: DEFAULTS[key] for key in ("cleanup.policy", "retention.ms", "retention.bytes")}


def topic(topic_id: bytes = b"1" * 16) -> TopicDescription:
    partitions = (PartitionDescription(i, 1, i * 5_000, (1, 2, 3), (1,), ()) for i in range(2))
    return TopicDescription("t", topic_id, False, tuple(partitions))


def planned(values, own=(), *, factor=3, here=DEFAULTS, notes=None):
    return plan_mirrored_topic(
        topic(),
        SourceTopicSettings(values, own),
        replication_factor=factor,
        defaults=here,
        notes=notes or OperatorNotes(),
    )


def test_a_copy_begins_with_the_policy_and_retention_of_the_sources_defaults() -> None:
    there = {"cleanup.policy": "compact", "retention.ms": "-1", "max.message.bytes": "9000000"}
    there |= {"compression.type": "gzip"}
    assert planned(DEFAULTS | there | {"segment.ms": "5"}).configs == PINNED | there


def test_a_shorter_default_of_this_cluster_does_not_apply() -> None:
    here = DEFAULTS | {"retention.ms": "1", "delete.retention.ms": "1"}
    assert planned(DEFAULTS, here=here).configs == PINNED | {"delete.retention.ms": "86400000"}


def test_an_unreported_or_negative_retention_keeps_all_records() -> None:
    configs = planned({"cleanup.policy": "delete", "retention.bytes": "-2"}).configs
    assert configs == PINNED | {"retention.ms": "-1"}


def test_an_unknown_policy_is_not_replaced_by_the_default() -> None:
    assert topic_configs_fault(planned({"cleanup.policy": "archive"}).configs)


def test_unknown_settings_throttles_and_tiering_are_left_out() -> None:
    kept, notes = {"segment.ms": "5", "flush.messages": "1"}, OperatorNotes()
    own = kept | {
        "message.format.version": "2.1",
        "leader.replication.throttled.replicas": "*",
        "remote.storage.enable": "true",
        "local.retention.ms": "1",
        "unclean.leader.election.enable": "true",
    }
    assert planned(DEFAULTS | own, own, notes=notes).configs == PINNED | kept
    [note] = notes.sentences()
    assert "message.format.version" in note


def test_the_timestamp_bound_of_an_old_kafka_becomes_both_new_ones() -> None:
    configs = planned(PINNED | {"message.timestamp.difference.max.ms": "7"}).configs
    assert configs == PINNED | {f"message.timestamp.{x}.max.ms": "7" for x in ("before", "after")}


@pytest.mark.parametrize(("factor", "expected"), [(3, "2"), (2, None), (1, None)])
def test_a_smaller_target_can_still_stop_one_replica(factor, expected) -> None:
    configs = planned(DEFAULTS | {"min.insync.replicas": "2"}, factor=factor).configs
    assert configs.get("min.insync.replicas") == expected


def test_the_first_leader_epoch_is_above_all_of_the_source() -> None:
    assert planned(DEFAULTS).leader_epoch > 5_000


@pytest.mark.parametrize(
    ("stored", "found", "expected"),
    [(b"1", b"1", False), (b"1", b"2", True), (b"", b"2", False), (b"1", b"\0", False)],
)
def test_only_two_known_ids_prove_a_recreation(stored, found, expected) -> None:
    assert is_recreated(MirroredTopic(b"", "l", stored * 16), topic(found * 16)) is expected
