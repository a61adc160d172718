"""Which id and epoch each request is served with: every state, every identity that may be named.

What is expected was compared with Apache Kafka 4.3.1 (TransactionCoordinator, TransactionMetadata).
Departures are named in the tests.
"""

from __future__ import annotations

from typing import Any

import pytest

from broker.coordinators.transactions.records import (
    EPOCH_MAX,
    TRANSACTION_VERSION_0,
    TRANSACTION_VERSION_2,
    USABLE_EPOCH_MAX,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import NeedsProducerId, ProducerIdentity
from broker.coordinators.transactions.states import TransactionState as State
from ottla.core.errors import ErrorCode
from tests.support.coordinators.transaction_driver import TransactionDriver

A = ("t", 0)
P, Q = 100, 200
FENCED = ErrorCode.PRODUCER_FENCED
CONCURRENT = ErrorCode.CONCURRENT_TRANSACTIONS
INVALID = ErrorCode.INVALID_TXN_STATE
UNKNOWN = ErrorCode.INVALID_PRODUCER_ID_MAPPING


def at(producer_id: int, producer_epoch: int) -> ProducerIdentity:
    return ProducerIdentity(producer_id, producer_epoch)


def holding(
    state: State, producer_epoch: int = 5, *, bumps: bool = True, **more: Any
) -> TransactionDriver:
    """A coordinator whose log says that producer P has this epoch in this state."""
    driver = TransactionDriver()
    has_partitions = state in (State.ONGOING, State.PREPARE_COMMIT, State.PREPARE_ABORT)
    driver.put(
        StoredTransaction(
            P,
            producer_epoch,
            60_000,
            state,
            driver.clock.timestamp_ms(),
            start_timestamp_ms=driver.clock.timestamp_ms(),
            partitions=frozenset([A]) if has_partitions else frozenset(),
            client_version=TRANSACTION_VERSION_2 if bumps else TRANSACTION_VERSION_0,
            **more,
        )
    )
    driver.reload()
    return driver


INIT = {
    # state: nobody named, the stored epoch 5, the one before, an older one, a later one
    (State.EMPTY, True): (at(P, 6), at(P, 6), FENCED, FENCED, FENCED),
    (State.ONGOING, True): (CONCURRENT, CONCURRENT, FENCED, FENCED, FENCED),
    (State.PREPARE_COMMIT, True): (CONCURRENT,) * 5,
    (State.PREPARE_ABORT, True): (CONCURRENT,) * 5,
    (State.COMPLETE_COMMIT, True): (at(P, 6), at(P, 6), at(P, 5), FENCED, FENCED),
    (State.COMPLETE_ABORT, True): (at(P, 6), at(P, 6), at(P, 5), FENCED, FENCED),
    (State.COMPLETE_COMMIT, False): (at(P, 6), at(P, 6), FENCED, FENCED, FENCED),
    (State.COMPLETE_ABORT, False): (at(P, 6), at(P, 6), FENCED, FENCED, FENCED),
}


@pytest.mark.parametrize(("state", "bumps"), INIT)
def test_init_producer_id_knows_the_producer_by_what_it_went_by(state: State, bumps: bool) -> None:
    named = (None, at(P, 5), at(P, 4), at(P, 3), at(P, 6))
    responses = tuple(holding(state, bumps=bumps).init(expected=one) for one in named)
    assert responses == INIT[state, bumps]


def test_init_producer_id_refuses_another_producer_id() -> None:
    for state in (State.EMPTY, State.ONGOING, State.COMPLETE_COMMIT, State.COMPLETE_ABORT):
        assert holding(state).init(expected=at(Q, 5)) is FENCED


END = {
    # (state, KIP-890): (epoch before, abort), (before, commit), (stored, abort), (stored, commit)
    (State.EMPTY, True): (FENCED, FENCED, at(P, 6), INVALID),
    (State.ONGOING, True): (FENCED, FENCED, at(P, 6), at(P, 6)),
    (State.PREPARE_COMMIT, True): (CONCURRENT,) * 4,
    (State.PREPARE_ABORT, True): (CONCURRENT,) * 4,
    (State.COMPLETE_COMMIT, True): (INVALID, at(P, 5), at(P, 6), INVALID),
    (State.COMPLETE_ABORT, True): (at(P, 5), FENCED, at(P, 6), INVALID),
    (State.EMPTY, False): (FENCED, FENCED, INVALID, INVALID),
    (State.ONGOING, False): (FENCED, FENCED, at(P, 5), at(P, 5)),
    (State.PREPARE_COMMIT, False): (FENCED, FENCED, CONCURRENT, CONCURRENT),
    (State.PREPARE_ABORT, False): (FENCED, FENCED, CONCURRENT, CONCURRENT),
    (State.COMPLETE_COMMIT, False): (FENCED, FENCED, INVALID, at(P, 5)),
    (State.COMPLETE_ABORT, False): (FENCED, FENCED, at(P, 5), INVALID),
}


@pytest.mark.parametrize(("state", "bumps"), END)
def test_end_txn_tells_a_retry_from_the_next_end(state: State, bumps: bool) -> None:
    asked = ((4, False), (4, True), (5, False), (5, True))
    responses = tuple(
        holding(state, bumps=bumps).end(at(P, epoch), commit=commit, bumps=bumps)
        for epoch, commit in asked
    )
    assert responses == END[state, bumps]


@pytest.mark.parametrize("state", [s for s in State if s is not State.DEAD])
@pytest.mark.parametrize("bumps", [False, True])
def test_an_epoch_that_the_log_has_lost_is_fenced(state: State, bumps: bool) -> None:
    driver = holding(state, bumps=bumps)
    later = at(P, 7)
    assert driver.end(later, commit=True, bumps=bumps) is FENCED
    assert driver.add(later, A) is (CONCURRENT if state.is_prepared else FENCED)
    assert driver.add(later, A, verify=True) is FENCED
    assert driver.init(expected=later) is (CONCURRENT if state.is_prepared else FENCED)


def test_partitions_are_added_with_the_stored_epoch_alone() -> None:
    for state in (State.EMPTY, State.ONGOING, State.COMPLETE_COMMIT, State.COMPLETE_ABORT):
        assert holding(state).add(at(P, 5), A) == [ErrorCode.NONE]
        assert holding(state).add(at(P, 4), A) is FENCED
        assert holding(state).add(at(Q, 5), A) is UNKNOWN


# ---- stories of producers whose responses get lost


@pytest.mark.parametrize("reload", [False, True])
def test_a_producer_may_ask_anew_while_its_own_transaction_is_open(reload: bool) -> None:
    driver = holding(State.ONGOING)
    assert driver.init(expected=at(P, 5)) is CONCURRENT
    assert driver.init(expected=at(P, 5)) is CONCURRENT
    driver.complete()
    assert driver.stored.state is State.COMPLETE_ABORT
    for _ in range(2):  # the response may be lost once more, and the coordinator move
        if reload:
            driver.reload()
        assert driver.init(expected=at(P, 5)) == at(P, 6)
    assert driver.add(at(P, 6), A) == [ErrorCode.NONE]


@pytest.mark.parametrize("commit", [False, True])
def test_a_producer_may_ask_anew_after_an_end_whose_response_was_lost(commit: bool) -> None:
    driver = holding(State.ONGOING)
    assert driver.end(at(P, 5), commit=commit, bumps=True) == at(P, 6)
    assert driver.init(expected=at(P, 5)) is CONCURRENT
    driver.complete()
    assert driver.init(expected=at(P, 5)) == at(P, 6)
    assert driver.end(at(P, 5), commit=commit, bumps=True) is FENCED, "it has begun anew"


def test_a_producer_goes_on_after_its_transaction_timed_out() -> None:
    driver = holding(State.ONGOING)
    driver.advance(60_000)
    assert driver.stored.state is State.PREPARE_ABORT
    driver.complete()
    assert driver.end(at(P, 5), commit=True, bumps=True) is FENCED
    assert driver.end(at(P, 5), commit=False, bumps=True) == at(P, 6)
    assert driver.init(expected=at(P, 5)) == at(P, 6)


@pytest.mark.parametrize("is_reloaded", [False, True])
@pytest.mark.parametrize("ahead_ms", [100_000, 10**10])
def test_a_transaction_stamped_in_the_future_times_out(ahead_ms: int, is_reloaded: bool) -> None:
    driver = holding(State.ONGOING)
    driver.clock.set_wall_time(driver.clock.timestamp_ms() - ahead_ms)
    if is_reloaded:
        driver.reload()
    driver.advance(59_999)
    assert driver.stored.state is State.ONGOING
    driver.advance(1)
    assert driver.stored.state is State.PREPARE_ABORT


def test_who_was_replaced_gets_no_epoch_of_its_successor() -> None:
    driver = holding(State.ONGOING)
    assert driver.init() is CONCURRENT  # another producer starts
    driver.complete()
    assert driver.init() == at(P, 7)
    for expected in (at(P, 5), at(P, 6)):
        assert driver.init(expected=expected) is FENCED
    driver.reload()
    assert driver.init(expected=at(P, 6)) is FENCED


def test_who_was_replaced_by_an_older_client_gets_no_epoch_of_it_either() -> None:
    # The end of a classic transaction keeps the epoch: the one before is another producer's. Kafka
    # takes its EndTxn for a retry, and responds with the successor's epoch.
    driver = holding(State.EMPTY)
    assert driver.init() == at(P, 6)
    driver.add(at(P, 6), A)
    driver.end(at(P, 6), commit=True)
    driver.complete()
    assert driver.end(at(P, 5), commit=True, bumps=True) is FENCED
    assert driver.init(expected=at(P, 5)) is FENCED


def test_who_was_replaced_does_not_abort_the_transaction_of_its_successor() -> None:
    # Kafka aborts it: there the epoch is compared only when the producer asks again.
    driver = holding(State.ONGOING)
    assert driver.init(expected=at(P, 4)) is FENCED
    assert driver.stored.state is State.ONGOING


def test_a_time_out_that_is_asked_for_holds_also_when_the_epoch_stays() -> None:
    driver = holding(State.COMPLETE_ABORT)
    assert driver.init(expected=at(P, 4), timeout_ms=1_234) == at(P, 5)
    assert driver.stored.timeout_ms == 1_234


# ---- epochs end at 32,767


def needs_id(response: Any) -> bool:
    return isinstance(response, NeedsProducerId)


@pytest.mark.parametrize("named", [False, True])
@pytest.mark.parametrize("state", [State.EMPTY, State.COMPLETE_COMMIT, State.COMPLETE_ABORT])
def test_after_the_last_epoch_comes_a_new_id(state: State, named: bool) -> None:
    driver = holding(state, USABLE_EPOCH_MAX)
    expected = at(P, USABLE_EPOCH_MAX) if named else None
    assert needs_id(driver.init(expected=expected))
    assert driver.init(expected=expected, fresh=Q) == at(Q, 0)
    driver.reload()
    again = driver.init(expected=at(P, USABLE_EPOCH_MAX))
    assert again == (at(Q, 0) if named else FENCED), "another producer may have the new id"


def test_who_asks_for_the_last_epoch_again_gets_it_again() -> None:
    # Kafka returns UNKNOWN_SERVER_ERROR.
    driver = holding(State.COMPLETE_ABORT, USABLE_EPOCH_MAX)
    assert driver.init(expected=at(P, USABLE_EPOCH_MAX - 1)) == at(P, USABLE_EPOCH_MAX)


@pytest.mark.parametrize("by_time", [False, True])
def test_the_epoch_that_only_fences_is_never_given_out(by_time: bool) -> None:
    last = at(P, USABLE_EPOCH_MAX)

    def aborted() -> TransactionDriver:
        driver = holding(State.ONGOING, USABLE_EPOCH_MAX)
        if by_time:
            driver.advance(60_000)
        else:
            assert driver.init(expected=last) is CONCURRENT
        assert driver.stored.producer_epoch == EPOCH_MAX
        driver.complete()
        return driver

    driver = aborted()
    assert needs_id(driver.init(expected=last))
    assert driver.init(expected=last, fresh=Q) == at(Q, 0)
    assert driver.init(expected=last) == at(Q, 0), "its response was lost"

    driver = aborted()
    assert driver.end(last, commit=True, bumps=True) is FENCED
    assert needs_id(driver.end(last, commit=False, bumps=True))
    assert driver.end(last, commit=False, bumps=True, fresh=Q) == at(Q, 0)
    assert driver.end(last, commit=False, bumps=True) is CONCURRENT
    driver.complete()
    assert driver.end(last, commit=False, bumps=True) == at(Q, 0)


def test_a_producer_may_use_its_new_id_before_its_markers_are_written() -> None:
    driver = holding(State.ONGOING, USABLE_EPOCH_MAX)
    assert driver.end(at(P, USABLE_EPOCH_MAX), commit=True, bumps=True, fresh=Q) == at(Q, 0)
    assert driver.add(at(Q, 0), A, bumps=True) is CONCURRENT
    assert driver.end(at(Q, 0), commit=False, bumps=True) is CONCURRENT
    assert driver.init(expected=at(Q, 0)) is CONCURRENT
    driver.complete()
    assert driver.add(at(Q, 0), A, bumps=True) == [ErrorCode.NONE]


@pytest.mark.parametrize("commit", [False, True])
def test_a_transaction_of_the_epoch_that_only_fences_ends_too(commit: bool) -> None:
    # An earlier version gave that epoch out.
    driver = holding(State.ONGOING, EPOCH_MAX)
    assert driver.end(at(P, EPOCH_MAX), commit=commit, bumps=True, fresh=Q) == at(Q, 0)
    driver.complete()
    assert driver.add(at(Q, 0), A) == [ErrorCode.NONE]

    driver = holding(State.ONGOING, EPOCH_MAX)
    driver.advance(60_000)
    assert (driver.stored.state, driver.stored.producer_epoch) == (State.PREPARE_ABORT, EPOCH_MAX)
