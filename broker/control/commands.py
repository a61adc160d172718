"""Sends commands to the active controller, with retries and time limits.

A *command* is a request to change the cluster metadata. The controller quorum stores it in the Raft
log and then *decides* it: it validates the command and applies or refuses it.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

import grpc.aio

from broker.control.errors import ClientLeft
from broker.control.locator import KnownController
from broker.control.settings import ControlSettings
from controller.decisions.commands import check_bounds
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import control_pb2 as pb
from controller.generated import metadata_pb2
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced

_RETRIABLE_CODES = frozenset({ErrorCode.NOT_CONTROLLER, ErrorCode.THROTTLING_QUOTA_EXCEEDED})
_TIMEOUT_MESSAGE: Final = (
    "no active controller responded in time; the command may still take effect"
)
COMMAND_ITEMS_MAX: Final = 1_000
"""The most items in one command.

Larger requests are split, because the quorum does nothing else while it decides a command.
"""
_ATTEMPT_TIMEOUT_MARGIN_MS = 500
"""How much longer the broker waits for one attempt than the timeout that it gives the controller.

The controller's timeout error then arrives first, and that error has more detail.
"""
CLIENT_TIMEOUT_MS_MAX: Final = 120_000
"""The upper limit for the timeout in a client's request."""
DEFAULT_DECISION_TIMEOUT_MS: Final = 10_000
"""How long a command with a timeout of 0 waits. This outlasts a failover of the controller."""
_GRACE_MS: Final = 1_000
"""The extra time that `await_controller` waits, so that the controller can report an error per
partition.
"""


_has_client_left: ContextVar[Callable[[], bool]] = ContextVar("has_client_left", default=bool)
"""A function that returns whether the client of the current request has disconnected."""


@dataclass(frozen=True, slots=True)
class CommandOutcome:
    """The controller's response. If `repeated`, an earlier attempt may have applied the command."""

    response: pb.ExecuteResponse
    repeated: bool

    @property
    def offset(self) -> int:
        """The metadata offset that a broker must reach to see the command's effect."""
        return self.response.offset

    @property
    def result(self) -> metadata_pb2.Result:
        return self.response.result


class CommandSender:
    """Sends commands to the active controller, and retries until it responds.

    If the response is lost, the command is sent again. Every kind of command is safe to repeat:
    commands compare epochs before they change anything, and carry ids that the caller chose or
    absolute numbers. `CommandOutcome.repeated` says that an earlier attempt may have succeeded. The
    caller then treats the errors "already exists" and "does not exist" as success.

    `ControllerClient` calls `set_controller` when it finds or loses the active controller.
    """

    def __init__(
        self, cluster_id: str, settings: ControlSettings, clock: Clock, rng: random.Random
    ) -> None:
        self._cluster_id = cluster_id
        self._settings = settings
        self._clock = clock
        self._rng = rng
        self._controller: KnownController | None = None
        self._has_controller = asyncio.Event()

    def set_controller(self, controller: KnownController | None) -> None:
        """Set the active controller, or None.

        Commands in flight to the former one are then retried.
        """
        if self._controller is not None and self._controller is not controller:
            self._controller.lost.set()
        self._controller = controller
        if controller is None:
            self._has_controller.clear()
        else:
            self._has_controller.set()

    async def execute(
        self,
        command: metadata_pb2.Command,
        timeout_ms: int,
        *,
        wait_for_brokers: bool,
        topic_ids: Sequence[Uuid] = (),
        seen: pb.MetadataPosition | None = None,
        done_if: ErrorCode | None = None,
    ) -> CommandOutcome:
        """Send a command and return the controller's response.

        Only a registration passes `topic_ids` (topics on this broker's disks) and `seen` (the
        position of the metadata that the previous process stored). `done_if` is the error code that
        a repetition gets if an earlier attempt succeeded. After a lost response, that code is not
        raised.

        With a timeout of 0 (KIP-4), the call does not wait until the brokers have applied the
        change, but still waits for the controller's decision. If the command ran in the background
        instead, it could fail without anybody noticing, or take effect after the client's next
        request.

        Raises ProtocolError if the controller refuses the whole command, if the command exceeds a
        bound (controller/decisions/bounds.py), or if no controller responds in time
        (REQUEST_TIMED_OUT).
        """
        check_bounds(command)
        deadline_ms = self._clock.now_ms() + decision_timeout_ms(timeout_ms)
        is_registration = command.HasField("register_broker")
        software = THIS_RELEASE.message() if is_registration else None
        repeated = False
        while True:
            controller = await self.wait_controller(deadline_ms)
            if _has_client_left.get()():
                raise ClientLeft(ErrorCode.REQUEST_TIMED_OUT, "the command's client has left")
            left_ms = max(deadline_ms - self._clock.now_ms(), 1)
            command.controller_epoch = controller.controller_epoch
            request = pb.ExecuteRequest(
                cluster_id=self._cluster_id,
                command=command,
                timeout_ms=left_ms,
                wait_for_brokers=wait_for_brokers and timeout_ms > 0,
                software=software,
                topic_ids=topic_ids,
                seen=seen,
            )
            response = await _send_once(controller, request, left_ms + _ATTEMPT_TIMEOUT_MARGIN_MS)
            if response is None or response.outcome_unknown:
                repeated = True
            elif response.error_code not in _RETRIABLE_CODES:
                if response.error_code and not (repeated and response.error_code == done_if):
                    raise ProtocolError(ErrorCode(response.error_code), response.message)
                return CommandOutcome(response, repeated)
            await asyncio.sleep(self.pause_s())

    async def wait_controller(self, deadline_ms: int) -> KnownController:
        """Return the active controller, or raise REQUEST_TIMED_OUT at the deadline."""
        if self._controller is None or self._clock.now_ms() >= deadline_ms:
            try:
                async with asyncio.timeout((deadline_ms - self._clock.now_ms()) / 1000):
                    await self._has_controller.wait()
            except TimeoutError:
                raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, _TIMEOUT_MESSAGE) from None
        if self._controller is None or self._clock.now_ms() >= deadline_ms:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, _TIMEOUT_MESSAGE)
        return self._controller

    def pause_s(self) -> float:
        """Return a random pause between two attempts, in seconds."""
        settings = self._settings
        return self._rng.uniform(settings.retry_ms_min, settings.retry_ms_max) / 1000


async def run_with_disconnect_check[Result](
    has_left: Callable[[], bool], request: Awaitable[Result]
) -> Result:
    """Serve a request, and send none of its commands once its client has left (SAFETY.md, rule 57).

    A client that has disconnected has probably repeated the request at another broker, and may have
    undone the change since. A late command would apply the change again. Tasks that outlive the
    request are not affected. If calls of this function are nested, commands stop as soon as any of
    their clients has left.
    """
    is_waiting, has_outer_left = True, _has_client_left.get()
    token = _has_client_left.set(lambda: is_waiting and (has_left() or has_outer_left()))
    try:
        return await request
    finally:
        is_waiting = False
        _has_client_left.reset(token)


def split_for_commands[Item](items: Sequence[Item]) -> Iterator[Sequence[Item]]:
    """Split the items of a request into parts for several commands.

    Use it only for items that succeed or fail independently of each other.
    """
    for start in range(0, len(items), COMMAND_ITEMS_MAX):
        yield items[start : start + COMMAND_ITEMS_MAX]


async def _send_once(
    controller: KnownController, request: pb.ExecuteRequest, timeout_ms: int
) -> pb.ExecuteResponse | None:
    """Send the request once, and return the response.

    Returns None if the outcome is unknown, because no response arrived or the session with the
    controller ended.
    """

    async def call() -> pb.ExecuteResponse | None:
        try:
            return await controller.stub.Execute(request, timeout=timeout_ms / 1000)
        except grpc.aio.AioRpcError:
            return None

    async with asyncio.TaskGroup() as group:
        call_task = group.create_task(call())
        lost = group.create_task(controller.lost.wait())
        await asyncio.wait((call_task, lost), return_when=asyncio.FIRST_COMPLETED)
        lost.cancel()
        if call_task.done():
            return call_task.result()
        call_task.cancel()
    return None


# Helpers for the handlers that forward requests to the controller.
#
# The controller validates the requests, because only the controller sees both of two racing
# requests. The broker only finds names that occur twice in one request, and limits the wait.


def duplicate_names(names: Iterable[str]) -> frozenset[str]:
    """Return the names that occur more than once."""
    return frozenset(name for name, count in Counter(paced(names)).items() if count > 1)


def clamp_client_timeout_ms(timeout_ms: int) -> int:
    """Return the client's timeout, limited to 0 … CLIENT_TIMEOUT_MS_MAX."""
    return min(max(timeout_ms, 0), CLIENT_TIMEOUT_MS_MAX)


def decision_timeout_ms(timeout_ms: int) -> int:
    """Return how long a request waits for the controller, given a result of
    `clamp_client_timeout_ms`.
    """
    return timeout_ms or DEFAULT_DECISION_TIMEOUT_MS


@contextlib.asynccontextmanager
async def controller_time_limit(
    timeout_ms: int, message: str, grace_ms: int = 0
) -> AsyncIterator[None]:
    """Limit a wait for the controller. Raises REQUEST_TIMED_OUT with `message`.

    If the request's timeout is 0, the code is NOT_CONTROLLER instead. For such a request,
    librdkafka would report REQUEST_TIMED_OUT to the application as success.
    """
    code = ErrorCode.REQUEST_TIMED_OUT if timeout_ms else ErrorCode.NOT_CONTROLLER
    try:
        async with asyncio.timeout((decision_timeout_ms(timeout_ms) + grace_ms) / 1000):
            yield
    except TimeoutError:
        raise ProtocolError(code, message) from None
    except ProtocolError as error:
        if error.code is ErrorCode.REQUEST_TIMED_OUT:
            raise ProtocolError(code, error.message) from None
        raise


async def await_controller[Result](call: Awaitable[Result], timeout_ms: int) -> Result:
    """Return the controller's response, or raise the error of `controller_time_limit`."""
    async with controller_time_limit(
        timeout_ms, "the controller did not respond in time", _GRACE_MS
    ):
        return await call
