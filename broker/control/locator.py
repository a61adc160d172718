"""Finds the active controller among the controllers that a broker knows.

A *foreign* controller is one that belongs to another cluster. An *outdated* controller claims to be
active, but has a lower controller epoch than this broker has already seen.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeAlias

import grpc
import grpc.aio

from broker.control.settings import ControlSettings
from controller import channels
from controller.active.registrations import UNKNOWN_QUORUM_REMEDY_STEPS
from controller.callers import NO_NODE_NAME_FAULT
from controller.generated import control_pb2 as pb
from controller.generated import control_pb2_grpc
from controller.quorum import remedies
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ConfigError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step

if TYPE_CHECKING:  # only type checkers know this name
    from controller.generated.control_pb2_grpc import ControlAsyncStub

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class KnownController:
    """The active controller and its address, as of the last response."""

    node_id: int
    controller_epoch: int
    address: str
    stub: ControlAsyncStub
    lost: asyncio.Event
    """Set when the session with this controller has ended.

    Pending commands are then sent to the next controller.
    """


SEARCH_WARNING_SECONDS: Final = 10.0
"""A search for the active controller that takes longer than this is reported as a problem."""
OTHER_CLUSTER_REPORT_SECONDS: Final = 300.0
"""How long a foreign controller is reported as a problem after its last response.

The report must expire, because a broker that has found its controller stops asking the other
addresses.
"""
EPOCH_QUERY_TIMEOUT_MS: Final = 500
"""How long a restarting broker waits for each other controller in `_find_highest_epoch`."""
CHANNEL_AGE_SECONDS_MIN: Final = 1.0
"""The age in seconds below which a gRPC channel is not replaced."""
PING_TIMEOUT_MS: Final = 10_000
"""How long gRPC waits for a controller's response to a ping.

A controller responds to pings on its event loop, which may be slow. The session (session.py) has a
shorter timeout of its own for a silent controller. This time is long so that gRPC does not close
the connection before that timeout.
"""
REPORTED_VOTERS_MAX: Final = 15
"""The most voters that are accepted from one controller's response. No quorum is larger."""

OpenChannel: TypeAlias = Callable[[str], grpc.aio.Channel]
"""Opens a channel to host:port."""


def make_channel_opener(credentials: grpc.ChannelCredentials | None) -> OpenChannel:
    """Return a function that opens channels with these credentials, or in plaintext without any."""
    return lambda address: channels.open_channel(address, credentials, PING_TIMEOUT_MS)


class ControllerLocator:
    """Finds the active controller: asks all controllers at once and uses the first that is active.

    Each controller is asked repeatedly and independently, so that a slow or silent one delays
    nothing. The first addresses come from the settings. Each response, and the session, adds the
    addresses of the voters that have joined the quorum since. A controller that was replaced may
    not know it yet and still claim to be active. A controller whose epoch is below the highest
    known one is therefore ignored.

    A controller of another cluster is ignored too, since addresses are reused (SAFETY.md, rule 23).
    The locator raises ConfigError only if the broker has never reached its own cluster, and finds
    another cluster at every address.

    Each request carries `broker_id`, so that the voters learn which of them this broker can reach.
    `close` closes the channels.
    """

    def __init__(
        self,
        cluster_id: str,
        settings: ControlSettings,
        open_channel: OpenChannel,
        rng: random.Random,
        broker_id: int | None = None,
    ) -> None:
        self._request = pb.LocateRequest(cluster_id=cluster_id, broker_id=broker_id)
        self._cluster_id = cluster_id
        self._settings = settings
        self._open_channel = open_channel
        self._rng = rng
        # The time at which each channel was opened, and the channel, by address.
        self._channels: dict[str, tuple[float, grpc.aio.Channel]] = {}
        self._retired = channels.RetiredChannels()
        self._reported_addresses: tuple[str, ...] = ()
        self._session_addresses: tuple[str, ...] = ()
        """The voters as of the latest session. They are kept apart from `_reported_addresses`,
        which a removed controller that still runs can overwrite with its old list.
        """
        self._has_reached_own_cluster = False
        self._foreign_controllers: dict[str, tuple[str, float]] = {}
        """The cluster id and the last response time of each controller of another cluster, by
        address.
        """
        self._outdated_controller: tuple[str, int, int] | None = None
        """The outdated controller that the current search has found, as (address, its epoch, the
        lowest epoch that this broker accepts).
        """
        self._searching_since: float | None = None

    def on_session_voters(self, addresses: Sequence[str]) -> None:
        """Record the voters' addresses that the active controller has sent in the session."""
        self._session_addresses = tuple(addresses[:REPORTED_VOTERS_MAX])

    def problems(self) -> Iterator[Problem]:
        """Report foreign controllers, and why a long search finds no active controller."""
        now = asyncio.get_running_loop().time()
        for address, (cluster_id, seen_at) in self._foreign_controllers.items():
            if now - seen_at < OTHER_CLUSTER_REPORT_SECONDS:
                yield self._other_cluster_problem(address, cluster_id)
        if self._searching_since is None or now - self._searching_since < SEARCH_WARNING_SECONDS:
            return
        if self._outdated_controller is not None:
            address, found_epoch, seen_epoch = self._outdated_controller
            yield Problem.with_steps(
                ProblemKind.UNKNOWN_QUORUM,
                f"the active controller at {address} has epoch {found_epoch}, and this broker has "
                f"seen {seen_epoch}, so its metadata is new or was restored from an old copy",
                *UNKNOWN_QUORUM_REMEDY_STEPS,
            )
        else:
            yield Problem.with_steps(
                ProblemKind.NO_QUORUM,
                f"no active controller among {', '.join(self._addresses(but=None))}",
                remedies.start_controllers_step(),
                manual_step(
                    Action.CHANGE_SETTINGS,
                    "put their addresses into controller.quorum.bootstrap.servers, and restart "
                    "this broker",
                ).only_if("if they have moved"),
                manual_step(
                    Action.INVESTIGATE,
                    "follow the steps in /health/ready of a controller, which knows whether "
                    "'ottla recover controller' or 'ottla recover brokers' applies",
                ).only_if("if their disks are lost for good"),
            )

    def _other_cluster_problem(self, address: str, cluster_id: str) -> Problem:
        return Problem.with_steps(
            ProblemKind.FOREIGN_CONTROLLER,
            f"the controller at {address} belongs to cluster {shown(cluster_id)}, this node to "
            f"{self._cluster_id}",
            manual_step(
                Action.CHANGE_SETTINGS,
                "correct cluster.id or controller.quorum.bootstrap.servers, or stop that "
                "controller",
            ),
        )

    async def find(self, controller_epoch_min: int) -> KnownController:
        """Ask until a controller is active with an epoch of at least `controller_epoch_min`.

        Raises ConfigError if all controllers belong to another cluster, and this broker has never
        reached its own.
        """
        for address in [*self._channels]:
            self._maybe_replace_channel(address)
        self._searching_since, self._outdated_controller = asyncio.get_running_loop().time(), None
        is_restart = not self._has_reached_own_cluster and controller_epoch_min > 0
        try:
            controller = await self._find(controller_epoch_min)
            return await self._find_highest_epoch(controller) if is_restart else controller
        finally:
            self._searching_since = None

    async def _find_highest_epoch(self, found: KnownController) -> KnownController:
        """Ask the other controllers once, and return the active one with the highest epoch.

        `ottla recover` replaces a lost quorum by a new one with a higher epoch. If the lost voters
        return, both quorums have an active controller. A broker that was stopped during the
        recovery has never seen the new epoch, and would accept the old quorum if that responded
        first.

        If an operator ran the recovery on several controllers, each of them leads its own quorum
        with the same epoch. The lowest node id then wins, so that all brokers choose the same
        quorum.
        """

        async def query(address: str) -> KnownController:
            try:
                response = await self._stub(address).Locate(
                    self._request, timeout=EPOCH_QUERY_TIMEOUT_MS / 1000
                )
            except grpc.aio.AioRpcError:
                return found
            if not response.active or response.cluster_id != self._cluster_id:
                return found
            stub = self._stub(address)
            return KnownController(
                response.node_id, response.controller_epoch, address, stub, asyncio.Event()
            )

        others = await asyncio.gather(*map(query, self._addresses(but=found.address)))
        return max(
            [found, *others],
            key=lambda controller: (controller.controller_epoch, -controller.node_id),
        )

    async def has_successor(self, controller: KnownController) -> bool:
        """Ask the other controllers until one is active with a higher epoch, then return True.

        Returns False if no other controller is known. The channel to `controller` stays open for
        its session.
        """
        if not self._addresses(but=controller.address):
            return False
        await self._find(controller.controller_epoch + 1, but=controller.address)
        return True

    def _addresses(self, but: str | None) -> list[str]:
        """Return the addresses of all known controllers except `but`."""
        addresses = dict.fromkeys(
            (*self._settings.controllers, *self._session_addresses, *self._reported_addresses)
        )
        return [address for address in addresses if address != but]

    async def _find(self, controller_epoch_min: int, but: str | None = None) -> KnownController:
        """Ask all controllers except `but`, until one is active with at least this epoch."""
        addresses = self._addresses(but)
        queries: dict[str, asyncio.Task[KnownController | None]] = {}
        try:
            while True:
                addresses = self._addresses(but) or addresses
                for address in addresses:
                    if address not in queries:
                        queries[address] = asyncio.create_task(
                            self._query_controller(address, controller_epoch_min)
                        )
                await asyncio.wait(queries.values(), return_when=asyncio.FIRST_COMPLETED)
                for address, task in [*queries.items()]:
                    if task.done():
                        del queries[address]
                        if (controller := task.result()) is not None:
                            return controller
        finally:
            for task in queries.values():
                task.cancel()
            await asyncio.gather(*queries.values(), return_exceptions=True)

    def pause_s(self) -> float:
        """Return a random pause between two attempts, in seconds."""
        settings = self._settings
        return self._rng.uniform(settings.retry_ms_min, settings.retry_ms_max) / 1000

    async def close(self) -> None:
        open_channels, self._channels = self._channels, {}
        for _, channel in open_channels.values():
            await channel.close()
        await self._retired.close()

    async def _query_controller(
        self, address: str, controller_epoch_min: int
    ) -> KnownController | None:
        """Ask one controller. If it is not active or does not respond, pause and return None."""
        stub = self._stub(address)
        try:
            response = await stub.Locate(
                self._request, timeout=self._settings.controller_query_timeout_ms / 1000
            )
        except grpc.aio.AioRpcError as error:
            if error.details() == NO_NODE_NAME_FAULT and not self._has_reached_own_cluster:
                raise ConfigError(
                    f"internal.ssl.certificate.location: the controller at {address} refuses this "
                    f"node: {NO_NODE_NAME_FAULT}"
                ) from None
            logger.debug("controller at %s: %s", address, error.details())
            self._maybe_replace_channel(address)
            await asyncio.sleep(self.pause_s())
            return None
        if response.cluster_id != self._cluster_id:
            self._foreign_controllers[address] = (
                response.cluster_id,
                asyncio.get_running_loop().time(),
            )
            if not self._has_reached_own_cluster and self._foreign_controllers.keys() >= set(
                self._settings.controllers
            ):
                raise ConfigError(str(self._other_cluster_problem(address, response.cluster_id)))
            await asyncio.sleep(CHANNEL_AGE_SECONDS_MIN)
            # The host name may resolve to a controller of this cluster again.
            self._maybe_replace_channel(address)
            return None
        self._has_reached_own_cluster = True
        self._foreign_controllers.pop(address, None)
        if response.active and response.controller_epoch < controller_epoch_min:
            self._outdated_controller = (address, response.controller_epoch, controller_epoch_min)
        if response.controllers:
            self._reported_addresses = tuple(response.controllers[:REPORTED_VOTERS_MAX])
        if not response.active or response.controller_epoch < controller_epoch_min:
            await asyncio.sleep(self.pause_s())
            return None
        return KnownController(
            response.node_id, response.controller_epoch, address, stub, asyncio.Event()
        )

    def _stub(self, address: str) -> ControlAsyncStub:
        cached = self._channels.get(address)
        if cached is None:
            cached = (asyncio.get_running_loop().time(), self._open_channel(address))
            self._channels[address] = cached
        return control_pb2_grpc.ControlStub(cached[1])

    def _maybe_replace_channel(self, address: str) -> None:
        """Replace the channel for the next attempt, unless it was opened very recently.

        The connection of the old channel may be dead. The old channel also waits longer after each
        failed look-up of the controller's name, up to two minutes. A new one looks it up at once.
        """
        if address not in self._channels:
            return
        opened_at, channel = self._channels[address]
        if asyncio.get_running_loop().time() - opened_at >= CHANNEL_AGE_SECONDS_MIN:
            del self._channels[address]
            self._retired.add(channel)
