"""A level is finalized only while every node supports it, and older programs are kept out."""

from __future__ import annotations

import re

import pytest

from controller.decisions.upgrades import FIRST_RELEASE, THIS_RELEASE, NodeRelease, finalize_fault
from controller.generated import control_pb2 as pb
from controller.generated import metadata_pb2
from controller.metadata.codec import encode_snapshot
from controller.metadata.rules import METADATA_VERSION_FEATURE, finalized_level
from controller.state_machine import EventBridge, MetadataStateMachine
from ottla.core.errors import ConfigError, ErrorCode
from ottla.core.levels import Level
from tests.support.controller.cluster_states import Cluster
from tests.support.controller.service_harness import (
    CLUSTER,
    of_previous_release,
    run,
    running_service,
)

LATER = Level.LATEST + 1


def features(level: int, **options: bool) -> metadata_pb2.UpdateFeatures:
    update = metadata_pb2.FeatureUpdate(name=METADATA_VERSION_FEATURE, level=level)
    return metadata_pb2.UpdateFeatures(updates=[update], **options)


@pytest.mark.parametrize(
    ("voters", "running", "fault"),
    [
        ({1: 26}, {1: THIS_RELEASE, 2: THIS_RELEASE}, None),
        ({1: 26, 3: 25}, {1: THIS_RELEASE, 2: THIS_RELEASE}, r"nodes \[3\] run .* up to 25"),
        ({1: 26}, {1: THIS_RELEASE, 2: FIRST_RELEASE}, r"nodes \[2\] run .* upgrade them$"),
        ({1: 26}, {1: THIS_RELEASE}, r"nodes \[2\] are stopped .* 'ottla broker unregister'"),
        ({1: 26, 3: None}, {1: THIS_RELEASE, 2: THIS_RELEASE}, r"nodes \[3\] are stopped"),
        ({1: 26, 2: 25}, {1: THIS_RELEASE}, r"nodes \[2\] run [^;]*$"),
    ],
)
def test_the_nodes_that_keep_a_cluster_from_a_level_are_named(
    voters: dict[int, int | None], running: dict[int, NodeRelease], fault: str | None
) -> None:
    found = finalize_fault(26, voters, (1, 2), running)
    assert (found is None) if fault is None else re.search(fault, found or "")


def test_a_cluster_of_two_releases_stays_at_the_older_level_until_all_are_upgraded() -> None:
    async def test() -> None:
        async with running_service(prepare=of_previous_release) as harness:
            await harness.live_broker(5)
            assert finalized_level(harness.service.image.state) == 32
            before = harness.quorum.next_index
            for options in ({}, {"validate_only": True}, {"nodes_support_level": True}):
                refused = await harness.execute(update_features=features(33, **options))
                assert refused.error_code == ErrorCode.INVALID_UPDATE_VERSION
                assert "nodes [2, 5] run" in refused.message
            assert harness.quorum.next_index == before  # old voters never see the command

            harness.software = THIS_RELEASE
            harness.service._voter_levels = lambda: {1: 33, 2: 33}  # type: ignore[method-assign]
            await harness.live_broker(5)
            checked = await harness.execute(update_features=features(33, validate_only=True))
            assert checked.error_code == 0
            assert finalized_level(harness.service.image.state) == 32
            assert (await harness.execute(update_features=features(33))).error_code == 0
            assert finalized_level(harness.service.image.state) == 33

    run(test())


def test_an_older_program_is_told_what_to_do_when_it_registers_or_opens_its_session() -> None:
    async def test() -> None:
        async with running_service() as harness:
            epoch = await harness.register(5)
            harness.software = FIRST_RELEASE
            registration = metadata_pb2.RegisterBroker(broker_id=5, cluster_id=CLUSTER)
            refused = await harness.execute(register_broker=registration)
            context = harness.open()
            context.up.put_nowait(harness.hello(5, epoch))
            for answer in (refused, await context.down.get()):
                # The first release ends with the message of this code as its own.
                assert answer.error_code == ErrorCode.INVALID_REGISTRATION
                assert "start this node with the release that the other nodes run" in answer.message

    run(test())


def test_a_session_of_an_older_program_ends_when_the_level_rises_meanwhile() -> None:
    async def test() -> None:
        async with running_service(prepare=of_previous_release) as harness:
            context = await harness.live_broker(5)
            raised = metadata_pb2.Command(
                controller_epoch=1, update_features=features(33, nodes_support_level=True)
            )
            harness.quorum.append(raised.SerializeToString())
            while not (answer := await context.down.get()).error_code:
                pass
            assert answer.error_code == ErrorCode.INVALID_REGISTRATION

    run(test())


def test_a_program_that_needs_a_later_level_says_how_to_get_there() -> None:
    fault = NodeRelease("9.0", 26, 30).level_support_fault(25)
    assert fault is not None
    assert "ottla upgrade finalize" in fault
    assert NodeRelease("9.0", 26, 30).level_support_fault(26) is None


def test_what_a_node_does_not_state_is_of_the_first_release() -> None:
    assert NodeRelease.of(pb.SessionRequest().software) == FIRST_RELEASE
    assert NodeRelease.of(THIS_RELEASE.message()) == THIS_RELEASE


class Nobody(EventBridge):
    def __init__(self) -> None: ...

    def send(self, event: object) -> None: ...


def test_a_controller_stops_at_the_level_of_a_later_release_in_the_log() -> None:
    machine = MetadataStateMachine(Nobody())
    activation = metadata_pb2.ActivateController(controller_id=1, cluster_id=CLUSTER)
    commands = [{"activate_controller": activation}, {"update_features": features(LATER)}]
    for index, kind in enumerate(commands, 1):
        machine.apply(
            index, 1, metadata_pb2.Command(controller_epoch=1, **kind).SerializeToString()
        )
    finalized = metadata_pb2.Command(
        controller_epoch=1, update_features=features(LATER, nodes_support_level=True)
    )
    with pytest.raises(ConfigError, match="start this node with the release"):
        machine.apply(3, 1, finalized.SerializeToString())


def test_a_controller_stops_at_the_level_of_a_later_release_in_a_snapshot() -> None:
    snapshot = encode_snapshot(Cluster(level=LATER).state, 1)
    with pytest.raises(ConfigError, match="start this node with the release"):
        MetadataStateMachine(Nobody()).restore(snapshot)
