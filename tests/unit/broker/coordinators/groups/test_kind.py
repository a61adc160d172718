"""A new kind of groups: what it implements, and that nothing else has to know it."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass
from enum import Enum
from types import SimpleNamespace
from typing import Any

import pytest

from broker.coordinators.groups import machine as module
from broker.coordinators.groups import records
from broker.coordinators.groups.group import Group
from broker.coordinators.groups.kind import GroupTypeHandler, KindSpecificRequest
from broker.coordinators.groups.requests import LeavingMember
from broker.coordinators.groups.stored import GroupStateRecord
from ottla.core.errors import ErrorCode
from tests.support.coordinators.group_driver import GROUP, GroupDriver, offset

SESSION_MS = 5_000


class QueueState(Enum):
    EMPTY = "Empty"
    BUSY = "Busy"


@dataclass(frozen=True, slots=True)
class QueueRecord(GroupStateRecord):
    kind = "queue"
    group_id: str
    members: tuple[str, ...] | None

    @property
    def is_tombstone(self) -> bool:
        return self.members is None


class Queue(Group):
    kind = "queue"
    protocol_type = "queue"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.members: dict[str, int] = {}
        self.is_stored = False

    @property
    def state(self) -> QueueState:
        return QueueState.BUSY if self.members else QueueState.EMPTY

    def replay(self, record: QueueRecord, *, is_live: bool) -> None:
        self.is_stored = record.members is not None
        self.members = dict.fromkeys(record.members or (), SESSION_MS)

    @property
    def is_gone(self) -> bool:
        return not self.is_stored

    def tombstones(self) -> list[QueueRecord]:
        return [QueueRecord(self.group_id, None)]

    def shorten_sessions(self, by_ms: int, spared: Container[str]) -> None:
        raise NotImplementedError

    def next_deadline(self) -> int | None:
        return min(self.members.values(), default=None)

    def check_offset_commit(self, request: Any, now_ms: int, *, is_transactional: bool) -> None: ...

    def topics_in_use(self) -> frozenset[str]:
        return frozenset({"used"} if self.members else ())


@dataclass(frozen=True, slots=True)
class Enter(KindSpecificRequest[int]):
    group_id: str
    member_id: str


class QueueKind(GroupTypeHandler[Queue]):
    name = "queue"
    states = ("Empty", "Busy")
    record_format: Any = SimpleNamespace(
        KEY_VERSIONS=frozenset({99}),
        encode=lambda record: (
            b"\0\x63" + record.group_id.encode(),
            None if record.members is None else " ".join(record.members).encode(),
        ),
        decode=lambda key, value: QueueRecord(
            key[2:].decode(), None if value is None else tuple(value.decode().split())
        ),
    )

    def new_group(self, group_id: str) -> Queue:
        return Queue(group_id)

    def restore(self, group: Queue, now_ms: int) -> None:
        group.members = dict.fromkeys(group.members, now_ms + SESSION_MS)

    def expire(self, group: Queue, turn: Any) -> None:
        turn.append(QueueRecord(group.group_id, ()))

    @property
    def requests(self) -> Mapping[type[KindSpecificRequest[Any]], Any]:
        return {Enter: self.enter}

    def enter(self, request: Enter, ticket: int, turn: Any) -> None:
        group = self._context.groups.get(request.group_id)
        members = (*(group.members if group else ()), request.member_id)
        turn.append(QueueRecord(request.group_id, members))
        turn.respond(ticket, len(members))


@pytest.fixture
def driver(monkeypatch: pytest.MonkeyPatch) -> GroupDriver:
    """The one registration is the tuple of all kinds; the formats are made from it."""
    monkeypatch.setattr(module, "all_kinds", lambda: (QueueKind,))
    monkeypatch.setitem(records._RECORD_FORMAT_BY_KIND, "queue", QueueKind.record_format)
    monkeypatch.setitem(records._RECORD_FORMAT_BY_KEY_VERSION, 99, QueueKind.record_format)
    driver = GroupDriver()
    assert driver.response(driver.decide(lambda m, t, turn: m.ask(Enter(GROUP, "a"), t, turn))) == 1
    return driver


def response(driver: GroupDriver, name: str, *arguments: Any) -> Any:
    return driver.response(driver.decide(lambda m, t, turn: getattr(m, name)(*arguments, t, turn)))


def test_tools_see_it(driver: GroupDriver) -> None:
    (listed,) = response(driver, "list_groups")
    assert (listed.group_id, listed.kind, listed.state) == (GROUP, "queue", "Busy")
    assert response(driver, "describe", GROUP).code is ErrorCode.GROUP_ID_NOT_FOUND
    assert response(driver, "delete", GROUP).code is ErrorCode.NON_EMPTY_GROUP


def test_it_has_offsets(driver: GroupDriver) -> None:
    driver.commit(offset(5, topic="used"), offset(6, topic="t"))
    assert driver.committed() == 6
    codes = response(driver, "delete_offsets", GROUP, [("used", 0), ("t", 0)])
    assert codes == [ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, ErrorCode.NONE]


def test_it_refuses_members_of_the_classic_protocol(driver: GroupDriver) -> None:
    assert driver.error(driver.join()) is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    for refused in (
        driver.sync("m", 1),
        driver.heartbeat("m", 1),
        driver.leave(LeavingMember("m")),
    ):
        assert driver.error(refused) is ErrorCode.UNKNOWN_MEMBER_ID


def test_it_survives_a_reload_and_ends(driver: GroupDriver) -> None:
    machine = driver.reload()
    assert machine.groups[GROUP].members.keys() == {"a"}
    driver.advance(SESSION_MS)
    assert not machine.groups[GROUP].members
    assert response(driver, "delete", GROUP) is None
    assert not machine.groups
