# ruff: noqa: T201 - a command that prints its report
"""Planted faults of the quorum: the engine with one guard taken out, and in how many seeds that
must be found. A checker that misses one proves nothing about the others.

    python -m tests.simulation.quorum_planted        in which seed each is found
"""

from __future__ import annotations

import logging
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any
from unittest import mock

from controller.quorum.engine import RaftEngine
from controller.quorum.library import Node
from controller.quorum.members import Members
from controller.quorum.messages import AppendEntries, InstallSnapshot, RequestVoteResponse
from controller.quorum.raft_log import RaftLog
from controller.quorum.syncobj_adapter import Role
from tests.simulation.quorum_campaign import run_seed
from tests.support.controller.raft_simulation import Simulation

_on_append_entries = RaftEngine._on_append_entries
_on_install_snapshot = RaftEngine._on_install_snapshot


def _forget_vote(raft_log: RaftLog, term: int, voted_for: int | None) -> None:
    raft_log._term, raft_log._voted_for = term, voted_for


def _send_before_sync(engine: RaftEngine) -> None:
    messages, engine._outbox = engine._outbox, []
    for peer_id, message in messages:
        engine._send(peer_id, message)


def _count_votes(engine: RaftEngine, voter: Node, response: RequestVoteResponse) -> None:
    """Count responses instead of voters. The candidate's own vote is the first."""
    if engine.raft.role is Role.CANDIDATE and response.term == engine.raft.current_term:
        responses = vars(engine).setdefault("responses_by_term", Counter())
        responses[response.term] += 1
        if 2 * (1 + responses[response.term]) > len(engine.voter_set()):
            engine.raft.become_leader()


def _truncate_late(engine: RaftEngine, leader: Node, request: AppendEntries) -> None:
    matches = engine._term_at(request.prev_log_index) == request.prev_log_term
    if matches and engine.last_log_index() > request.prev_log_index:
        engine._truncate_from(request.prev_log_index + 1)
    _on_append_entries(engine, leader, request)


def _commit_own_tail(engine: RaftEngine, leader: Node, request: InstallSnapshot) -> None:
    engine._advance_commit_index(min(request.leader_commit, engine.last_log_index()))
    _on_install_snapshot(engine, leader, request)


def _commit_unproven(engine: RaftEngine, leader: Node, request: AppendEntries) -> None:
    _on_append_entries(engine, leader, request)
    engine._advance_commit_index(min(request.leader_commit, engine.last_log_index()))


def _any_disk(members: Members, node_id: int, directory_id: bytes) -> str | None:
    return None if members.is_known(node_id) else "a stranger"


@dataclass(frozen=True, slots=True)
class PlantedFault:
    """`patches`: object, attribute, replacement. One of the first `seeds` runs with this `lean`
    must find the fault. The search begins with `known_seed`, which is known to find it."""

    name: str
    patches: tuple[tuple[Any, str, Any], ...]
    seeds: int
    lean: str = ""
    known_seed: int = 0

    @contextmanager
    def planted(self) -> Iterator[None]:
        with ExitStack() as undo:
            for target, name, value in self.patches:
                undo.enter_context(mock.patch.object(target, name, value))
            yield


def _truncate_entries_alone(engine: RaftEngine, index: int) -> None:
    engine.raft.delete_entries_from(index)


PLANTED = (
    PlantedFault("forget the vote", ((RaftLog, "setCurrentTerm", _forget_vote),), 6),
    PlantedFault(
        "send before the sync",
        ((RaftEngine, "_flush", _send_before_sync), (Simulation, "checks_sync_before_send", False)),
        6,
        "restarts",
        known_seed=3,
    ),
    PlantedFault(
        "count a duplicated vote",
        ((RaftEngine, "_on_request_vote_response", _count_votes),),
        20,
        "duplicates",
        known_seed=9,
    ),
    PlantedFault(
        "truncate on a late append", ((RaftEngine, "_on_append_entries", _truncate_late),), 12
    ),
    PlantedFault(
        "commit the own tail while a snapshot arrives",
        ((RaftEngine, "_on_install_snapshot", _commit_own_tail),),
        6,
        "snapshots",
        known_seed=1,
    ),
    PlantedFault(
        "commit what the message does not prove",
        ((RaftEngine, "_on_append_entries", _commit_unproven),),
        10,
        known_seed=6,
    ),
    PlantedFault(
        "two changes of the voters at once",
        ((RaftEngine, "has_uncommitted_voters", lambda _: False),),
        12,
        "changes",
        known_seed=11,
    ),
    PlantedFault(
        "a voter with an empty disk votes",
        ((Members, "is_addressee", lambda *_: True), (Members, "fault_of", _any_disk)),
        60,
        "duplicates",
        known_seed=53,
    ),
    PlantedFault(
        "a set of voters holds on after its entry is gone",
        ((RaftEngine, "_truncate_from", _truncate_entries_alone),),
        20,
        "changes",
        known_seed=17,
    ),
)


def found_in(fault: PlantedFault) -> tuple[int, str] | None:
    """Return a seed that finds the fault, and the violation."""
    with fault.planted():
        for seed in sorted(range(fault.seeds), key=lambda seed: seed != fault.known_seed):
            run = run_seed(seed, fault.lean)
            if run.violation:
                return seed, run.violation
    return None


def main() -> None:
    logging.disable(logging.CRITICAL)
    missed = 0
    for fault in PLANTED:
        found = found_in(fault)
        missed += found is None
        how = "MISSED" if found is None else f"seed {found[0]}: {found[1][:80]}"
        print(f"{fault.name:<50} {how}", flush=True)
    sys.exit(bool(missed))


if __name__ == "__main__":
    main()
