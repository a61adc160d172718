"""A streams group among the others: offsets, changes of the kind, deletion."""

from __future__ import annotations

import pytest

from broker.coordinators.groups.requests import CommitRequest, FetchRequest, LeavingMember
from broker.coordinators.groups.streams import records
from broker.coordinators.groups.streams.requests import StoreTopologyDescription
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from tests.support.coordinators.group_driver import GROUP, offset
from tests.support.coordinators.streams_driver import StreamsDriver


@pytest.mark.parametrize("is_transactional", [False, True])
def test_an_older_epoch_commits_only_tasks_that_the_member_has_had_since(
    is_transactional: bool,
) -> None:
    def commit(member_id: str, member_epoch: int, topic: str, index: int) -> ErrorCode:
        request = CommitRequest(GROUP, member_id, None, member_epoch, (offset(1, topic, index),))
        try:
            driver.streams.check_offset_commit(request, 0, is_transactional=is_transactional)
        except ProtocolError as error:
            return error.code
        return ErrorCode.NONE

    driver = StreamsDriver(streams_num_standby_replicas=1)
    a = driver.thread("a")
    first = a.beat().member_epoch
    b = driver.thread("b")
    driver.settle()
    assert commit("a", first, "keyed", 1) is ErrorCode.STALE_MEMBER_EPOCH  # a standby copy
    b.leave()
    driver.settle()
    driver.reload()
    assert commit("a", first, "keyed", 0) is ErrorCode.NONE
    assert commit("a", first, "keyed", 1) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit("a", first, "other", 0) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit("a", a.member_epoch, "keyed", 1) is ErrorCode.NONE
    assert commit("a", a.member_epoch + 1, "keyed", 0) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit("b", a.member_epoch, "keyed", 1) is ErrorCode.UNKNOWN_MEMBER_ID
    assert (commit("", -1, "t", 0) is ErrorCode.NONE) == is_transactional


def test_a_member_reads_offsets_only_in_its_epoch() -> None:
    driver = StreamsDriver()
    request = FetchRequest(GROUP, None, "a", driver.thread("a").beat().member_epoch - 1)
    ticket = driver.decide(lambda m, ticket, turn: m.fetch(request, ticket, turn))
    assert driver.error(ticket) is ErrorCode.STALE_MEMBER_EPOCH


def test_an_empty_group_changes_its_kind_in_both_directions_and_keeps_its_offsets() -> None:
    driver = StreamsDriver()
    driver.commit(offset(7))
    driver.stable_group("old")
    a = driver.thread("a")
    assert a.beat() is ErrorCode.GROUP_ID_NOT_FOUND
    driver.leave(LeavingMember("old"))
    assert len(a.beat().assignment) == 4
    assert driver.reload().groups[GROUP].kind == "streams"
    assert stored_types(driver) == {1, 17, 19, 20, 21, 22, 23}
    assert driver.error(driver.join()) is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    a.leave()
    driver.stable_group("new")
    assert driver.reload().groups[GROUP].kind == "classic"
    assert (stored_types(driver), driver.committed()) == ({1, 2}, 7)


def test_retention_keeps_the_offsets_of_inputs_and_then_removes_every_record() -> None:
    driver = StreamsDriver(offsets_retention_minutes=1, offsets_retention_check_interval_ms=10_000)
    driver.commit(offset(7, "keyed"), offset(8, "other"))
    a = driver.thread("a")
    for _ in range(3):
        a.beat()
        driver.advance(30_000)
    assert (driver.committed("keyed"), driver.committed("other")) == (7, None)
    driver.ask(StoreTopologyDescription(GROUP, "a", 0, b"text"))
    driver.reload()
    assert driver.streams.description == b"text"
    driver.advance(120_000)
    assert (stored_types(driver), driver.machine.groups) == (set(), {})


def test_a_record_of_a_later_version_is_not_misread() -> None:
    driver = StreamsDriver()
    driver.thread("a").beat()
    for key, value in driver.log:
        with pytest.raises(DecodeError):
            records.RECORD_FORMAT.decode(key, b"\0\1" + (value or b"")[2:])


def stored_types(driver: StreamsDriver) -> set[int]:
    return {int.from_bytes(key[:2]) for key, value in dict(driver.log).items() if value is not None}
