"""A node under the control of a test, with its group members and its clock.

`ControlledNode` is the object that every test command receives (channel.py). A test can make the
cluster's time *jump* forward, so that timeouts expire without waiting (time_jumps.py). The other
classes here observe client requests, so that the commands know which clients are still connected
and which topics they use.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final

from broker.api.handlers.spec import (
    Handler,
    HandlerSpec,
    LazyHandler,
    Reply,
    RequestContext,
    Response,
)
from broker.node.roles.parts import SharedNodeComponents
from broker.node.testing.holding import DELAYED_APIS, RequestPauseSwitch
from ottla.core.clock import MovedClock, SystemClock
from ottla.protocol.api import ApiKey
from ottla.tools.local.control import EXEMPT_CLIENT_ID
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from broker.node.roles.parts import RunningBroker

TRACKED_MEMBERS_MAX: Final = 100_000
"""The most members that are tracked. Beyond this, the member that has been silent longest is
treated as disconnected.
"""
_GROUP_MEMBER_APIS: Final = frozenset(
    {
        ApiKey.JOIN_GROUP,
        ApiKey.SYNC_GROUP,
        ApiKey.HEARTBEAT,
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        ApiKey.SHARE_GROUP_HEARTBEAT,
        ApiKey.STREAMS_GROUP_HEARTBEAT,
    }
)
_TOPIC_LOOKUP_APIS: Final = frozenset({ApiKey.METADATA, ApiKey.LIST_OFFSETS})
TOPICS_PER_CONNECTION_MAX: Final = 10_000
"""The most topic names that are stored for one connection."""


class MemberConnections:
    """Tracks the connection on which each group member sent its latest request.

    A time jump must not expire a member that is still connected, because the member would have sent
    heartbeats if the time had really passed.
    """

    def __init__(self) -> None:
        self._connection_ids: OrderedDict[tuple[str, str], str] = OrderedDict()

    def __len__(self) -> int:
        return len(self._connection_ids)

    def note(self, group_id: str, member_id: str, session: Session) -> None:
        """Record that the member has sent a request on this connection."""
        self._connection_ids[group_id, member_id] = session.connection_id
        self._connection_ids.move_to_end((group_id, member_id))
        if len(self._connection_ids) > TRACKED_MEMBERS_MAX:
            self._connection_ids.popitem(last=False)

    def connected(self, sessions: Iterable[Session]) -> dict[str, set[str]]:
        """Return the ids of the members that use one of `sessions`, by group id."""
        members_by_group: dict[str, set[str]] = {}
        for group_id, member_id, _ in self.members_using_sessions(sessions):
            members_by_group.setdefault(group_id, set()).add(member_id)
        return members_by_group

    def members_using_sessions(
        self, sessions: Iterable[Session]
    ) -> Iterator[tuple[str, str, Session]]:
        """Yield (group id, member id, session) for each member that uses one of `sessions`."""
        by_id = {session.connection_id: session for session in sessions}
        for (group_id, member_id), connection_id in self._connection_ids.items():
            if connection_id in by_id:
                yield group_id, member_id, by_id[connection_id]


class LookedUpTopics:
    """The topics that each open connection has looked up with Metadata or ListOffsets.

    A consumer may have a position in such a topic without fetching from it.
    """

    def __init__(self) -> None:
        self._topics: dict[str, set[str]] = {}

    def note(self, session: Session, names: Iterable[str]) -> None:
        """Record that the connection has looked up these topics, until it closes."""
        key = session.connection_id
        if key not in self._topics:
            self._topics[key] = set()
            closed = asyncio.get_running_loop().create_future()
            closed.add_done_callback(lambda _: self._topics.pop(key))
            session.cancel_on_close(closed)
        self._topics[key].update(
            islice(names, max(TOPICS_PER_CONNECTION_MAX - len(self._topics[key]), 0))
        )

    def of(self, session: Session) -> set[str]:
        return self._topics.get(session.connection_id, set())


class _ObservedHandler(LazyHandler):
    """Wraps a handler to record members and topic lookups, and to delay requests during a reset."""

    __slots__ = ("_handler", "_node")

    def __init__(self, handler: Handler, node: ControlledNode) -> None:
        super().__init__(handler.api_key)
        self.min_version, self.max_version = handler.min_version, handler.max_version
        self._handler = handler
        self._node = node

    def load(self) -> HandlerSpec:
        spec, node, key = self._handler.load(), self._node, self.api_key

        def handle(
            services: BrokerServices, context: RequestContext, request: Any
        ) -> Reply[Response]:
            if key in _GROUP_MEMBER_APIS:
                node.members.note(request.group_id, request.member_id, context.session)
            elif key in _TOPIC_LOOKUP_APIS:
                node.looked_up_topics.note(
                    context.session, (topic.name for topic in request.topics or ())
                )
            if node.hold.is_on and key in DELAYED_APIS and context.client_id != EXEMPT_CLIENT_ID:
                return node.hold.serve_after_release(
                    partial(spec.handle, services, context, request)
                )
            return spec.handle(services, context, request)

        return replace(spec, handle=handle)


class ShareLockClock(SystemClock):
    """The clock of share groups in a test, which lets a time jump expire the locks on records.

    Its monotonic time includes all jumps, and never goes back.

    Wall time stays real, because share partitions compare it with the timestamps of records.
    """

    __slots__ = ("skipped_ms",)

    def __init__(self) -> None:
        self.skipped_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.skipped_ms


class ControlledNode:
    """The parts of a node that the commands of a test can reach.

    All nodes of the cluster share `folder` with the test."""

    def __init__(self, parts: SharedNodeComponents, folder: Path) -> None:
        self.parts = parts
        self.folder = folder
        self.running: RunningBroker | None = None
        """The broker's parts, or None until it has registered. Set before clients are served."""
        self._waiting: list[Callable[[RunningBroker], None]] = []
        self._states: dict[object, Any] = {}
        parts.on_broker_running = self._on_broker_running
        self.clock = MovedClock(parts.clock)
        self.lock_clock = ShareLockClock()
        self.members = MemberConnections()
        self.looked_up_topics = LookedUpTopics()
        self.hold = RequestPauseSwitch()
        parts.clock = self.clock
        parts.wrap_handlers = self._wrap_handlers

    def state[T](self, kind: Callable[[ControlledNode], T]) -> T:
        """Return the node's only instance of `kind`, in which a command keeps its state.

        The first call creates the instance.
        """
        if kind not in self._states:
            self._states[kind] = kind(self)
        instance: T = self._states[kind]
        return instance

    def call_when_broker_runs(self, use: Callable[[RunningBroker], None]) -> None:
        """Call `use` as soon as `running` is set."""
        if self.running is None:
            self._waiting.append(use)
        else:
            use(self.running)

    def _wrap_handlers(self, handlers: Sequence[Handler]) -> Sequence[Handler]:
        watched = _GROUP_MEMBER_APIS | _TOPIC_LOOKUP_APIS | DELAYED_APIS
        return [
            _ObservedHandler(handler, self) if handler.api_key in watched else handler
            for handler in handlers
        ]

    def _on_broker_running(self, running: RunningBroker) -> None:
        self.running = running
        running.broker.shares.clock = self.lock_clock
        while self._waiting:
            self._waiting.pop(0)(running)
