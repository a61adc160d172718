"""Whatever the bounds allow to be committed fits into the messages that carry it."""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain

import pytest

from controller.active.sessions import BrokerSession
from controller.decisions.acl_commands import ACL_TEXT_CHARACTERS_MAX
from controller.decisions.bounds import (
    ITEMS_PER_COMMAND_MAX,
    REGISTRATION_BYTES_MAX,
    RESOURCE_NAME_BYTES_MAX,
)
from controller.decisions.commands import check_bounds, decide
from controller.decisions.quota_commands import USER_NAME_CHARACTERS_MAX
from controller.decisions.user_commands import NAME_CHARACTERS_MAX, SALT_BYTES_MAX
from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.metadata.codec import decode_snapshot, encode_snapshot, record_message
from controller.metadata.state import PartitionMetadata, partition_records
from controller.quorum.commands import COMMAND_BYTES_MAX
from controller.state_machine import CommandApplied, SnapshotRestored
from ottla.core.configs.config_spec import VALUE_CHARACTERS_MAX
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import run_steps_without_pausing
from tests.support.controller.cluster_states import Cluster

GRPC_DEFAULT_BYTES_MAX = 4 << 20
"""What a receiver takes unless its options say otherwise: brokers of the first release."""
LEADER, FOLLOWER = (
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
)
WIDE = "\N{GRINNING FACE}"  # four bytes in UTF-8


def throttled(characters: int) -> str:
    """A list of replicas of exactly this length."""
    text = ",".join(f"{index}:1" for index in range(characters // 4))
    return text[: text.rindex(",", 0, characters - 20)] + ",1:".ljust(
        characters - text.rindex(",", 0, characters - 20), "1"
    )


def create_topics(cluster: Cluster) -> pb.Command:
    topics = [
        pb.NewTopic(
            name=f"{number:05}".ljust(249, "t"),
            partition_count=1,
            replication_factor=3,
            topic_id=number.to_bytes(16, "big"),
        )
        for number in range(ITEMS_PER_COMMAND_MAX)
    ]
    value = throttled(VALUE_CHARACTERS_MAX)
    for topic in topics[:10]:
        topic.configs.update({LEADER: value, FOLLOWER: value})
    return pb.Command(create_topics=pb.CreateTopics(topics=topics))


def create_one_large_topic(cluster: Cluster) -> pb.Command:
    topic = pb.NewTopic(
        name="t",
        partition_count=ITEMS_PER_COMMAND_MAX,
        replication_factor=5,
        topic_id=bytes(15) + b"t",
    )
    return pb.Command(create_topics=pb.CreateTopics(topics=[topic]))


def set_throttled_replicas(cluster: Cluster) -> pb.Command:
    cluster.topic("t", [1])
    value = throttled(VALUE_CHARACTERS_MAX)
    changes = [pb.ConfigChange(key=key, value=value) for key in (LEADER, FOLLOWER)]
    return pb.Command(
        alter_configs=pb.AlterConfigs(resource_type="topic", resource_name="t", changes=changes)
    )


def subscribe(cluster: Cluster) -> pb.Command:
    changes = [pb.ConfigChange(key="metrics", value=WIDE * VALUE_CHARACTERS_MAX)]
    name = WIDE * (RESOURCE_NAME_BYTES_MAX // len(WIDE.encode()))
    return pb.Command(
        alter_configs=pb.AlterConfigs(
            resource_type="client-metrics", resource_name=name, changes=changes
        )
    )


def alter_quotas(cluster: Cluster) -> pb.Command:
    entities = [
        pb.QuotaAlteration(
            entity=[
                pb.QuotaEntityPart(type="user", name=f"{number}".ljust(255, WIDE)),
                pb.QuotaEntityPart(type="client-id", name=WIDE * 255),
            ],
            changes=[pb.QuotaChange(key="request_percentage", value=1.5)],
        )
        for number in range(6_000)  # more would not fit into one command
    ]
    return pb.Command(alter_quotas=pb.AlterQuotas(entities=entities))


def alter_quotas_of_long_names(cluster: Cluster) -> pb.Command:
    entities = [
        pb.QuotaAlteration(
            entity=[
                pb.QuotaEntityPart(
                    type="user", name=f"{number}".ljust(USER_NAME_CHARACTERS_MAX, WIDE)
                )
            ],
            changes=[pb.QuotaChange(key="request_percentage", value=1.5)],
        )
        for number in range(2_000)  # more would not fit into one command
    ]
    return pb.Command(alter_quotas=pb.AlterQuotas(entities=entities))


def create_acls(cluster: Cluster) -> pb.Command:
    acls = [
        pb.Acl(
            resource_type=3,
            pattern_type=3,
            resource_name=f"{number}".ljust(ACL_TEXT_CHARACTERS_MAX - 7, "g"),
            principal="User:a",
            host="*",
            operation=3,
            permission=3,
        )
        for number in range(8_000)  # more would not fit into one command
    ]
    return pb.Command(create_acls=pb.CreateAcls(acls=acls))


def alter_scram_credentials(cluster: Cluster) -> pb.Command:
    credentials = [
        pb.ScramCredentialRecord(
            user=f"{number}".ljust(NAME_CHARACTERS_MAX, WIDE),
            mechanism=2,
            salt=bytes(SALT_BYTES_MAX),
            stored_key=bytes(64),
            server_key=bytes(64),
            iterations=4096,
        )
        for number in range(7_000)  # more would not fit into one command
    ]
    return pb.Command(alter_scram_credentials=pb.AlterScramCredentials(upsertions=credentials))


def register(cluster: Cluster) -> pb.Command:
    command = pb.RegisterBroker(
        broker_id=99,
        incarnation_id=bytes(16),
        cluster_id=cluster.state.cluster_id,
        directories=[pb.DirectoryReport(directory_id=b"d" * 16)],
    )
    command.rack = "r" * (REGISTRATION_BYTES_MAX - command.ByteSize() - 4)
    assert command.ByteSize() == REGISTRATION_BYTES_MAX
    return pb.Command(register_broker=command)


def reassign(cluster: Cluster) -> pb.Command:
    cluster.topic("t", *[[1, 2]] * ITEMS_PER_COMMAND_MAX)
    partitions = [
        pb.Reassignment(
            partition=pb.PartitionName(topic="t", index=index),
            target=pb.ReplicaAssignment(replicas=[1, 3]),
        )
        for index in range(ITEMS_PER_COMMAND_MAX)
    ]
    return pb.Command(reassign_partitions=pb.ReassignPartitions(partitions=partitions))


@pytest.mark.slow
@pytest.mark.parametrize(
    "maximal",
    [
        create_topics,
        create_one_large_topic,
        set_throttled_replicas,
        subscribe,
        alter_quotas,
        alter_quotas_of_long_names,
        alter_scram_credentials,
        create_acls,
        register,
        reassign,
    ],
)
def test_a_maximal_accepted_command_is_deliverable(
    maximal: Callable[[Cluster], pb.Command],
) -> None:
    cluster = Cluster(5)
    command = maximal(cluster)
    command.controller_epoch = cluster.state.controller_epoch
    check_bounds(command)
    assert command.ByteSize() <= COMMAND_BYTES_MAX
    index = cluster.index + 1
    image = MetadataImage()
    run_steps_without_pausing(
        image.apply(SnapshotRestored(index - 1, tuple(cluster.state.to_records())))
    )
    decision = decide(cluster.state, index, command)
    result = decision.result
    codes = {one.error_code for one in chain(result.topics, result.quotas, result.items)}
    assert (result.error_code, codes - {0}) == (0, set())
    assert decision.records
    run_steps_without_pausing(image.apply(CommandApplied(index, tuple(decision.records))))
    for applied_offset in (index - 1, 0):  # the change alone, and all in a snapshot
        messages = list(BrokerSession(1, 1, applied_offset).next_messages(image, 1))
        assert messages[-1].offset == index
        assert max(message.ByteSize() for message in messages) < GRPC_DEFAULT_BYTES_MAX
    assert decode_snapshot(encode_snapshot(image.state, index)) == (image.state, index)


def test_records_of_partitions_with_many_replicas_stay_small() -> None:
    everybody = tuple(range(2**31 - 20_000, 2**31))
    partitions = [
        PartitionMetadata(
            bytes(16), index, everybody, everybody, everybody[0], 1, 1, adding_replicas=everybody
        )
        for index in range(5)
    ]
    records = list(partition_records(bytes(16), partitions))
    assert [one.partitions for one in records] == [(partition,) for partition in partitions]
    assert all(record_message(one).ByteSize() < GRPC_DEFAULT_BYTES_MAX for one in records)


@pytest.mark.parametrize(
    ("command", "code", "message"),
    [
        (
            pb.Command(
                alter_configs=pb.AlterConfigs(
                    changes=[pb.ConfigChange(key="k", value="v" * (VALUE_CHARACTERS_MAX + 1))]
                )
            ),
            ErrorCode.INVALID_CONFIG,
            "the value of k has 32768 characters; at most 32767 are allowed",
        ),
        (
            pb.Command(
                create_topics=pb.CreateTopics(topics=[pb.NewTopic()] * (ITEMS_PER_COMMAND_MAX + 1))
            ),
            ErrorCode.POLICY_VIOLATION,
            "10001 topics; at most 10000",
        ),
        (
            pb.Command(
                delete_topics=pb.DeleteTopics(topics=[pb.TopicName()] * (ITEMS_PER_COMMAND_MAX + 1))
            ),
            ErrorCode.POLICY_VIOLATION,
            "10001 topics; at most 10000",
        ),
        (
            pb.Command(
                alter_quotas=pb.AlterQuotas(
                    entities=[
                        pb.QuotaAlteration(changes=[pb.QuotaChange()] * (ITEMS_PER_COMMAND_MAX + 1))
                    ]
                )
            ),
            ErrorCode.POLICY_VIOLATION,
            "10001 quotas; at most 10000",
        ),
        (
            pb.Command(
                alter_configs=pb.AlterConfigs(
                    resource_type="group", resource_name="g" * (RESOURCE_NAME_BYTES_MAX + 1)
                )
            ),
            ErrorCode.INVALID_REQUEST,
            "the name of a group has 32768 bytes",
        ),
        (
            pb.Command(register_broker=pb.RegisterBroker(rack="r" * REGISTRATION_BYTES_MAX)),
            ErrorCode.INVALID_REGISTRATION,
            "at most 1048576 are allowed",
        ),
    ],
)
def test_what_is_above_a_bound_is_refused_with_its_size_and_the_limit(
    command: pb.Command, code: ErrorCode, message: str
) -> None:
    with pytest.raises(ProtocolError, match=message) as refusal:
        check_bounds(command)
    assert refusal.value.code == code


def test_a_decision_takes_larger_values_that_an_earlier_release_committed() -> None:
    cluster = Cluster(1, level=25)
    cluster.topic("t", [1])
    value = throttled(5_000_000)
    changes = [pb.ConfigChange(key=LEADER, value=value)]
    cluster.do(
        alter_configs=pb.AlterConfigs(resource_type="topic", resource_name="t", changes=changes)
    )
    assert cluster.state.configs["topic", "t"] == {LEADER: value}
