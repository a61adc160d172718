"""A producer id that was allocated before the coordinator's log may have lost its end (rule 64)."""

from __future__ import annotations

import asyncio

import pytest

from broker.coordinators.transactions.requests import NeedsProducerId, ProducerIdentity
from broker.coordinators.transactions.transaction_coordinator import ProducerIdBlock
from ottla.core.errors import ErrorCode
from tests.support.coordinators.transaction_driver import TransactionDriver

OLD, STALE_END, NEW = 100, 1_000, 1_000
ORDERS = ("orders", 0)


def after_a_loss(*, is_open: bool) -> tuple[TransactionDriver, ProducerIdentity]:
    driver = TransactionDriver()
    driver.init(fresh=OLD)
    identity = driver.init()
    if is_open:
        driver.add(identity, ORDERS)
    driver.stale_producer_id_end = STALE_END
    driver.reload()
    return driver, identity


def test_the_next_producer_gets_a_new_id_and_its_successor_keeps_that_id() -> None:
    driver, _ = after_a_loss(is_open=False)
    assert isinstance(driver.init(), NeedsProducerId)
    assert driver.init(fresh=NEW) == ProducerIdentity(NEW, 2)
    driver.reload()
    assert driver.init() == ProducerIdentity(NEW, 3)


def test_a_known_transaction_is_aborted_under_the_old_id_first() -> None:
    driver, _ = after_a_loss(is_open=True)
    assert driver.init(fresh=NEW) is ErrorCode.CONCURRENT_TRANSACTIONS
    (aborted,) = driver.prepared()
    assert (aborted.transaction.producer_id, aborted.transaction.partitions) == (OLD, {ORDERS})
    driver.complete()
    assert driver.init(fresh=NEW).producer_id == NEW


@pytest.mark.parametrize("is_open", [False, True])
def test_a_running_producer_gets_the_same_new_id_if_it_repeats_its_request(is_open: bool) -> None:
    driver, identity = after_a_loss(is_open=is_open)
    if is_open:
        assert driver.init(expected=identity) is ErrorCode.CONCURRENT_TRANSACTIONS
        driver.complete()
    assert driver.init(expected=identity, fresh=NEW) == ProducerIdentity(NEW, 2)
    driver.reload()
    assert driver.init(expected=identity) == ProducerIdentity(NEW, 2)


@pytest.mark.parametrize("successor_is_new", [False, True])
def test_no_epoch_of_the_old_id_passes_for_the_new_producer(successor_is_new: bool) -> None:
    driver, identity = after_a_loss(is_open=False)
    current = driver.init(expected=None if successor_is_new else identity, fresh=NEW)
    driver.add(current, ORDERS, bumps=True)
    current = driver.end(current, commit=True, bumps=True)
    driver.complete()
    for _ in range(2):
        for producer_epoch in range(current.producer_epoch + 2):
            zombie = ProducerIdentity(OLD, producer_epoch)
            assert driver.init(expected=zombie, fresh=NEW + 1) is ErrorCode.PRODUCER_FENCED
            refusal = driver.end(zombie, commit=True, bumps=True)
            assert refusal is ErrorCode.INVALID_PRODUCER_ID_MAPPING
        current = driver.init(expected=current)


def test_a_broker_discards_a_block_of_stale_ids() -> None:
    blocks, stale_ends = [(OLD, 500), (NEW, 500)], [0]

    async def allocate() -> tuple[int, int]:
        return blocks.pop(0)

    ids = ProducerIdBlock(stale_id_end=lambda: stale_ends[-1])
    assert asyncio.run(ids.take(allocate)) == OLD
    stale_ends.append(STALE_END)
    assert asyncio.run(ids.take(allocate)) == NEW
