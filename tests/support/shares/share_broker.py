"""The handlers of share consumers over real logs in memory, with time that only a test moves."""

from __future__ import annotations

import asyncio
import inspect
from typing import Any

from broker.api.handlers import share_acknowledge, share_fetch
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataDelta
from broker.shares.delivery.settings import ShareSettings
from broker.shares.lazy import LazyShareLeader
from broker.shares.state.interfaces import SharePartitionKey, ShareState
from broker.shares.state.operations import Operation, OperationKind, complete_future
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import GROUP
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.protocol.messages import share_acknowledge_request as acknowledging
from ottla.protocol.messages import share_fetch_request as fetching
from tests.support.broker.error_codes import error_codes
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import Host, batch_of
from tests.support.in_loop import turns
from tests.support.shares.share_states import MemoryShareStates

Range = tuple[int, int, int]
"""First offset, last offset, and an acknowledge type or a delivery count."""


class HeldStates(MemoryShareStates):
    """While `holds` is set, each write waits for `end_write`."""

    def __init__(self) -> None:
        super().__init__()
        self.holds = False
        self.held: list[tuple[Operation, asyncio.Future[Any]]] = []

    def submit(self, operation: Operation) -> asyncio.Future[Any]:
        if not self.holds or operation.kind is not OperationKind.WRITE:
            return super().submit(operation)
        self.held.append((operation, asyncio.get_running_loop().create_future()))
        return self.held[-1][1]

    async def end_write(self, *, is_stored: bool = True, is_confirmed: bool = True) -> None:
        operation, future = self.held.pop(0)
        outcome = self.execute(operation)[0] if is_stored else None
        complete_future(
            future, outcome if is_confirmed else ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        )
        await turns()


class Letters:
    """`DeadLetters` whose writes end once `commit` is set."""

    def __init__(self) -> None:
        self.enabled = False
        self.commit = asyncio.Event()
        self.begun: list[tuple[Any, ...]] = []

    def is_enabled(self, group_id: str) -> bool:
        return self.enabled

    async def write(self, key: SharePartitionKey, *letter: Any) -> None:
        self.begun.append(letter)
        await self.commit.wait()


class ShareBroker:
    """Leads the topic "topic", from which the group "g" consumes. Create it in a running loop."""

    def __init__(self, partitions: int = 1, start_offset: int | None = 0, **settings: int) -> None:
        self.fake_broker: Any = FakeBroker()
        fake_broker = self.fake_broker
        loop: Any = asyncio.get_running_loop()
        loop.time = lambda: fake_broker.clock.now_ms() / 1000
        self.host = Host()
        self.topic_id = fake_broker.add_topic("topic", partitions)[0].topic_id
        self.keys = [SharePartitionKey("g", self.topic_id, index) for index in range(partitions)]
        self.replicas = [self.host.partition(index, replicas=(1,)) for index in range(partitions)]
        self.states = HeldStates()
        self.letters: Any = Letters()
        for key, replica in zip(self.keys, self.replicas, strict=True):
            fake_broker.partitions[self.topic_id, key.index] = replica
            self.states.initialize(key, 0, start_offset)
        self._listeners: list[Any] = []
        fake_broker.metadata.subscribe = self._listeners.append
        fake_broker.state.features[METADATA_VERSION_FEATURE] = Level.LATEST
        fake_broker.services.shares = LazyShareLeader(
            fake_broker,
            fake_broker.metadata,
            self.states,
            self.letters,
            ShareSettings(**settings),
            fake_broker.clock,
        )
        self.leader = fake_broker.services.shares.open()

    def produce(self, *batch_sizes: int, index: int = 0) -> None:
        for size in batch_sizes:
            self.replicas[index].append(batch_of(*[b"v"] * size), acks=1)

    def configure(self, name: str, value: object) -> None:
        self.fake_broker.state.configs.setdefault((GROUP, "g"), {})[name] = str(value)
        self.publish(MetadataDelta(configs={(GROUP, "g")}))

    def publish(self, delta: MetadataDelta) -> None:
        for listener in self._listeners:
            listener(delta)

    async def advance(self, milliseconds: int, times: int = 1) -> None:
        for _ in range(times):
            self.fake_broker.clock.advance(milliseconds)
            await turns()

    @property
    def stored(self) -> ShareState:
        return self.states.machine.states[self.keys[0]]


class Worker:
    """A member with its own connection. Its requests return futures of their responses."""

    def __init__(self, broker: ShareBroker, member_id: str = "a") -> None:
        self.session = Session(f"connection-{id(self)}", "CLIENTS", "127.0.0.1")
        self.session_epoch = 0
        self._broker = broker
        self._member_id = member_id

    async def fetch(self, *ranges: Range, **fields: Any) -> asyncio.Future[Any]:
        """Fetch all partitions, and acknowledge `ranges` of partition 0."""
        keys = self._broker.keys[: 1 if "topics" in fields else None]
        partitions = [fetching.FetchPartition(key.index) for key in keys]
        partitions[0].acknowledgement_batches = _batches(fetching, ranges)
        topics = [fetching.FetchTopic(self._broker.topic_id, partitions)]
        fields = {"topics": topics, "max_records": 500, "max_wait_ms": 500, **fields}
        return await self._send(share_fetch.HANDLER, fetching.ShareFetchRequest, fields)

    async def take(self, *ranges: Range, **fields: Any) -> list[Range]:
        """What a fetch acquires without waiting for records."""
        response = await self.fetch(*ranges, **{"max_wait_ms": 0, **fields})
        if not response.done():
            await self._broker.advance(2)
        return acquired(response)

    async def acknowledge(self, *ranges: Range, **fields: Any) -> asyncio.Future[Any]:
        partition = acknowledging.AcknowledgePartition(0, _batches(acknowledging, ranges))
        fields["topics"] = [acknowledging.AcknowledgeTopic(self._broker.topic_id, [partition])]
        return await self._send(
            share_acknowledge.HANDLER, acknowledging.ShareAcknowledgeRequest, fields
        )

    async def _send(self, spec: HandlerSpec, kind: Any, fields: dict[str, Any]) -> Any:
        header = {
            "group_id": "g",
            "member_id": self._member_id,
            "share_session_epoch": self.session_epoch,
        }
        self.session_epoch += "share_session_epoch" not in fields
        context = RequestContext(spec.api_key, 2, 1, "client", self.session)
        answer = spec.handle(self._broker.fake_broker.services, context, kind(**header | fields))
        response = asyncio.ensure_future(
            answer if inspect.isawaitable(answer) else asyncio.sleep(0, answer)
        )
        await turns()
        return response


def _batches(messages: Any, ranges: tuple[Range, ...]) -> list[Any]:
    return [messages.AcknowledgementBatch(first, last, [kind]) for first, last, kind in ranges]


def partitions_of(response: asyncio.Future[Any]) -> list[Any]:
    return [one for topic in response.result().responses for one in topic.partitions]


def acquired(response: asyncio.Future[Any]) -> list[Range]:
    assert not errors(response)
    return [
        (one.first_offset, one.last_offset, one.delivery_count)
        for partition in partitions_of(response)
        for one in partition.acquired_records
    ]


def errors(response: asyncio.Future[Any]) -> set[str]:
    return {ErrorCode(code).name for code in error_codes(response.result()) if code}
