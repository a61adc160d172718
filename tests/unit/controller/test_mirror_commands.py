"""Decisions about mirror links and mirrored topics."""

from dataclasses import replace

import pytest

from controller.decisions.commands import check_bounds
from controller.decisions.mirror_commands import LINKS_MAX, MIRROR_RECORD_BYTES_MAX
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.mirror_state import MirroredTopic, MirrorState
from controller.metadata.state import TOPIC
from ottla.core.errors import RETRIABLE, ErrorCode, ProtocolError
from tests.support.controller.cluster_states import CLUSTER, Cluster
from tests.unit.controller.mirror_states import (
    ID,
    LINK,
    OTHER,
    SECRET,
    SOURCE,
    change,
    create,
    mirrored,
    set_state,
)
from tests.unit.controller.topic_deletions import delete, undelete

MIRRORING, STOPPED, PROMOTING, PROMOTED = MirrorState


@pytest.fixture
def cluster():
    cluster = mirrored()
    yield cluster
    assert decode_snapshot(encode_snapshot(cluster.state, 1))[0] == cluster.state
    assert all(
        one.link in cluster.state.mirror_links for one in cluster.state.mirrored_topics.values()
    )


def follow(cluster, **fields):
    result = cluster.do(follow_topics=pb.FollowTopics(topics=[{"topic_id": ID, **fields}]))
    return result.error_code or result.topics[0].error_code


def alter(cluster, key, value, **fields):
    changes = [pb.ConfigChange(key=key, value=value)]
    command = pb.AlterConfigs(resource_type=TOPIC, resource_name="t", changes=changes, **fields)
    return cluster.do(alter_configs=command).error_code


def grow(cluster):
    command = pb.CreatePartitions(topics=[pb.NewPartitions(name="t", count=5)])
    return cluster.do(create_partitions=command).topics[0].error_code


def delete_link(cluster):
    return cluster.do(delete_mirror_link=pb.DeleteMirrorLink(name="old")).error_code


def leader_epochs(cluster):
    return [one.leader_epoch for one in cluster.state.topic_named("t").partitions]


def test_level_27_refuses_every_command():
    cluster = Cluster(1, level=27)
    codes = {change(cluster, link=LINK), create(cluster), follow(cluster), delete_link(cluster)}
    assert codes == {ErrorCode.UNSUPPORTED_VERSION}


def test_a_repeated_creation_changes_nothing(cluster):
    before = cluster.state.copy()
    assert (change(cluster, link=LINK), create(cluster)) == (0, 0)
    assert cluster.state == before
    assert leader_epochs(cluster) == [8, 8]


def test_no_record_shows_the_secret(cluster):
    assert cluster.state.mirror_links["old"].security.password == SECRET
    assert SECRET not in repr([*cluster.state.to_records()])


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"revision": 0, "is_paused": True}, ErrorCode.DUPLICATE_RESOURCE),
        ({"revision": 1, "is_paused": True}, ErrorCode.INVALID_UPDATE_VERSION),
        ({"name": "deleted"}, ErrorCode.RESOURCE_NOT_FOUND),
        ({"source_cluster_id": "another"}, ErrorCode.INVALID_REQUEST),
        ({"revision": 0, "name": "self", "source_cluster_id": CLUSTER}, ErrorCode.INVALID_REQUEST),
        ({"revision": 0, "name": "a b"}, ErrorCode.INVALID_REQUEST),
    ],
)
def test_a_wrong_link_is_refused(cluster, fields, code):
    assert change(cluster, link=replace(cluster.state.mirror_links["old"], **fields)) == code


def test_the_number_and_the_size_of_links_are_bounded(cluster):
    codes = [change(cluster, link=replace(LINK, name=f"n{i}")) for i in range(LINKS_MAX)]
    assert codes[-2:] == [0, ErrorCode.POLICY_VIOLATION]
    with pytest.raises(ProtocolError, match="stores at most"):
        check_bounds(
            pb.Command(change_mirror={"link": {"notes": {"a": "x" * MIRROR_RECORD_BYTES_MAX}}})
        )


def test_an_existing_topic_never_becomes_a_copy_by_its_name(cluster):
    own = cluster.topic("own", (1,)).topic_id
    assert create(cluster, "own", OTHER) == ErrorCode.TOPIC_ALREADY_EXISTS
    create(cluster, "own", own)
    assert create(cluster, "__consumer_offsets", OTHER) == ErrorCode.INVALID_REQUEST
    assert [*cluster.state.mirrored_topics] == [ID]


@pytest.mark.parametrize("state", [MIRRORING, STOPPED, PROMOTING])
def test_clients_that_switch_before_the_promotion_ends_change_nothing(cluster, state):
    set_state(cluster, state)
    with pytest.raises(ProtocolError, match="'t' is a read-only copy of the mirror 'old'") as found:
        cluster.state.check_not_mirrored(ID)
    code = found.value.code
    assert code not in RETRIABLE
    assert grow(cluster) == alter(cluster, "cleanup.policy", "compact") == code
    assert alter(cluster, "retention.ms", None, validate_only=True) == code
    assert alter(cluster, "flush.ms", "1", replace_all=True) == code
    assert delete_link(cluster) == code
    assert alter(cluster, "min.insync.replicas", "1") == alter(cluster, "retention.ms", "5") == 0
    set_state(cluster, PROMOTED)
    assert grow(cluster) == alter(cluster, "cleanup.policy", "compact") == 0


def test_a_promotion_raises_the_leader_epochs_once(cluster):
    follow(cluster, partition_count=3, leader_epoch=30)
    promoted = replace(cluster.state.mirrored_topics[ID], state=PROMOTED)
    for _ in range(2):
        assert not change(cluster, promoted, leader_epoch_min=20)
        assert leader_epochs(cluster) == [20, 20, 31]


def test_a_repeated_change_does_not_remove_the_retention_again(cluster):
    promoted = replace(cluster.state.mirrored_topics[ID], state=PROMOTED)
    for expected in ("-1", "9"):
        assert not change(cluster, promoted, retained_topic_ids=[ID])
        assert cluster.state.configs[TOPIC, "t"] == {"retention.ms": expected, "flush.ms": "7"}
        assert not alter(cluster, "retention.ms", "9")


def test_a_former_runner_cannot_undo_a_promotion(cluster):
    seen = cluster.state.mirrored_topics[ID]
    link = replace(cluster.state.mirror_links["old"], is_promoted=True)
    assert not change(cluster, replace(seen, state=PROMOTED), link=link)
    assert change(cluster, replace(seen, state=STOPPED)) == ErrorCode.INVALID_UPDATE_VERSION
    assert follow(cluster, has_configs=True) == ErrorCode.INVALID_UPDATE_VERSION
    assert create(cluster, "u", OTHER) == ErrorCode.INVALID_REQUEST


def test_states_change_together_or_not_at_all(cluster):
    create(cluster, "u", OTHER)
    promoted = [replace(one, state=PROMOTED) for one in cluster.state.topics_of_link("old")]
    set_state(cluster, STOPPED)
    assert change(cluster, *reversed(promoted)) == ErrorCode.INVALID_UPDATE_VERSION
    assert cluster.state.is_mirrored(OTHER)


def test_following_replaces_only_the_settings_of_the_link(cluster):
    configs = {"cleanup.policy": "compact", "unclean.leader.election.enable": "true"}
    assert not follow(cluster, partition_count=1, has_configs=True, configs=configs)
    wrong = {"retention.ms": "soon"}
    assert follow(cluster, partition_count=3, has_configs=True, configs=wrong)
    assert cluster.state.configs[TOPIC, "t"] == {"cleanup.policy": "compact", "flush.ms": "7"}
    assert len(leader_epochs(cluster)) == 3


def test_an_adopted_topic_is_read_only_in_a_new_leader_epoch(cluster):
    own = cluster.topic("own", (1,)).topic_id
    assert not change(cluster, MirroredTopic(own, "old", SOURCE, STOPPED), timestamp_ms=900)
    adopted = cluster.state.mirrored_topics[own]
    assert (adopted.is_adopted, adopted.since_timestamp_ms) == (True, 900)
    assert cluster.partition("own").leader_epoch == 1
    other = replace(LINK, name="other")
    assert change(cluster, replace(adopted, link="other"), link=other) == ErrorCode.POLICY_VIOLATION


def test_only_a_stopped_topic_is_copied_anew_and_its_records_stay(cluster):
    anew = {"topic_id": OTHER, "replaced_topic_id": ID, "aside_name": "t.old"}
    assert create(cluster, **anew) == ErrorCode.INVALID_REQUEST
    set_state(cluster, STOPPED)
    alter(cluster, "ottla.deletion.protection", "true")
    before = cluster.state.copy()
    assert create(cluster, count=0, **anew) == ErrorCode.INVALID_PARTITIONS
    assert create(cluster, topic_id=OTHER, replaced_topic_id=ID) == ErrorCode.POLICY_VIOLATION
    assert cluster.state == before
    for _ in range(2):
        assert not create(cluster, **anew)
    assert cluster.state.topic_ids == {"t": OTHER, "t.old": ID}
    assert [*cluster.state.mirrored_topics] == [OTHER]
    configs = cluster.state.configs[TOPIC, "t.old"]
    assert (configs["retention.ms"], configs["ottla.deletion.protection"]) == ("-1", "true")


@pytest.mark.parametrize("name", ["t", "other"])
def test_an_undeleted_topic_is_mirrored_only_under_its_name(cluster, name):
    delete(cluster)
    assert cluster.state.topics_of_link("old") == []
    assert not undelete(cluster, ID, name).error_code
    assert cluster.state.is_mirrored(ID) == (name == "t")


def test_a_purged_topic_is_forgotten(cluster):
    delete(cluster, undelete_ms=0)
    assert not cluster.state.mirrored_topics


def test_a_deleted_link_leaves_its_topics_and_no_secret(cluster):
    create(cluster, "u", OTHER)
    delete(cluster, "u")
    set_state(cluster, PROMOTED)
    assert not delete_link(cluster)
    assert cluster.state.topic_ids == {"t": ID}
    assert SECRET.encode() not in encode_snapshot(cluster.state, 1)
