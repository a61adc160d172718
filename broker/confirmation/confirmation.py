"""Asks the controller and the other brokers whether this broker has been replaced as a leader.

A broker that was paused or disconnected may have lost its partitions without knowing it. A
*confirmation* is the controller's promise, valid for a short time, that this has not happened.
Requests that could return stale data wait for a confirmation.

If the controller does not respond, the broker asks the other brokers. Their combined responses are
a *verdict* (verdict.py), which determines for each partition what may still be served. Heartbeats
and these questions are numbered. A waiting request's *ticket* is the last number used before the
request arrived, so only a response to a higher number is recent enough for it.

`Level` lists the values of the cluster's `metadata.version`. `finalized_level` returns the one in
use.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from typing import Final, Protocol

from broker.confirmation import questions
from broker.confirmation.machine import TICK_MS, ConfirmationMachine
from broker.confirmation.verdict import Verdict, VerdictSummary, possible_successors
from broker.control.metadata_cache import MetadataCache
from broker.generated.links_pb2 import RoleQuestion
from broker.rpc.links import InterBrokerTransport
from controller import distance
from controller.active.fencing import ConnectionRefusedProbe
from controller.generated import control_pb2 as pb
from controller.image import Signal
from controller.metadata.state import BrokerRegistration
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, Step, command_step, manual_step
from storage.process.tasks import repeat, start_in_group

logger = logging.getLogger(__name__)

RESPONSE_TIMEOUT_MS_MIN: Final = 5_000
"""How long other nodes may take to respond. A longer lease or a long-distance link extends it."""
PEER_QUERY_DELAY_MS: Final = 50
"""The other brokers are asked if the controller does not respond within this time."""
CONFIRMATION_OVERDUE_MS: Final = 2 * TICK_MS
"""Once a confirmation is this late, the other brokers are asked even if no request waits."""
RETRY_MS: Final = 100


class ControllerClientLike(Protocol):
    """The part of ControllerClient that `Confirmation` uses."""

    @property
    def broker_epoch(self) -> int | None: ...

    def beat(self) -> None: ...


class Confirmation:
    """Confirms that this broker has not been replaced, by running `ConfirmationMachine` on asyncio.

    `now_ms` includes the time in which the computer was suspended.

    `refuses` probes whether a host and port refuse connections, in which case that broker counts as
    dead. `patience_ms` is the shortest time that other nodes get to respond.
    """

    def __init__(
        self,
        node_id: int,
        metadata: MetadataCache,
        control: ControllerClientLike,
        peers: InterBrokerTransport,
        *,
        refuses: ConnectionRefusedProbe,
        now_ms: Callable[[], int],
        heartbeat_ms: int,
        patience_ms: int,
    ) -> None:
        self.current_verdict: Verdict | None = None
        """The latest verdict of the other brokers, or None while the controller still has time to
        respond.
        """
        self.survey = VerdictSummary()
        """The summary of the latest verdict for all replicas of this broker."""
        self.is_refusing = False
        """Whether even the requests that need no confirmation have to consult the latest verdict.
        """
        self.on_refusals: Callable[[], None] = lambda: None
        """Called when `is_refusing`, or the set of requests that the broker rejects, may have
        changed.
        """
        self.on_isolation: Callable[[], None] = lambda: None
        """Called when `is_isolated` has changed."""
        self._was_isolated_at_override = False
        self.wait_count = 0
        self._node_id = node_id
        self._metadata = metadata
        self._control = control
        self._peers = peers
        self._refuses_connections = refuses
        self._now_ms = now_ms
        self._heartbeat_ms = heartbeat_ms
        self._response_timeout_ms_min = patience_ms
        self._machine = ConfirmationMachine(node_id, self._possible_successors)
        # The offset of the metadata for which the successors were computed, and the successors.
        self._cached_successors: tuple[int, frozenset[int]] | None = None
        self._changed = Signal()
        self._ticket: int | None = None
        """The ticket of the newest waiting request, or None once the controller has confirmed it.
        """
        self._has_asked_controller = False
        self._peer_query_tasks: dict[int, asyncio.Task[None]] = {}
        self._group: asyncio.TaskGroup | None = None

    # ---- for requests

    @property
    def is_isolated(self) -> bool:
        """Whether this broker may be cut off, and no other replica confirms a partition of it."""
        return self.survey.is_isolated

    def is_confirmed(self) -> bool:
        """Whether a request that has arrived may be served at once."""
        now_ms = self._now_ms()
        if now_ms < self._machine.renew_ms:
            return True
        # The confirmation has expired, or expires soon.
        self._request_heartbeat()
        return now_ms < self._machine.until_ms

    async def wait(self, *, is_read: bool) -> Verdict | None:
        """Wait until a request that has arrived is confirmed, and return the other brokers'
        verdict.

        Returns None if a controller confirms the whole broker. The wait takes at most twice
        `patience_ms`, apart from the time in which this process is paused.
        """
        self.wait_count += 1
        machine, metadata = self._machine, self._metadata
        ticket = self._ticket = machine.number
        if machine.unconfirmed_ms > self._heartbeat_ms + CONFIRMATION_OVERDUE_MS:
            self._start_peer_queries()
        timer = asyncio.get_running_loop().call_later(
            PEER_QUERY_DELAY_MS / 1000, self._start_peer_queries
        )
        try:
            while machine.confirmed_number <= ticket and not self.is_confirmed():
                brokers, offset = metadata.state.brokers, metadata.applied_offset
                verdict = machine.verdict(
                    ticket, brokers, offset, self._response_timeout_ms, is_read=is_read
                )
                if verdict is not None:
                    return verdict
                await self._changed.wait()
        finally:
            timer.cancel()
        return None

    def declare_silent_brokers_dead(self) -> None:
        """Treat the silent brokers as dead on an operator's order, so that this broker serves
        reads.
        """
        self._was_isolated_at_override = self.is_isolated
        self._machine.on_operator_override()
        self._update_verdict()

    def not_serving_reasons(self) -> Iterator[str]:
        """Yield why this broker should get no new clients, even after an operator's override."""
        if self.is_isolated or self._was_isolated_at_override:
            yield from map(str, self.problems())

    def problems(self) -> Iterator[Problem]:
        if self.is_isolated:
            yield Problem.with_steps(
                ProblemKind.BROKER_ISOLATED,
                f"no controller confirms broker {self._node_id}, and the other brokers are silent "
                "or report it as fenced, so it sends its clients away",
                *isolation_steps(self._node_id),
            )
        elif self._machine.has_operator_override:
            yield Problem.with_steps(
                ProblemKind.BROKER_ISOLATED,
                f"an operator has declared the silent brokers dead, so broker {self._node_id} "
                "serves reads, although its data may be old",
                manual_step(Action.START_NODE, "start the other nodes"),
                manual_step(
                    Action.REPAIR_NETWORK,
                    "restart this broker or repair its network",
                    node_ids=[self._node_id],
                ).only_if("if they already run"),
            )

    # ---- for the session with the controller

    def on_heartbeat(self) -> int:
        """Return the number of a heartbeat that is about to be sent."""
        return self._machine.on_heartbeat(self._now_ms())

    def on_applied(self, response: pb.SessionResponse) -> None:
        """Process the handover or confirmation in a response of the controller.

        A *handover* announces that this broker is about to lose a partition, which ends its
        confirmation. The caller must first apply the metadata of this response and of all earlier
        responses.
        """
        if response.handover_offset:
            self._machine.on_handover((response.controller_epoch, response.handover_offset))
        elif response.HasField("confirmation"):
            granted = response.confirmation
            position = (response.controller_epoch, granted.offset)
            self._machine.on_confirmed(granted.number, position, granted.duration_ms)
            self._has_asked_controller = False
            while self._peer_query_tasks:
                self._peer_query_tasks.popitem()[1].cancel()
            if self._ticket is not None and self._machine.confirmed_number > self._ticket:
                self._ticket = None
            self._update_verdict()

    # ---- asking

    async def run(self) -> None:
        """Count the ticks, and query the other brokers when necessary, until cancelled."""
        try:
            async with asyncio.TaskGroup() as self._group:
                await repeat(TICK_MS / 1000, self._tick)
        finally:
            self._group = None

    @property
    def _response_timeout_ms(self) -> int:
        """How long other nodes may take to respond. Long network round trips extend it."""
        return max(self._response_timeout_ms_min, distance.peer_timeout_ms_min())

    def _possible_successors(self) -> frozenset[int]:
        offset = self._metadata.applied_offset
        if self._cached_successors is None or self._cached_successors[0] != offset:
            successors = possible_successors(self._metadata.state, self._node_id)
            self._cached_successors = (offset, successors)
        return self._cached_successors[1]

    def _tick(self) -> None:
        self._machine.on_tick()
        self._has_asked_controller = False
        if self._machine.unconfirmed_ms > self._heartbeat_ms + CONFIRMATION_OVERDUE_MS:
            self._ticket = self._machine.number
        if self._ticket is not None:
            self._start_peer_queries()
            self._update_verdict()

    def _update_verdict(self) -> None:
        metadata = self._metadata
        state = metadata.state
        verdict = self._machine.current_verdict(
            state.brokers, metadata.applied_offset, self._response_timeout_ms
        )
        self._was_isolated_at_override &= self._machine.has_operator_override
        if verdict != self.current_verdict:  # compared first, because `survey` is slow
            was_isolated, was_refusing = self.is_isolated, self.is_refusing
            self.current_verdict = verdict
            self.survey = VerdictSummary() if verdict is None else verdict.survey(state)
            self.is_refusing = verdict is not None and (
                verdict.is_cut_off or self.survey.refuses_any_partition
            )
            if was_refusing or self.is_refusing:
                self.on_refusals()
            if self.is_isolated != was_isolated:
                self.on_isolation()
        # Wake the requests in `wait`.
        self._changed.fire()

    def _request_heartbeat(self) -> None:
        if not self._has_asked_controller:
            self._has_asked_controller = True
            self._control.beat()

    def _start_peer_queries(self) -> None:
        for peer_id in self._metadata.state.brokers:
            is_asked = (
                peer_id in self._peer_query_tasks and not self._peer_query_tasks[peer_id].done()
            )
            if is_asked or not self._must_query_peer(peer_id):
                continue
            if (
                task := start_in_group(self._group, self._query_peer_until_resolved(peer_id))
            ) is not None:
                self._peer_query_tasks[peer_id] = task

    def _must_query_peer(self, peer_id: int) -> bool:
        if self._ticket is None or peer_id == self._node_id:
            return False
        return not self._machine.has_peer_query_outcome(peer_id, self._ticket)

    async def _query_peer_until_resolved(self, peer_id: int) -> None:
        """Ask one broker until it responds, or is found dead, after the latest ticket was taken.

        Only one question is sent at a time. Its response serves all requests that arrived before
        the question was sent.
        """
        while self._must_query_peer(peer_id) and (
            peer := self._metadata.state.brokers.get(peer_id)
        ):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._response_timeout_ms / 1000):
                    await self._query_peer(peer)

    async def _query_peer(self, peer: BrokerRegistration) -> None:
        number = self._machine.begin_peer_query(peer.broker_id)
        previous_report = self._machine.latest_peer_report(peer.broker_id)
        question = RoleQuestion(
            broker_id=self._node_id,
            broker_epoch=self._control.broker_epoch or 0,
            known_offset=max(
                self._metadata.applied_offset,
                0 if previous_report is None else previous_report.offset,
            ),
        )
        try:
            response = await self._peers.call(peer.broker_id, question.SerializeToString())
            report = questions.decode_report(response, previous_report)
        except ProtocolError as error:
            if not await self._refuses_connections(peer.internal_host, peer.internal_port):
                logger.debug("broker %d does not report on this one: %s", peer.broker_id, error)
                await asyncio.sleep(RETRY_MS / 1000)
                return
            # The broker refuses connections, so it counts as dead.
            report = None
        self._machine.on_peer_query_outcome(peer.broker_id, number, report)
        self._update_verdict()


def isolation_steps(broker_id: int) -> tuple[Step, ...]:
    """Return the remedy for a broker that hears neither a controller nor most other brokers."""
    text = "check the network between this broker and the other nodes"
    serve = command_step("{} lets clients read what it has", "broker", "serve-reads", broker_id)
    return (
        manual_step(Action.REPAIR_NETWORK, text, node_ids=[broker_id]),
        manual_step(Action.START_NODE, "start them").only_if("if they are down"),
        serve.only_if("if all of them stay down"),
    )
