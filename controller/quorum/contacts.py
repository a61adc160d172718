"""Computes the latest time at which this controller was certainly still the Raft leader.

The leader puts its own clock's time, a *stamp*, into each AppendEntries. In its responses, a
follower echoes the latest stamp that it received in its current term. The echo proves that the
follower had not voted in a later term at the time of the stamp. A new leader needs a majority of
votes, so none was elected before the latest stamp that a majority has echoed (Raft thesis 6.4.1).

The time at which a response arrives cannot be used instead. If the leader's process was paused, the
response may have waited in a socket while a new leader was elected.
"""

from __future__ import annotations

from dataclasses import replace

from controller.quorum.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    Message,
)
from controller.quorum.voter_set import VoterSet


class MajorityContactTracker:
    """Stamps and observes all messages of one voter.

    Any thread may call `last_majority_contact_ms`.
    """

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._leader_stamp = (0, 0)
        """The term and the stamp of the latest AppendEntries."""
        self._echoed_stamps: dict[int, tuple[int, int]] = {}
        """The latest term and stamp that each follower has echoed."""

    def with_send_timestamp(self, message: Message, now_ms: int) -> Message:
        """Return the message with the stamp that it carries when it is sent."""
        if isinstance(message, (AppendEntries, InstallSnapshot)):
            return replace(message, sent_ms=now_ms)
        term, sent_ms = self._leader_stamp
        if isinstance(message, AppendEntriesResponse) and message.term == term:
            return replace(message, sent_ms=sent_ms)
        return message

    def on_received(self, peer_id: int, message: Message) -> None:
        if isinstance(message, (AppendEntries, InstallSnapshot)) and message.sent_ms:
            self._leader_stamp = max(self._leader_stamp, (message.term, message.sent_ms))
        elif isinstance(message, AppendEntriesResponse) and message.sent_ms:
            self._echoed_stamps[peer_id] = (message.term, message.sent_ms)

    def last_majority_contact_ms(self, term: int, voters: VoterSet, now_ms: int) -> int | None:
        """Return the latest time at which a majority followed this voter, which leads in `term`."""
        stamps = {
            follower_id: sent_ms
            for follower_id, (echoed_term, sent_ms) in self._echoed_stamps.copy().items()
            if echoed_term == term
        }
        stamps[self._node_id] = now_ms
        followers: set[int] = set()
        for voter_id in sorted(stamps, key=stamps.__getitem__, reverse=True):
            followers.add(voter_id)
            if voters.is_majority(followers):
                return stamps[voter_id]
        return None
