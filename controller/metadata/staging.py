"""Applies a large change of the metadata in steps, so that the event loop serves others meanwhile.

A *step* is the work that a generator does between two `yield`s. Readers never see half of a change:
its records are replayed on a copy of the state, and the state then adopts the contents of that copy
at once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from controller.metadata.state import (
    ClusterState,
    DeletedPartitions,
    DeletedTopic,
    DeletedTopicForgotten,
    PartitionsChanged,
    Record,
    TopicRemoved,
)
from storage.process.slicing import Steps, run_steps_without_pausing

RECORDS_PER_STEP: Final = 250
PARTITIONS_PER_COST_UNIT: Final = 4
"""This many partitions in a record cost as much as one record without partitions."""
OBJECTS_PER_STEP: Final = 4_000
"""The size of a step for work that only copies, tests or frees each object."""


def record_replay_cost(record: Record) -> int:
    """Return the cost of a record. A record without partitions costs 1."""
    if isinstance(record, PartitionsChanged | DeletedPartitions):
        return 1 + len(record.partitions) // PARTITIONS_PER_COST_UNIT
    return 1


def split_into_steps(records: Iterable[Record]) -> Iterator[list[Record]]:
    """Split the records into lists that each take one step to process."""
    part: list[Record] = []
    total = 0
    for record in records:
        part.append(record)
        total += record_replay_cost(record)
        if total >= RECORDS_PER_STEP:
            yield part
            part, total = [], 0
    if part:
        yield part


def replay(
    state: ClusterState,
    records: Iterable[Record],
    note: Callable[[Record, ClusterState], None] = lambda record, before: None,
) -> Steps[None]:
    """Replay records on a state that nothing else reads. `note` is called before each record is
    replayed.
    """
    for number, part in enumerate(split_into_steps(records)):
        if number:
            yield
        for record in part:
            note(record, state)
            state.replay(record)


def replay_atomically(
    state: ClusterState, records: Sequence[Record], note: Callable[[Record, ClusterState], None]
) -> Steps[None]:
    """Replay records in steps, so that readers of `state` see all of the change at once, in the
    last step.
    """
    if _fits_in_one_step(state, records):
        run_steps_without_pausing(replay(state, records, note))
        return
    staged = state.copy()
    yield
    yield from replay(staged, records, note)
    state.adopt(staged)


def _fits_in_one_step(state: ClusterState, records: Sequence[Record]) -> bool:
    """Return whether the records are few enough, and free few enough partitions, to be replayed in
    one step.
    """
    if len(records) > RECORDS_PER_STEP:
        return False
    freed = 0
    for record in records:
        if isinstance(record, TopicRemoved) and record.topic_id in state.topics:
            freed += len(state.topics[record.topic_id].partitions)
        elif isinstance(record, PartitionsChanged):
            freed += len(record.partitions)
        elif isinstance(record, DeletedTopic | DeletedTopicForgotten):
            freed += len(state.deleted_partitions.get(record.topic_id, ()))
    return freed <= OBJECTS_PER_STEP
