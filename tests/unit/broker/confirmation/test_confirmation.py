"""A broker is confirmed, in doubt or isolated."""

import asyncio

import pytest

from controller.generated import control_pb2 as pb
from controller.generated import metadata_pb2
from tests.support.broker.doubting_broker import PATIENCE_SECONDS, doubting_broker
from tests.support.virtual_time import on_virtual_time

ALL = {"t", "pair", "single"}


async def lose_patience():
    await asyncio.sleep(PATIENCE_SECONDS + 2)


@on_virtual_time
async def test_a_confirmation_counts_from_the_sending_of_its_heartbeat():
    async with doubting_broker() as broker:
        number = broker.confirmation.on_heartbeat()
        await asyncio.sleep(0.8)
        broker.confirm(number)
        assert broker.confirmation.is_confirmed()
        await asyncio.sleep(0.11)
        assert not broker.confirmation.is_confirmed()


@on_virtual_time
async def test_a_suspension_costs_one_round_trip_and_isolates_nobody():
    async with doubting_broker() as broker:
        broker.round_trip_seconds = 0.01
        broker.confirm(broker.confirmation.on_heartbeat())
        broker.suspended_ms += 3_600_000
        assert not broker.confirmation.is_confirmed()
        assert await broker.served(is_read=False) == (ALL, pytest.approx(0.01))
        assert (broker.questions, broker.confirmation.is_isolated) == (0, False)


@on_virtual_time
async def test_a_response_from_before_a_pause_confirms_no_later_request():
    async with doubting_broker() as broker:
        broker.peers = {2: "silent", 3: "silent"}
        number = broker.confirmation.on_heartbeat()
        broker.suspended_ms += 6_000
        request = asyncio.create_task(broker.served())
        await asyncio.sleep(0.01)
        broker.confirm(number)
        assert (await request)[0] == {"single"}


@on_virtual_time
async def test_a_controller_that_is_slower_than_its_confirmations_still_confirms_requests():
    async with doubting_broker() as broker:
        broker.round_trip_seconds, broker.peers = 2, {2: "silent", 3: "silent"}
        for _ in range(10):
            assert (await broker.served(is_read=False))[0] == ALL
            assert not broker.confirmation.is_isolated


@on_virtual_time
async def test_a_broker_under_load_renews_its_confirmation_before_it_expires():
    async with doubting_broker() as broker:
        broker.round_trip_seconds = 0.1
        broker.confirm(broker.confirmation.on_heartbeat())
        for _ in range(100):
            await asyncio.sleep(0.05)
            assert broker.confirmation.is_confirmed()


@on_virtual_time
async def test_an_announced_handover_ends_the_confirmation_and_a_former_controller_renews_none():
    async with doubting_broker() as broker:
        confirmation, offset = broker.confirmation, broker.metadata.offset
        broker.confirm(confirmation.on_heartbeat())
        confirmation.on_applied(pb.SessionResponse(controller_epoch=2, handover_offset=offset + 1))
        assert not confirmation.is_confirmed()
        broker.confirm(confirmation.on_heartbeat(), controller_epoch=1)
        assert not confirmation.is_confirmed()
        broker.metadata.offset += 1
        broker.confirm(confirmation.on_heartbeat(), controller_epoch=2)
        assert confirmation.is_confirmed()


@pytest.mark.parametrize("third", ["responds", "dead"])
@on_virtual_time
async def test_without_a_quorum_the_other_brokers_confirm_at_once(third):
    async with doubting_broker() as broker:
        broker.peers[3] = third
        for _ in range(2):
            served, seconds = await broker.served(is_read=False)
            assert (served, seconds < 0.1) == (ALL, True)
            await lose_patience()
        assert not broker.confirmation.is_isolated


@on_virtual_time
async def test_without_a_quorum_a_silent_replica_stops_only_its_own_partitions():
    async with doubting_broker() as broker:
        broker.peers[3] = "silent"
        assert await broker.served() == ({"pair", "single"}, pytest.approx(PATIENCE_SECONDS, abs=1))
        assert await broker.served() == ({"pair", "single"}, pytest.approx(0, abs=0.1))
        assert not broker.confirmation.is_isolated


@on_virtual_time
async def test_a_broker_that_missed_an_election_keeps_its_other_partitions():
    async with doubting_broker() as broker:
        assert not broker.cluster.set_isr(2, 3).error_code
        assert broker.cluster.partition().leader_id == 2
        await lose_patience()
        assert (await broker.served())[0] == {"pair", "single"}
        assert not (await broker.confirmation.wait(is_read=True)).is_metadata_current


@on_virtual_time
async def test_a_report_that_was_asked_for_before_a_request_does_not_confirm_it():
    async with doubting_broker() as broker:
        await lose_patience()
        earlier = asyncio.create_task(broker.served())
        await asyncio.sleep(0.005)
        broker.cluster.set_isr(2, 3)
        assert "t" not in (await broker.served())[0]
        await earlier


@pytest.mark.parametrize("others", ["are silent", "report it as fenced"])
@on_virtual_time
async def test_a_broker_is_isolated_after_some_seconds_and_until_a_controller_confirms_it(others):
    async with doubting_broker() as broker:
        confirmation, changes = broker.confirmation, []
        confirmation.on_isolation = lambda: changes.append(confirmation.is_isolated)
        if others == "are silent":
            broker.peers = {2: "silent", 3: "silent"}
        else:
            broker.cluster.fence(1)
        await asyncio.sleep(PATIENCE_SECONDS - 0.5)
        assert changes == []
        await asyncio.sleep(60)
        assert "ottla broker serve-reads 1" in str(*confirmation.problems())
        assert not (await broker.served())[0] & {"t", "pair"}
        broker.confirm(confirmation.on_heartbeat())
        assert (changes, [*confirmation.problems()]) == ([True, False], [])


@on_virtual_time
async def test_a_lone_survivor_serves_reads_at_once_and_writes_only_to_its_single_replicas():
    async with doubting_broker() as broker:
        broker.peers = {2: "dead", 3: "dead"}
        assert await broker.served() == (ALL, pytest.approx(0, abs=0.1))
        assert (await broker.served(is_read=False))[0] == {"single"}
        assert not broker.confirmation.is_isolated


@on_virtual_time
async def test_a_write_to_the_last_broker_waits_for_a_controller_that_is_late():
    async with doubting_broker() as broker:
        broker.round_trip_seconds, broker.peers = 0.5, {2: "dead", 3: "dead"}
        assert (await broker.served(is_read=False))[0] == ALL


@on_virtual_time
async def test_an_operator_lets_a_survivor_with_silent_peers_serve_reads_until_it_is_confirmed():
    async with doubting_broker() as broker:
        broker.peers = {2: "silent", 3: "silent"}
        await lose_patience()
        broker.confirmation.declare_silent_brokers_dead()
        assert not broker.confirmation.is_isolated
        assert "its data may be old" in next(broker.confirmation.problems()).cause
        assert (await broker.served())[0] == ALL
        assert (await broker.served(is_read=False))[0] == {"single"}
        broker.confirm(broker.confirmation.on_heartbeat())
        await lose_patience()
        assert broker.confirmation.is_isolated


@on_virtual_time
async def test_the_consent_of_an_operator_ends_when_a_silent_broker_responds():
    async with doubting_broker() as broker:
        broker.peers = {2: "silent", 3: "silent"}
        await lose_patience()
        broker.confirmation.declare_silent_brokers_dead()
        broker.peers[2] = "responds"
        await lose_patience()
        broker.peers[2] = "silent"
        await lose_patience()
        assert broker.confirmation.is_isolated


@pytest.mark.parametrize(("is_unclean", "is_served"), [("false", True), ("true", False)])
@on_virtual_time
async def test_a_silent_replica_outside_the_isr_counts_only_if_it_could_be_elected(
    is_unclean, is_served
):
    async with doubting_broker() as broker:
        change = metadata_pb2.ConfigChange(key="unclean.leader.election.enable", value=is_unclean)
        alter = metadata_pb2.AlterConfigs(
            resource_type="topic", resource_name="t", changes=[change]
        )
        broker.cluster.do(alter_configs=alter)
        broker.cluster.fence(3)
        broker.state.adopt(broker.cluster.state.copy())
        broker.metadata.applied_offset = broker.cluster.index
        broker.peers[3] = "silent"
        served, seconds = await broker.served(is_read=False)
        assert ("t" in served, seconds < 1) == (is_served, True)


@pytest.mark.parametrize(("second", "is_isolated"), [("silent", True), ("responds", False)])
@on_virtual_time
async def test_an_electable_fenced_broker_counts_only_if_no_broker_responds(second, is_isolated):
    async with doubting_broker() as broker:
        broker.cluster.fence(2)
        broker.cluster.fence(3)
        broker.state.adopt(broker.cluster.state.copy())
        broker.metadata.applied_offset = broker.cluster.index
        broker.peers = {2: second, 3: "silent"}
        await lose_patience()
        assert broker.confirmation.is_isolated == is_isolated


@pytest.mark.parametrize("others", ["silent", "dead"])
@on_virtual_time
async def test_fenced_brokers_that_could_lead_none_of_its_partitions_do_not_stop_the_last_broker(
    others,
):
    """Brokers 2 and 3 have left the ISRs, 4 has a topic to itself, and 5 has no replica."""
    async with doubting_broker(broker_count=5) as broker:
        change = metadata_pb2.ConfigChange(key="min.insync.replicas", value="1")
        for name in ("t", "pair"):
            alter = metadata_pb2.AlterConfigs(
                resource_type="topic", resource_name=name, changes=[change]
            )
            broker.cluster.do(alter_configs=alter)
        broker.cluster.topic("elsewhere", (4,))
        fence_with_its_knowledge(broker, 2, 3, 4, 5)
        broker.peers = dict.fromkeys(broker.peers, others)
        for _ in range(2):
            served, seconds = await broker.served(is_read=False)
            assert (served, seconds < 1) == (ALL, True)
            await lose_patience()
        verdict = broker.confirmation.current_verdict
        assert (verdict.is_metadata_current, verdict.confirms_absence) == (True, others == "dead")
        assert [*broker.confirmation.not_serving_reasons()] == []


@pytest.mark.parametrize(("other", "is_isolated"), [(2, False), (4, True)])
@on_virtual_time
async def test_two_survivors_of_five_are_isolated_only_if_they_share_no_partition(
    other, is_isolated
):
    async with doubting_broker(broker_count=5) as broker:
        broker.peers = dict.fromkeys(broker.peers, "silent") | {other: "responds"}
        await lose_patience()
        assert broker.confirmation.is_isolated == is_isolated
        assert not broker.confirmation.current_verdict.is_metadata_current


@on_virtual_time
async def test_the_consent_at_one_of_two_survivors_allows_reads_and_no_writes():
    async with doubting_broker() as broker:
        confirmation, broker.peers[2] = broker.confirmation, "silent"
        await lose_patience()
        assert confirmation.is_refusing
        assert confirmation.current_verdict.waits_for_silent_replica(broker.state)
        confirmation.declare_silent_brokers_dead()
        assert (confirmation.is_refusing, [*confirmation.not_serving_reasons()]) == (False, [])
        assert (await broker.served())[0] == ALL
        assert (await broker.served(is_read=False))[0] == {"single"}


@on_virtual_time
async def test_waiting_consumers_are_woken_once_when_refusals_begin_and_once_when_they_end():
    async with doubting_broker() as broker:
        confirmation, changes, broker.peers[2] = broker.confirmation, [], "silent"
        confirmation.on_refusals = lambda: changes.append(confirmation.is_refusing)
        await asyncio.sleep(60)
        broker.peers[2] = "responds"
        await asyncio.sleep(60)
        assert changes == [True, False]


def fence_with_its_knowledge(broker, *broker_ids):
    for broker_id in broker_ids:
        broker.cluster.fence(broker_id)
    broker.state.adopt(broker.cluster.state.copy())
    broker.metadata.applied_offset = broker.cluster.index


@pytest.mark.parametrize(
    ("third", "confirms_absence"), [("silent", False), ("responds", True), ("dead", True)]
)
@on_virtual_time
async def test_no_topic_is_denied_while_most_other_brokers_are_silent_even_if_they_are_fenced(
    third, confirms_absence
):
    async with doubting_broker(broker_count=4) as broker:
        fence_with_its_knowledge(broker, 3, 4)
        broker.peers = {2: "responds", 3: third, 4: "silent"}
        served, seconds = await broker.served(is_read=False)
        assert (served, seconds < 1) == (ALL, True)
        for _ in range(2):
            verdict = await broker.confirmation.wait(is_read=True)
            assert verdict.confirms_absence == confirms_absence
            assert verdict.is_metadata_current
            assert not broker.confirmation.is_refusing
            await lose_patience()
        broker.confirmation.declare_silent_brokers_dead()
        assert (await broker.confirmation.wait(is_read=True)).confirms_absence


@on_virtual_time
async def test_no_topic_is_denied_after_a_broker_with_newer_metadata_falls_silent():
    async with doubting_broker() as broker:
        fence_with_its_knowledge(broker, 3)
        broker.cluster.topic("new", (2,))
        broker.peers[2] = "silent"
        await lose_patience()
        broker.cluster.index = broker.metadata.applied_offset  # broker 2 lacks the new topic
        broker.peers = {2: "responds", 3: "silent"}
        await lose_patience()
        verdict = await broker.confirmation.wait(is_read=True)
        assert (verdict.is_metadata_current, verdict.confirms_absence) == (True, False)
        assert (await broker.served())[0] == ALL
        broker.confirmation.declare_silent_brokers_dead()
        assert (await broker.confirmation.wait(is_read=True)).confirms_absence
