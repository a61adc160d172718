"""A controller's service on a quorum in memory, called without a network."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Callable, Coroutine

from controller.decisions.upgrades import THIS_RELEASE, NodeRelease
from controller.generated import control_pb2 as pb
from controller.generated import metadata_pb2
from controller.service import ControllerService
from controller.settings import ControllerSettings
from controller.state_machine import EventBridge, MetadataStateMachine
from ottla.core.clock import ManualClock
from tests.support.controller.memory_metadata_log import MemoryQuorum, MemoryVoter
from tests.support.controller.plaintext_caller import PlaintextCaller
from tests.support.controller.releases import PREVIOUS_RELEASE
from tests.support.waiting import SECONDS_MAX

CLUSTER = "a" * 22


class Context(PlaintextCaller):
    """A stream of the broker: what it sends is put in `up`, what it gets is in `down`."""

    def __init__(self) -> None:
        self.up: asyncio.Queue[pb.SessionRequest | None] = asyncio.Queue()
        self.down: asyncio.Queue[pb.SessionResponse] = asyncio.Queue()

    async def read(self) -> pb.SessionRequest | None:
        return await self.up.get()

    async def write(self, message: pb.SessionResponse) -> None:
        self.down.put_nowait(message)

    def ping(self, on_pong) -> None:
        on_pong()


class Harness:
    def __init__(self, token_check_ms: int = 60_000) -> None:
        self.quorum = MemoryQuorum()
        self.clock = ManualClock()
        self.dialed = 0
        self.software = THIS_RELEASE
        crossing = EventBridge(asyncio.get_running_loop())
        log = MemoryVoter(self.quorum, 1, MetadataStateMachine(crossing))
        settings = ControllerSettings(
            1,
            CLUSTER,
            num_partitions=3,
            broker_apply_wait_ms=60_000,
            lease_ms=60_000,
            token_check_ms=token_check_ms,
        )
        self.service = ControllerService(
            log, crossing, settings, self.clock, rng=random.Random(1), dial=self.dial
        )
        self.sessions: list[asyncio.Task[None]] = []

    async def dial(self, host: str, port: int) -> bool:
        self.dialed += 1
        return False

    async def execute(self, *, wait: bool = False, **kind: object) -> pb.ExecuteResponse:
        return await self.service.Execute(
            pb.ExecuteRequest(
                cluster_id=CLUSTER,
                command=metadata_pb2.Command(**kind),  # type: ignore[arg-type]
                timeout_ms=60_000,
                wait_for_brokers=wait,
                software=self.software.message(),
            ),
            PlaintextCaller(),
        )

    async def register(self, broker_id: int) -> int:
        answer = await self.execute(
            register_broker=metadata_pb2.RegisterBroker(
                broker_id=broker_id,
                incarnation_id=bytes([broker_id] * 16),
                cluster_id=CLUSTER,
                directories=[metadata_pb2.DirectoryReport(directory_id=bytes([broker_id] * 16))],
            )
        )
        assert answer.error_code == 0
        return answer.result.broker_epoch

    def open(self) -> Context:
        context = Context()
        self.sessions.append(
            asyncio.ensure_future(self.service.Session(None, context))  # type: ignore[arg-type]
        )
        return context

    def hello(self, broker_id: int, epoch: int, **fields: object) -> pb.SessionRequest:
        return pb.SessionRequest(
            cluster_id=CLUSTER,
            broker_id=broker_id,
            broker_epoch=epoch,
            software=self.software.message(),
            **fields,  # type: ignore[arg-type]
        )

    async def live_broker(self, broker_id: int) -> Context:
        """Unfenced, with everything applied up to there."""
        epoch = await self.register(broker_id)
        context = self.open()
        context.up.put_nowait(self.hello(broker_id, epoch))
        snapshot = await context.down.get()
        image = self.service.image
        context.up.put_nowait(
            self.hello(broker_id, epoch, ready=True, applied_offset=snapshot.offset)
        )
        while image.state.brokers[broker_id].fenced:
            await image.changed.wait()
        return context


@contextlib.asynccontextmanager
async def running_service(
    prepare: Callable[[Harness], None] = lambda harness: None, token_check_ms: int = 60_000
) -> AsyncIterator[Harness]:
    harness = Harness(token_check_ms)
    prepare(harness)
    running = asyncio.ensure_future(harness.service.run())
    try:
        async with asyncio.timeout(SECONDS_MAX):
            await asyncio.sleep(0)
            harness.quorum.elect(1)
            while harness.service.active.controller_epoch is None:
                await harness.service.active.changed.wait()
            yield harness
    finally:
        for task in (running, *harness.sessions):
            task.cancel()
        await asyncio.gather(running, *harness.sessions, return_exceptions=True)


def run(test: Coroutine[object, object, None]) -> None:
    asyncio.run(test)


def new_topic(name: str) -> metadata_pb2.CreateTopics:
    return metadata_pb2.CreateTopics(
        topics=[metadata_pb2.NewTopic(name=name, partition_count=-1, replication_factor=-1)]
    )


def of_previous_release(harness: Harness, release: NodeRelease = PREVIOUS_RELEASE) -> None:
    """The cluster was created by `release`. Its brokers and voter 2 run that release."""
    harness.software = release
    levels = {1: THIS_RELEASE.level_max, 2: release.level_max}
    harness.service._voter_levels = lambda: dict(levels)  # type: ignore[method-assign]
    harness.service.active._voter_levels = harness.service._voter_levels
