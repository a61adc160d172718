"""Drives a streams group with members that behave like the threads of Kafka Streams."""

from __future__ import annotations

from collections import Counter
from typing import Any, cast

from broker.coordinators.groups.kind import KindSpecificRequest, TopicsView
from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.streams.endpoints import MemberEndpointPartitions
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.requests import StreamsHeartbeat
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    NO_TASKS,
    StreamsInternalTopic,
    Subtopology,
    Task,
    Topology,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from tests.support.coordinators.group_driver import GROUP, GroupDriver

TOPOLOGY = Topology(
    0,
    (
        Subtopology("0", ("t",), repartition_sinks=("keyed",)),
        Subtopology(
            "1", (), (StreamsInternalTopic("keyed"),), changelogs=(StreamsInternalTopic("log"),)
        ),
    ),
)
REBALANCE_TIMEOUT_MS = 20_000


def view_of(version: int = 0, **partitions: int) -> TopicsView:
    topics = {name: (Uuid(name.encode().ljust(16)), count) for name, count in partitions.items()}
    return TopicsView(topics, version)


class StreamsDriver(GroupDriver):
    """Checks after every decision that no two threads conflict."""

    def __init__(self, **settings: Any) -> None:
        self.view = view_of(t=2, keyed=2, log=2)
        self.configs: dict[str, str] = {}
        self.threads: list[Thread] = []
        at_once = {"streams_initial_rebalance_delay_ms": 0, "streams_assignment_interval_ms": 0}
        super().__init__(GroupSettings(initial_rebalance_delay_ms=0, **(at_once | settings)))

    def new_machine(self) -> GroupStateMachine:
        return GroupStateMachine(self.settings, lambda: self.view, lambda group_id: self.configs)

    @property
    def streams(self) -> StreamsGroup:
        return cast(StreamsGroup, self.machine.groups[GROUP])

    def set_topics(self, **partitions: int) -> None:
        self.view = view_of(self.view.version + 1, **partitions)

    def ask(self, request: KindSpecificRequest[Any]) -> Any:
        """Return the result, or the code of the error."""
        request.check()
        result = self.response(self.decide(lambda m, ticket, turn: m.ask(request, ticket, turn)))
        return result.code if isinstance(result, ProtocolError) else result

    def thread(self, member_id: str, **fields: Any) -> Thread:
        """Add a thread that has not joined yet. The first letter of its id names its process."""
        self.threads.append(Thread(self, member_id, fields))
        return self.threads[-1]

    def settle(self) -> None:
        for _ in range(6):
            for thread in self.threads:
                thread.beat()
                thread.follow()

    def carried_out(self) -> None:
        group = self.machine.groups.get(GROUP)
        held = [
            (thread.member_id[0], thread.owned | thread.assigned)
            for thread in self.threads
            if group is not None and thread.member_id in group.members
        ]
        active = Counter(task for _, tasks in held for task, role in tasks if role == ACTIVE_ROLE)
        assert max(active.values(), default=0) <= 1, f"a task is active twice: {held}"
        copies = Counter((process, t) for process, tasks in held for t in {t for t, _ in tasks})
        assert max(copies.values(), default=0) <= 1, f"a process has a task twice: {held}"


class Thread:
    """A member. It reports its tasks after it has followed an assignment, and after a failure."""

    def __init__(self, driver: StreamsDriver, member_id: str, fields: dict[str, Any]) -> None:
        self._driver = driver
        self._fields = fields
        self._must_report = False
        self.member_id = member_id
        self.member_epoch = self.endpoint_epoch = 0
        self.owned = self.assigned = NO_TASKS
        self.endpoints: tuple[MemberEndpointPartitions, ...] = ()

    def tasks(self, role: bool = ACTIVE_ROLE) -> set[Task]:
        return {task for task, its_role in self.assigned if its_role == role}

    def beat(self, *, is_lost: bool = False, **fields: Any) -> Any:
        """Send a heartbeat. With `is_lost`, the thread does not receive the response."""
        if self._must_report:
            self.follow()  # the protocol takes a report as proof of what the thread will not start
        sent = {
            "member_epoch": self.member_epoch,
            "instance_id": self._fields.get("instance_id"),
            "endpoint_epoch": self.endpoint_epoch,
            "owned": self.owned if self._must_report or not self.member_epoch else None,
        }
        if (sent | fields)["member_epoch"] == 0:
            sent |= {"topology": TOPOLOGY, "rebalance_timeout_ms": REBALANCE_TIMEOUT_MS}
            sent |= {"process_id": self.member_id[0], **self._fields}
        result = self._driver.ask(StreamsHeartbeat(GROUP, self.member_id, **(sent | fields)))
        self._must_report = is_lost
        if is_lost:
            return result
        if isinstance(result, ErrorCode):
            self.member_epoch, self.owned, self.assigned = 0, NO_TASKS, NO_TASKS
            return result
        self.member_epoch, self.endpoint_epoch = result.member_epoch, result.endpoint_epoch
        if result.assignment is not None:
            assert len({task for task, _ in result.assignment}) == len(result.assignment)
            self.assigned = result.assignment
        if result.endpoints is not None:
            self.endpoints = result.endpoints
        self._driver.carried_out()
        return result

    def follow(self) -> None:
        self._must_report |= self.owned != self.assigned
        self.owned = self.assigned

    def leave(self, member_epoch: int = -1, **fields: Any) -> Any:
        self._driver.threads.remove(self)
        return self.beat(member_epoch=member_epoch, **fields)
