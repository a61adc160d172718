"""Counts the pre-votes and votes that one voter receives, and chooses its election timeouts. Pure.

When a voter has not heard from a leader for its election timeout, it first asks the others whether
they would vote for it (pre-vote, Raft thesis 9.6). It raises its term only if a majority grants the
pre-vote. Without this step, a voter that was cut off would return with a high term and depose the
leader. Voters that hear from a leader grant no pre-vote.

The class counts voters, not votes, so a vote that is delivered twice counts once.

On a busy machine, heartbeats arrive late although the leader is alive. To avoid needless elections,
all timeouts grow with the measured delay of heartbeats and of their responses
(controller/timeouts.py).
"""

from __future__ import annotations

import random

from controller.quorum.voter_set import VoterSet
from controller.timeouts import DELAY_MARGIN_FACTOR, PeerDelayEstimator

BACKOFF_FACTOR_MAX = 4  # the most that failed elections multiply the timeout by
TIMEOUT_FACTOR_MAX = 10  # the most that late heartbeats multiply the timeout by


class Elections:
    """Counts the pre-votes and votes of one voter, and chooses its election timeouts.

    Times are in seconds of a monotonic clock. `seconds_min` and `seconds_max` bound the usual
    election timeout, and `source` provides its randomness.
    """

    def __init__(
        self, own_id: int, seconds_min: float, seconds_max: float, source: random.Random
    ) -> None:
        self._own_id = own_id
        self._seconds_min = seconds_min
        self._seconds_max = seconds_max
        self._source = source
        # (requested term, voters that granted it)
        self._pre_votes: tuple[int, set[int]] = (0, set())
        self._has_pre_vote_majority = False
        self._votes: tuple[int, set[int]] = (0, set())
        self._elections_without_leader = 0  # elections since this voter last heard from a leader
        self._leader_contact_at = float("-inf")
        self._is_leader_gone = False
        self._delay = PeerDelayEstimator()
        self._silence_ms_min = 0

    # Waiting for a leader

    def record_heartbeat_delay(self, seconds: float, now: float) -> None:
        """Record that a heartbeat, or the response to one, was `seconds` late. A short delay
        extends no wait.
        """
        self._is_leader_gone = False
        if (
            self._seconds_min / DELAY_MARGIN_FACTOR
            < seconds
            < self._seconds_max * self.timeout_factor(now)
        ):
            self._delay.note(1000 * seconds, 1000 * now)

    def note_network_silence(self, silence_ms_min: int) -> bool:
        """Record the longest gap between messages that network latency alone can explain
        (controller/distance.py).

        Returns whether that time has grown.
        """
        before, self._silence_ms_min = self._silence_ms_min, silence_ms_min
        return silence_ms_min > before

    def timeout_factor(self, now: float) -> float:
        """Return the factor by which timeouts are extended, from 1 to TIMEOUT_FACTOR_MAX.

        The factor is 1 if the leader's process is known to have ended, so that the failover is not
        delayed.
        """
        if self._is_leader_gone:
            return 1.0
        min_ms = 1000 * self._seconds_min
        network_ms = max(min_ms, self._silence_ms_min)
        return self._delay.timeout_ms(1000 * now, network_ms, TIMEOUT_FACTOR_MAX * min_ms) / min_ms

    def seconds_since_leader_contact(self, now: float) -> float:
        """Return the time since this voter heard from a leader."""
        return now - self._leader_contact_at

    def random_timeout(self, now: float) -> float:
        """Return how long to wait before the next election.

        If votes take longer to arrive than the timeout, every election fails. From the second
        failed election on, the wait therefore doubles each time, up to `BACKOFF_FACTOR_MAX` times
        the usual wait.
        """
        factor = max(
            min(2 ** max(0, self._elections_without_leader - 1), BACKOFF_FACTOR_MAX),
            self.timeout_factor(now),
        )
        return float(factor * self._source.uniform(self._seconds_min, self._seconds_max))

    def on_leader_contact(self, now: float) -> None:
        self._leader_contact_at = now

    def on_leader_gone(self, seconds_min: float, seconds_max: float) -> float:
        """Record that the leader's process has ended, so that this voter may grant pre-votes at
        once.

        Returns how long to wait before requesting pre-votes, a random time between the two
        arguments.
        """
        self._leader_contact_at = float("-inf")
        self._is_leader_gone = True
        return self._source.uniform(seconds_min, seconds_max)

    def may_grant_pre_vote(self, now: float) -> bool:
        """Return whether this voter has heard from no leader for the minimum election timeout."""
        return self.seconds_since_leader_contact(now) >= self._seconds_min * self.timeout_factor(
            now
        )

    # Pre-votes

    def request_pre_votes(self, term: int) -> None:
        """Begin to collect pre-votes for `term`."""
        self._pre_votes = (term, {self._own_id})
        self._has_pre_vote_majority = False

    def count_pre_vote(self, term: int, voter_id: int, voters: VoterSet) -> bool:
        """Count a pre-vote. Returns whether it completes the majority."""
        requested_term, granted_by = self._pre_votes
        if term != requested_term:
            return False
        granted_by.add(voter_id)
        if self._has_pre_vote_majority or not voters.is_majority(granted_by):
            return False
        self._has_pre_vote_majority = True
        return True

    def try_begin_election(self, term: int) -> bool:
        """Begin an election if a majority granted pre-votes for `term`, and return whether it did.

        The pre-votes allow one election, so the next call returns False.
        """
        if not self._has_pre_vote_majority or self._pre_votes[0] != term:
            return False
        self._has_pre_vote_majority = False
        self._elections_without_leader += 1
        return True

    def cancel_pre_vote(self) -> None:
        """Drop all pre-votes, because a leader exists.

        Late pre-votes must not cause an election.
        """
        self._pre_votes = (0, set())
        self._has_pre_vote_majority = False
        self._elections_without_leader = 0

    # Votes

    def count_vote(self, term: int, voter_id: int, voters: VoterSet) -> bool:
        """Count a vote for this voter in `term`. Returns whether this voter has a majority."""
        if self._votes[0] != term:
            self._votes = (term, {self._own_id})
        self._votes[1].add(voter_id)
        return voters.is_majority(self._votes[1])
