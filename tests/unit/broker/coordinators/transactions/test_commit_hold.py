"""A real coordinator with one partition, on virtual time."""

from __future__ import annotations

import asyncio

import pytest

from broker.coordinators.transactions.commit_hold import PAUSE_MS_MAX
from ottla.core.errors import ErrorCode, ProtocolError
from tests.unit.broker.coordinators.transactions.coordinator_with_leaders import (
    CoordinatorWithLeaders,
    with_coordinator,
)


@with_coordinator
async def test_a_commit_that_was_acknowledged_before_has_all_its_markers(
    cluster: CoordinatorWithLeaders,
) -> None:
    await cluster.end("a", "b")
    assert cluster.markers == []
    assert await cluster.commits.hold("t") == {0: 1}
    assert cluster.markers == [("a", True), ("b", True)]
    assert cluster.commits.release("t") == {0: 1}


@with_coordinator
async def test_a_later_commit_waits_for_the_release_and_an_abort_does_not(
    cluster: CoordinatorWithLeaders,
) -> None:
    await cluster.commits.hold("t")
    await cluster.end("a")
    await cluster.end("b", is_commit=False)
    await asyncio.sleep(1)
    assert cluster.markers == [("b", False)]
    cluster.commits.release("t")
    await asyncio.sleep(0.02)
    assert cluster.markers == [("b", False), ("a", True)]


@with_coordinator
async def test_a_hold_lapses_and_cannot_be_begun_again(cluster: CoordinatorWithLeaders) -> None:
    await cluster.commits.hold("t")
    await cluster.end("a")
    await asyncio.sleep(PAUSE_MS_MAX / 1000 + 0.02)
    assert cluster.markers == [("a", True)]
    with pytest.raises(ProtocolError, match="used before"):
        await cluster.commits.hold("t")
    with pytest.raises(ProtocolError, match="lapsed"):
        cluster.commits.release("t")


@with_coordinator
async def test_the_release_of_a_replaced_hold_fails_and_ends_nothing(
    cluster: CoordinatorWithLeaders,
) -> None:
    await cluster.commits.hold("first")
    await cluster.commits.hold("second")
    await cluster.end("a")
    with pytest.raises(ProtocolError, match="replaced"):
        cluster.commits.release("first")
    await asyncio.sleep(1)
    assert cluster.markers == []
    assert cluster.commits.release("second") == {0: 1}


@with_coordinator
async def test_a_hold_that_arrives_after_its_release_holds_nothing(
    cluster: CoordinatorWithLeaders,
) -> None:
    with pytest.raises(ProtocolError):
        cluster.commits.release("t")
    with pytest.raises(ProtocolError, match="used before"):
        await cluster.commits.hold("t")


@with_coordinator
async def test_a_release_fails_while_earlier_commits_lack_markers(
    cluster: CoordinatorWithLeaders,
) -> None:
    await cluster.end("a")
    holding = asyncio.create_task(cluster.commits.hold("t"))
    await asyncio.sleep(0.001)
    with pytest.raises(ProtocolError, match="id a lacks markers"):
        cluster.commits.release("t")
    with pytest.raises(ProtocolError, match="has ended"):
        await holding


@with_coordinator
async def test_a_stuck_commit_makes_others_wait_only_once(cluster: CoordinatorWithLeaders) -> None:
    cluster.set_leaders("b", None)
    await cluster.end("a", "b")
    with pytest.raises(ProtocolError, match="id a lacks markers"):
        await cluster.commits.hold("first")
    holding = asyncio.create_task(cluster.commits.hold("second"))
    await asyncio.sleep(0)
    await cluster.end("c")
    await asyncio.sleep(0.02)
    assert cluster.markers == [("a", True), ("c", True)]
    with pytest.raises(ProtocolError, match="id a lacks markers"):
        await holding
    cluster.set_leaders("b", 1)
    await asyncio.sleep(2)
    assert await cluster.commits.hold("third") == {0: 1}


@with_coordinator
async def test_a_commit_that_an_earlier_coordinator_began_is_completed_first(
    cluster: CoordinatorWithLeaders,
) -> None:
    cluster.set_leaders("b", None)
    await cluster.end("a", "b")
    await asyncio.sleep(0.1)
    cluster.move()
    with pytest.raises(ProtocolError) as raised:
        await cluster.commits.hold("first")
    assert raised.value.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    await asyncio.sleep(0.001)
    cluster.set_leaders("b", 1)
    assert await cluster.commits.hold("second") == {0: 2}
    assert ("b", True) in cluster.markers


@with_coordinator
async def test_a_hold_fails_if_the_partition_moves_away_while_it_waits(
    cluster: CoordinatorWithLeaders,
) -> None:
    cluster.set_leaders("b", None)
    await cluster.end("a", "b")
    holding = asyncio.create_task(cluster.commits.hold("t"))
    await asyncio.sleep(0.1)
    cluster.coordinator.runtime.on_leadership(0, cluster.log.change_epoch(is_leader=False), False)
    with pytest.raises(ProtocolError, match="has moved"):
        await holding


@with_coordinator
async def test_the_release_shows_a_new_leader_epoch(cluster: CoordinatorWithLeaders) -> None:
    assert await cluster.commits.hold("t") == {0: 1}
    cluster.move()
    assert cluster.commits.release("t") == {0: 2}
