"""The share coordinator against a model that stores each offset by itself."""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st

from broker.shares.state import wire
from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, ShareState, StateBatch
from broker.shares.state.merging import merge
from broker.shares.state.operations import Operation, OperationKind, Outcome
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.examples import examples
from tests.support.shares.share_states import MemoryShareStates

KEYS = [SharePartitionKey("g", bytes(16), 0), SharePartitionKey("g:ü", bytes(16), 1)]
STORED = [state for state in DeliveryState if state is not DeliveryState.ACQUIRED]
COMPLETE = (DeliveryState.ACKNOWLEDGED, DeliveryState.ARCHIVED)


@dataclass
class Model:
    state_epoch: int
    start: int | None
    leader_epoch: int | None = None
    offsets: dict[int, tuple[int, int]] = field(default_factory=dict)

    def written(self, start: int | None, batches: tuple[StateBatch, ...]) -> Model:
        start = max((one for one in (start, self.start) if one is not None), default=None)
        offsets = dict(self.offsets)
        for first, last, state, count in batches:
            for offset in range(first, last + 1):
                old_state, old_count = offsets.get(offset, (0, 0))
                offsets[offset] = max(state, old_state), max(count, old_count)
        kept = {offset: value for offset, value in offsets.items() if offset >= (start or 0)}
        return Model(self.state_epoch, start, self.leader_epoch, kept)


def expected(models: dict[SharePartitionKey, Model], asked: Operation) -> Model | ErrorCode | None:
    key, model = asked.key, models.get(asked.key)
    if asked.kind is OperationKind.READ_SUMMARY:
        return model
    if asked.kind is OperationKind.DELETE:
        models.pop(key, None)
    elif asked.kind is OperationKind.INITIALIZE:
        if model is None or asked.state_epoch > model.state_epoch:
            models[key] = Model(asked.state_epoch, asked.start_offset)
        elif asked.state_epoch < model.state_epoch:
            return ErrorCode.FENCED_STATE_EPOCH
    elif model is not None and asked.leader_epoch < (model.leader_epoch or 0):
        return ErrorCode.FENCED_LEADER_EPOCH
    elif asked.kind is OperationKind.READ:
        if model is None:
            return ErrorCode.INVALID_REQUEST
        models[key] = Model(model.state_epoch, model.start, asked.leader_epoch, model.offsets)
        return models[key]
    elif model and (model.state_epoch, model.leader_epoch) == (
        asked.state_epoch,
        asked.leader_epoch,
    ):
        models[key] = model.written(asked.start_offset, asked.batches)
    else:
        return ErrorCode.FENCED_STATE_EPOCH
    return None


def state_and_count(batch: StateBatch) -> tuple[int, int]:
    return batch.delivery_state, batch.delivery_count


def as_model(outcome: Outcome) -> Model | ErrorCode | None:
    if outcome is None or isinstance(outcome, ProtocolError):
        return outcome and outcome.code
    for left, right in pairwise(outcome.batches):
        assert left.last_offset < right.first_offset
        is_adjacent = left.last_offset + 1 == right.first_offset
        assert not is_adjacent or state_and_count(left) != state_and_count(right)
    offsets = {
        offset: state_and_count(batch)
        for batch in outcome.batches
        for offset in range(batch.first_offset, batch.last_offset + 1)
    }
    complete = [state for state, _ in offsets.values() if state in COMPLETE]
    assert outcome.delivery_complete_count == len(complete)
    return Model(outcome.state_epoch, outcome.start_offset, outcome.leader_epoch, offsets)


def any_write(chance: random.Random) -> tuple[int | None, tuple[StateBatch, ...]]:
    return chance.choice((None, 0, chance.randrange(20))), tuple(
        StateBatch(first, first + chance.randrange(8), chance.choice(STORED), chance.randrange(3))
        for first in chance.choices(range(40), k=chance.randrange(4))
    )


def any_operation(chance: random.Random, models: dict[SharePartitionKey, Model]) -> Operation:
    key = chance.choice(KEYS)
    model = models.get(key, Model(0, None))
    (kind,) = chance.choices(list(OperationKind), weights=(4, 6, 25, 1, 2))
    state_epoch, leader_epoch = (
        max(0, epoch + chance.choice((-1, 0, 0, 0, 0, 0, 1)))
        for epoch in (model.state_epoch, model.leader_epoch or 0)
    )
    return Operation(kind, key, state_epoch, leader_epoch, *any_write(chance))


@given(st.randoms(use_true_random=True), st.sampled_from((0, 3, 500)))
@settings(max_examples=examples(60, long=60), deadline=None)
def test_the_state_equals_the_model_through_reloads_and_pruning(
    chance: random.Random, updates_per_snapshot: int
) -> None:
    states = MemoryShareStates(updates_per_snapshot)
    models: dict[SharePartitionKey, Model] = {}
    prune_below, not_rewritten = 0, []
    for _ in range(80):
        operations, wanted = [], []
        for _ in range(chance.randint(1, 4)):
            operations.append(any_operation(chance, models))
            wanted.append(expected(models, operations[-1]))
        _, received, _ = wire.decode_request(wire.encode_request(0, operations))
        response = wire.encode_response(states.execute(*received))
        assert [as_model(one) for one in wire.decode_response(response, len(wanted))] == wanted
        if chance.random() < 0.2:  # one step of pruning, between the writes
            if not_rewritten:
                states.rewrite([not_rewritten.pop()])
            else:
                del states.log[:prune_below]
                prune_below, not_rewritten = len(states.log), list(states.machine.states)
        if chance.random() < 0.1:
            states.reload()
        assert {key: as_model(one) for key, one in states.machine.states.items()} == models


@given(st.randoms(use_true_random=True))
@settings(deadline=None)
def test_delayed_and_repeated_writes_give_the_same_state(chance: random.Random) -> None:
    writes = [any_write(chance) for _ in range(8)]
    in_order = shuffled = ShareState(0, None)
    for write in writes:
        in_order = merge(in_order, *write)
    for write in chance.sample(writes * 2, 16):
        shuffled = merge(shuffled, *write)
    assert shuffled == in_order
