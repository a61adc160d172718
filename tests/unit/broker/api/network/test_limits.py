from broker.api.network.accounts import NodeInFlightBudget
from broker.api.network.buffer_pool import POOLED_BUFFER_BYTES, BufferPool
from tests.support.broker.connection_fakes import free_buffer_count


def take(pool: BufferPool) -> memoryview:
    buffer, pool.spare = pool.spare or pool.allocate_spare_buffer(), None
    return buffer


def test_a_buffer_given_back_is_the_next_one_taken() -> None:
    pool = BufferPool(free_max=2)
    first = take(pool)
    assert (len(first), pool.used) == (POOLED_BUFFER_BYTES, 1)
    pool.release(first)
    assert pool.used == 0
    assert take(pool) is first


def test_the_pool_keeps_no_more_than_its_bound() -> None:
    pool = BufferPool(free_max=1)
    first, second = take(pool), take(pool)
    pool.release(first)
    pool.release(second)
    assert free_buffer_count(pool) == 1


def test_requests_and_bytes_are_bounded_and_given_back() -> None:
    account = NodeInFlightBudget(requests_max=2, bytes_max=100).of("user")
    account.enter(10)
    assert account.has_capacity()
    account.enter(10)
    assert not account.has_capacity()
    account.leave(10)
    assert account.has_capacity()
    account.enter(95)
    account.leave(10)
    account.enter(5)
    assert not account.has_capacity()


def test_bytes_beyond_the_bound_are_granted_to_the_only_one_who_asks() -> None:
    account = NodeInFlightBudget(requests_max=2, bytes_max=100).of("user")
    assert account.try_reserve_bytes(1_000)
    assert not account.try_reserve_bytes(1)
    account.release_bytes(1_000)
    assert account.try_reserve_bytes(100)
    assert not account.try_reserve_bytes(1)


def test_a_connection_that_waits_for_capacity_is_called_once_and_in_turn() -> None:
    account = NodeInFlightBudget(requests_max=1, bytes_max=100).of("user")
    account.enter(1)
    called: list[str] = []
    account.call_when_capacity(lambda: called.append("first"))
    account.call_when_capacity(lambda: called.append("second"))
    assert called == []
    account.leave(1)
    assert called == ["first", "second"]
    account.enter(1)
    account.leave(1)
    assert called == ["first", "second"]


def test_nobody_is_called_while_there_is_no_capacity() -> None:
    account = NodeInFlightBudget(requests_max=1, bytes_max=100).of("user")
    for _ in range(3):
        account.enter(1)
    called: list[bool] = []
    account.call_when_capacity(lambda: called.append(True))
    account.leave(1)
    account.leave(1)
    assert called == []
    account.leave(1)
    assert called == [True]
