"""Heartbeats of an idle quorum cause no turns, and no deadline is missed because of that."""

from __future__ import annotations

import pytest

from controller.quorum.outcomes import Applied
from controller.quorum.voter_set import VoterNode
from ottla.core.errors import InvariantError
from tests.support.controller.raft_simulation import Clock, Simulation


def idle_quorum(clock: Clock, voters: int = 3) -> Simulation:
    simulation = Simulation(clock, voters=voters)
    simulation.commit("first")
    simulation.run(1)
    return simulation


def test_only_timers_cause_turns(clock: Clock) -> None:
    simulation, turns = idle_quorum(clock), []
    take_turn = simulation._turn
    simulation._turn = lambda *arguments: turns.append(take_turn(*arguments))
    simulation.run(3)
    assert len(turns) <= 3 * 22  # a second has 13 heartbeats, and a follower wakes up 4 times


def test_a_follower_responds_to_every_second_heartbeat(clock: Clock) -> None:
    simulation = idle_quorum(clock)
    leader = simulation.leader().running
    follower_id = next(one for one in simulation.voters if one != leader.leader_id())
    heard_at, until = set(), clock.seconds + 3
    while clock.seconds < until:
        simulation.step()
        heard_at.add(leader.last_response_at(follower_id))
    assert 15 <= len(heard_at) <= 24  # of 40 heartbeats


def test_no_follower_sleeps_beyond_its_election_time(clock: Clock) -> None:
    """TiKV issue 8216: followers that had skipped ticks were late to replace a dead leader."""
    simulation = idle_quorum(clock)
    followers = [one for one in simulation.voters.values() if not one.running.is_leading()]
    for _ in range(500):
        simulation.step()
        for voter in followers:
            assert voter.due <= voter.running.raft.election_deadline + 0.001


def test_a_single_voter_adds_a_node_that_has_nothing_to_catch_up(clock: Clock) -> None:
    simulation = idle_quorum(clock, voters=1)
    simulation.add_node(2)
    simulation.isolate(2)
    outcomes, leader = [], simulation.leader().running
    node = VoterNode(simulation.voters[2].directory_id, None)
    leader.changes.add(2, node, now=clock.seconds, deadline=clock.seconds + 9, done=outcomes.append)
    simulation.run(1)  # the first round is too long, and the second has no entries
    simulation.heal()
    simulation.run_until(lambda: bool(outcomes))
    assert isinstance(outcomes[0], Applied)


def test_the_checked_mode_finds_stale_members(clock: Clock) -> None:
    engine = idle_quorum(clock, voters=1).leader().running
    engine.members.learner = 2, VoterNode(b"d" * 16, None)
    with pytest.raises(InvariantError, match="stale state"):
        engine.turn()
