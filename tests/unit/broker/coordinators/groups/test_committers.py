"""Error codes as Apache Kafka 4.4 gives them, for each kind of group."""

from __future__ import annotations

from typing import Any

import pytest

from broker.coordinators.groups.requests import CommitRequest, FetchRequest
from ottla.core.errors import ErrorCode
from tests.support.coordinators.consumer_driver import TOPIC, ConsumerDriver, subscription
from tests.support.coordinators.group_driver import GROUP, GroupDriver, offset

ILLEGAL = ErrorCode.ILLEGAL_GENERATION
UNKNOWN = ErrorCode.UNKNOWN_MEMBER_ID


def commit(
    driver: GroupDriver,
    member_id: str = "",
    generation: int = -1,
    *,
    instance_id: str | None = None,
    partition: int = 0,
    is_old: bool = False,
    is_transactional: bool = False,
) -> ErrorCode:
    """The code of a commit; NONE if it is stored."""
    offsets = (offset(5, partition=partition, topic_id=TOPIC),)
    request = CommitRequest(GROUP, member_id, instance_id, generation, offsets, None, is_old=is_old)

    def decide(machine: Any, ticket: int, turn: Any) -> None:
        if is_transactional:
            machine.commit_in_transaction(request, (7, 0), ticket, turn)
        else:
            machine.commit(request, ticket, turn)

    ticket = driver.decide(decide)
    response = driver.response(ticket)
    return ErrorCode.NONE if response == [ErrorCode.NONE] else driver.error(ticket)


def test_a_member_of_an_unknown_group() -> None:
    driver = GroupDriver()
    assert commit(driver, "m", 3) is ErrorCode.GROUP_ID_NOT_FOUND
    assert commit(driver, "m", 3, is_old=True) is ILLEGAL
    assert commit(driver, "m", 3, is_transactional=True) is ErrorCode.GROUP_ID_NOT_FOUND
    assert commit(driver, "m", 3, is_old=True, is_transactional=True) is ILLEGAL
    assert commit(driver) is ErrorCode.NONE
    # The group is there now, and has no members.
    assert commit(driver, "m", 3) is UNKNOWN


def test_in_a_classic_group_an_unknown_member_comes_before_a_wrong_generation() -> None:
    driver = GroupDriver()
    generation = driver.stable_group("a")
    assert commit(driver, "x", generation + 1) is UNKNOWN
    assert commit(driver, "a", generation + 1) is ILLEGAL
    assert commit(driver) is UNKNOWN
    assert commit(driver, is_transactional=True) is ErrorCode.NONE
    assert commit(driver, "a", -1, is_transactional=True) is ILLEGAL


def test_a_producer_commits_while_its_group_waits_for_an_assignment() -> None:
    driver = GroupDriver()
    driver.join(fresh_member_id="a")
    assert commit(driver, "a", 1) is ErrorCode.REBALANCE_IN_PROGRESS
    assert commit(driver, "a", 1, is_transactional=True) is ErrorCode.NONE


def test_members_of_the_consumer_protocol() -> None:
    driver = ConsumerDriver()
    driver.consumer_beat("m", 0, instance_id="i")
    assert commit(driver, "m", 2) is ErrorCode.NONE
    assert commit(driver, "x", 9, instance_id="i") is UNKNOWN
    assert commit(driver, "m", 3) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit(driver, "m", 3, is_transactional=True) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit(driver, "m", 3, is_old=True, is_transactional=True) is ILLEGAL
    assert commit(driver, "m", -1, is_old=True, is_transactional=True) is ILLEGAL
    assert commit(driver, is_transactional=True) is ErrorCode.NONE
    assert commit(driver, "m", 2, is_old=True) is ErrorCode.UNSUPPORTED_VERSION
    assert commit(driver, "m", 2, is_old=True, is_transactional=True) is ErrorCode.NONE


@pytest.mark.parametrize("is_classic", [False, True])
def test_an_older_epoch_is_good_for_partitions_that_a_member_has_kept(is_classic: bool) -> None:
    """KIP-1251."""
    driver = ConsumerDriver()
    driver.consumer_beat("other", 0, topics=())
    if is_classic:
        protocols = (("range", subscription()),)
        driver.join(fresh_member_id="m", protocols=protocols)
    else:
        driver.consumer_beat("m", 0)
    first = driver.consumers.current_assignments["m"].member_epoch
    driver.consumer_beat("n", 0)
    everything = frozenset((TOPIC, index) for index in range(6))
    kept = frozenset((TOPIC, index) for index in range(3))
    if is_classic:
        for owned in (range(6), range(3)):
            protocols = (("range", subscription(owned=owned)),)
            driver.join("m", protocols=protocols)
    else:
        driver.consumer_beat("m", first, everything)
        driver.consumer_beat("m", first, kept)
    current = driver.consumers.current_assignments["m"]
    assert (current.member_epoch, current.assigned) == (first + 1, kept)
    wrong = ILLEGAL if is_classic else ErrorCode.STALE_MEMBER_EPOCH
    assert commit(driver, "m", first) is ErrorCode.NONE
    assert commit(driver, "m", first, partition=5) is wrong
    assert commit(driver, "m", first - 1) is wrong
    # Another coordinator knows the epochs from the log.
    driver.reload()
    assert commit(driver, "m", first) is ErrorCode.NONE


def test_readers_that_name_themselves() -> None:
    driver = ConsumerDriver()
    driver.consumer_beat("m", 0)
    driver.join(fresh_member_id="c", protocols=(("range", subscription()),))

    def read(member_id: str | None, epoch: int) -> Any:
        request = FetchRequest(GROUP, (("t", (0,)),), member_id, epoch)
        return driver.decide(lambda m, ticket, turn: m.fetch(request, ticket, turn))

    assert isinstance(driver.response(read(None, -1)), list)
    assert isinstance(driver.response(read("m", 2)), list)
    assert driver.error(read("x", 1)) is UNKNOWN
    assert driver.error(read("m", 7)) is ErrorCode.STALE_MEMBER_EPOCH
    assert driver.error(read("c", 7)) is ILLEGAL
