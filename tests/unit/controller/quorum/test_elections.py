"""Elections: pre-votes first, voters counted once, nobody deposes a leader that is heard."""

from __future__ import annotations

import random

import pytest

from controller.quorum.elections import Elections
from controller.quorum.messages import PreVote, PreVoteResponse, RequestVoteResponse, TimeoutNow
from controller.quorum.timings import Timings
from controller.quorum.voter_set import initial_voter_set
from tests.support.controller.raft_simulation import Clock, Simulation


def test_fault_8_a_vote_delivered_twice_counts_once(clock: Clock) -> None:
    simulation = Simulation(clock, voters=5)
    candidate = simulation.voters[1].running
    simulation.isolate(1)
    candidate._elections.request_pre_votes(1)
    assert not candidate._elections.count_pre_vote(1, 2, candidate.voter_set())
    assert candidate._elections.count_pre_vote(1, 3, candidate.voter_set())
    candidate.raft.connected_nodes.add(next(iter(candidate.raft.other_voters)))
    candidate.raft.election_deadline = float("-inf")
    candidate.turn()
    term = candidate.raft.current_term
    assert term == 1
    for _ in range(3):
        candidate.receive(2, RequestVoteResponse(term))
    assert not candidate.is_leading()
    candidate.receive(3, RequestVoteResponse(term))
    assert candidate.is_leading()
    candidate.turn()
    assert not candidate.is_ready_leader()  # nobody has its no-op


def test_a_new_cluster_does_not_wait_for_the_election_time(clock: Clock) -> None:
    simulation = Simulation(clock)
    simulation.run(0.9 * Timings().election_min_ms / 1000)
    assert simulation.ready_leader() is simulation.voters[1]


def test_pre_votes_of_a_majority_allow_one_election() -> None:
    voters = initial_voter_set(dict.fromkeys((1, 2, 3, 4, 5), ("", 0)))
    elections = Elections(1, 0.3, 0.6, random.Random(1))
    elections.request_pre_votes(7)
    assert [elections.count_pre_vote(7, voter, voters) for voter in (2, 2, 3, 4)] == [
        False,
        False,
        True,
        False,
    ]
    assert not elections.count_pre_vote(6, 5, voters)
    assert [elections.try_begin_election(term) for term in (6, 7, 7)] == [False, True, False]
    elections.request_pre_votes(8)
    elections.count_pre_vote(8, 2, voters)
    elections.cancel_pre_vote()
    assert not elections.count_pre_vote(8, 3, voters)
    assert not elections.try_begin_election(8)


def test_a_vote_for_another_term_does_not_count(clock: Clock) -> None:
    simulation = Simulation(clock, voters=3)
    simulation.leader()
    voter = next(one for one in simulation.voters.values() if not one.running.is_leading())
    voter.running.receive(1, RequestVoteResponse(voter.running.raft.current_term))
    assert not voter.running.is_leading()


def test_fault_10_a_voter_that_comes_back_does_not_depose_the_leader(clock: Clock) -> None:
    simulation = Simulation(clock)
    leader = simulation.leader()
    term = leader.running.raft.current_term
    away = next(one for one in simulation.voters.values() if one is not leader)
    for peer_id in simulation.voters:  # it hears nothing, but believes that it is connected
        if peer_id != away.voter_id:
            simulation.cut.add((peer_id, away.voter_id))
    simulation.run(10)
    assert away.running.raft.current_term == term
    simulation.heal()
    simulation.run(2)
    assert leader.running.is_leading()
    assert leader.running.raft.current_term == term


def test_no_pre_vote_while_a_leader_is_heard(clock: Clock) -> None:
    simulation = Simulation(clock)
    leader = simulation.leader()
    simulation.run(0.5)
    voters = [one for one in simulation.voters.values() if one is not leader]
    asked, asking = voters[0].running, voters[1].running
    request = PreVote(
        asking.raft.current_term + 1,
        last_log_index=10_000,
        last_log_term=asking.raft.current_term,
        voters_index=0,
        directory_id=voters[0].directory_id,
    )
    asked.receive(voters[1].voter_id, request)
    assert asked._outbox[-1][1].granted is False
    simulation.isolate(voters[0].voter_id)
    clock.seconds += 0.4
    asked.receive(voters[1].voter_id, request)
    assert asked._outbox[-1][1].granted is True


def test_no_pre_vote_for_a_shorter_log(clock: Clock) -> None:
    simulation = Simulation(clock)
    simulation.commit("one")
    simulation.converge()
    leader = simulation.leader()
    asked = next(one for one in simulation.voters.values() if one is not leader)
    clock.seconds += 1
    asked.running.receive(
        leader.voter_id,
        PreVote(
            asked.running.raft.current_term + 1,
            last_log_index=asked.running.last_log_index() - 1,
            last_log_term=asked.running.raft.current_term,
            voters_index=0,
            directory_id=asked.directory_id,
        ),
    )
    assert asked.running._outbox[-1][1].granted is False


def test_a_higher_term_in_a_response_is_adopted(clock: Clock) -> None:
    """Else a voter with the longer log and one with the higher term could never agree."""
    simulation = Simulation(clock)
    voter = simulation.voters[1].running
    voter.receive(2, PreVoteResponse(7, requested_term=1, granted=False))
    assert voter.raft.current_term == 7
    simulation.crash(1)
    simulation.start(1)
    assert simulation.voters[1].running.raft.current_term == 7


def test_the_longest_log_wins_after_the_leader_is_lost(clock: Clock) -> None:
    for seed in range(5):
        simulation = Simulation(clock, seed=seed)
        leader = simulation.leader()
        behind, ahead = (one for one in simulation.voters.values() if one is not leader)
        simulation.isolate(behind.voter_id)
        simulation.commit("kept")
        simulation.run(0.2)
        simulation.crash(leader.voter_id)
        simulation.heal()
        successor = simulation.leader()
        assert successor is ahead
        simulation.converge()
        assert behind.machine.commands == ["kept"]


def test_a_leadership_transfer_expires_without_connections(clock: Clock) -> None:
    simulation = Simulation(clock)
    leader = simulation.leader()
    voter = next(one for one in simulation.voters.values() if one is not leader)
    voter.running.receive(leader.voter_id, TimeoutNow(voter.running.raft.current_term))
    simulation.isolate(voter.voter_id)
    assert voter.running.turn() > 0.1  # instead of spinning


def test_a_leader_that_is_seen_to_be_gone_is_followed_at_once(clock: Clock) -> None:
    slow: list[float] = []
    quick: list[float] = []
    for seed in range(10):
        for share, times in ((0.0, slow), (1.0, quick)):
            simulation = Simulation(clock, seed=seed)
            simulation.word_share = share
            leader = simulation.leader()
            simulation.run(0.5)
            began = clock.seconds
            simulation.crash(leader.voter_id, power_cut=False)
            simulation.leader()
            times.append(clock.seconds - began)
    timings = Timings()
    assert min(slow) >= timings.election_min_ms / 1000
    # The two may be equally quick, and vote for themselves.
    assert sorted(quick)[7] < timings.election_min_ms / 1000


def test_word_of_a_death_that_is_none_deposes_nobody(clock: Clock) -> None:
    simulation = Simulation(clock)
    leader = simulation.leader()
    term = leader.running.raft.current_term
    deceived = next(one for one in simulation.voters.values() if one is not leader)
    for _ in range(20):
        simulation.run(0.2)
        simulation.tell_gone(deceived.voter_id, leader.voter_id)
    simulation.run(1)
    assert leader.running.is_leading()
    assert leader.running.raft.current_term == term


def test_the_death_of_a_follower_begins_no_election(clock: Clock) -> None:
    simulation = Simulation(clock)
    leader = simulation.leader()
    simulation.run(0.5)
    one, other = (voter for voter in simulation.voters.values() if voter is not leader)
    deadline = one.running.raft.election_deadline
    one.running.peer_process_ended(other.voter_id)
    leader.running.peer_process_ended(other.voter_id)
    assert one.running.raft.election_deadline == deadline
    assert leader.running.is_leading()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_voters_half_a_second_apart_elect_a_leader_and_another_one_when_it_dies(
    clock: Clock, seed: int
) -> None:
    """An election of the usual length is over before the votes arrive."""
    simulation = Simulation(clock, seed=seed)
    simulation.delay_seconds_min = 0.25
    simulation.run_until(lambda: simulation.ready_leader() is not None, 15)
    simulation.run(10)
    leader = simulation.leader()
    simulation.crash(leader.voter_id, power_cut=False)
    simulation.run_until(lambda: simulation.ready_leader() is not None, 15)


def test_a_pre_vote_that_comes_after_a_leader_was_heard_begins_no_election(clock: Clock) -> None:
    simulation = Simulation(clock)
    leader = simulation.leader()
    simulation.run(1)
    term = leader.running.raft.current_term
    voter, other = (one for one in simulation.voters.values() if one is not leader)
    voter.running.raft.election_deadline = float("-inf")
    voter.running.turn()  # requests pre-votes
    simulation.run(0.2)  # the leader is heard
    voter.running.receive(
        other.voter_id, PreVoteResponse(term, requested_term=term + 1, granted=True)
    )
    voter.running.turn()
    assert voter.running.raft.current_term == term


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_slow_voters_keep_their_leader_and_are_quick_again_later(clock: Clock, seed: int) -> None:
    simulation = Simulation(clock, seed=seed)
    leader = simulation.leader()
    term = leader.running.raft.current_term
    for seconds in (0.2, 0.2, 0.2, 0.5, 0.5, 1.0, 1.2, 1.2):
        for slow in ([leader], [one for one in simulation.voters.values() if one is not leader]):
            simulation.run(0.2)
            for voter in slow:
                voter.busy_until = clock.seconds + seconds
            simulation.run(seconds)
    simulation.run(75)
    assert leader.running.is_leading()
    assert leader.running.raft.current_term == term
    simulation.isolate(leader.voter_id)
    simulation.run_until(lambda: simulation.ready_leader() not in (None, leader), 1.5)


def test_late_heartbeats_do_not_delay_the_successor_of_a_dead_leader() -> None:
    elections = Elections(1, 0.3, 0.6, random.Random(1))
    elections.record_heartbeat_delay(0.5, 0)
    elections.record_heartbeat_delay(0.5, 0)
    assert elections.random_timeout(0) >= 3
    elections.on_leader_gone(0.03, 0.13)
    assert elections.random_timeout(0) <= 0.6
