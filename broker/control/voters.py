"""Sends the calls that describe and change the controller quorum to the active controller.

A *voter* is a voting member of the controllers' Raft group. The module also forwards the other
calls that the active controller serves directly: about the clock, healing and replica moves.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import grpc.aio

from broker.control.commands import CommandSender, decision_timeout_ms
from broker.control.locator import KnownController
from controller.generated import control_pb2 as pb
from ottla.core.addresses import Address
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

_RPC_TIMEOUT_MARGIN_MS: Final = 2_000
"""The broker waits this much longer than the controller, whose timeout error has more detail."""


class VoterAdmin:
    """Describes and changes the voters of the quorum on behalf of this broker's clients.

    The broker retries until an active controller responds. It also retries a change whose response
    was lost. The errors DUPLICATE_VOTER and VOTER_NOT_FOUND then mean that the first attempt
    succeeded.
    """

    def __init__(self, commands: CommandSender, cluster_id: str, clock: Clock) -> None:
        self._commands = commands
        self._cluster_id = cluster_id
        self._clock = clock

    async def describe(self, timeout_ms: int) -> pb.DescribeQuorumResponse:
        """Return the quorum and its voters. May raise REQUEST_TIMED_OUT."""

        async def send(controller: KnownController, left_ms: int) -> pb.DescribeQuorumResponse:
            request = pb.DescribeQuorumRequest(cluster_id=self._cluster_id, timeout_ms=left_ms)
            return await controller.stub.DescribeQuorum(
                request, timeout=_rpc_timeout_seconds(left_ms)
            )

        response, _ = await self._send_with_retries(send, timeout_ms)
        _raise_if_error(response.error_code, response.message)
        return response

    async def add(
        self,
        node_id: int,
        directory_id: Uuid,
        raft: Address,
        internal: Address | None,
        timeout_ms: int,
    ) -> None:
        """Add a voter. Raises DUPLICATE_VOTER, INVALID_REQUEST or REQUEST_TIMED_OUT."""
        node = pb.QuorumNode(node_id=node_id, raft=pb.QuorumAddress(host=raft[0], port=raft[1]))
        if internal is not None:
            node.internal.CopyFrom(pb.QuorumAddress(host=internal[0], port=internal[1]))

        async def send(controller: KnownController, left_ms: int) -> pb.ChangeVotersResponse:
            request = pb.AddVoterRequest(
                cluster_id=self._cluster_id,
                timeout_ms=left_ms,
                node=node,
                directory_id=directory_id,
            )
            return await controller.stub.AddVoter(request, timeout=_rpc_timeout_seconds(left_ms))

        response, repeated = await self._send_with_retries(send, timeout_ms)
        if repeated and response.error_code == ErrorCode.DUPLICATE_VOTER:
            return
        _raise_if_error(response.error_code, response.message)

    async def remove(self, node_id: int, directory_id: Uuid | None, timeout_ms: int) -> None:
        """Remove a voter. Raises VOTER_NOT_FOUND, INVALID_REQUEST or REQUEST_TIMED_OUT."""

        async def send(controller: KnownController, left_ms: int) -> pb.ChangeVotersResponse:
            request = pb.RemoveVoterRequest(
                cluster_id=self._cluster_id,
                timeout_ms=left_ms,
                node_id=node_id,
                directory_id=directory_id or b"",
            )
            return await controller.stub.RemoveVoter(request, timeout=_rpc_timeout_seconds(left_ms))

        response, repeated = await self._send_with_retries(send, timeout_ms)
        if repeated and response.error_code == ErrorCode.VOTER_NOT_FOUND:
            return
        _raise_if_error(response.error_code, response.message)

    async def unregister(self, node_id: int, timeout_ms: int) -> None:
        """Unregister a controller that was removed from the voters.

        Raises CONTROLLER_ID_NOT_REGISTERED, INVALID_REQUEST or REQUEST_TIMED_OUT.
        """

        async def send(controller: KnownController, left_ms: int) -> pb.ChangeVotersResponse:
            request = pb.UnregisterControllerRequest(
                cluster_id=self._cluster_id, timeout_ms=left_ms, node_id=node_id
            )
            return await controller.stub.UnregisterController(
                request, timeout=_rpc_timeout_seconds(left_ms)
            )

        response, repeated = await self._send_with_retries(send, timeout_ms)
        if repeated and response.error_code == ErrorCode.CONTROLLER_ID_NOT_REGISTERED:
            return
        _raise_if_error(response.error_code, response.message)

    async def confirm_clock(self, jump_ms: int, timeout_ms: int) -> None:
        """Confirm that a jump of the controller's clock by `jump_ms` is correct.

        The cluster's time then follows the jump. Raises INVALID_REQUEST or REQUEST_TIMED_OUT.
        """

        async def send(controller: KnownController, left_ms: int) -> pb.ChangeVotersResponse:
            request = pb.ConfirmClockRequest(cluster_id=self._cluster_id, jump_ms=jump_ms)
            return await controller.stub.ConfirmClock(
                request, timeout=_rpc_timeout_seconds(left_ms)
            )

        response, _ = await self._send_with_retries(send, timeout_ms)
        _raise_if_error(response.error_code, response.message)

    async def describe_healing(self, timeout_ms: int) -> str:
        """Return, as JSON, the status of healing: the automatic replacement of dead brokers'
        replicas. May raise REQUEST_TIMED_OUT.
        """

        async def send(controller: KnownController, left_ms: int) -> pb.DescribeHealingResponse:
            request = pb.DescribeHealingRequest(cluster_id=self._cluster_id)
            return await controller.stub.DescribeHealing(
                request, timeout=_rpc_timeout_seconds(left_ms)
            )

        response, _ = await self._send_with_retries(send, timeout_ms)
        _raise_if_error(response.error_code, response.message)
        return response.status_json

    async def call_replica_mover(
        self, action: str, arguments_json: str, *, validate_only: bool, timeout_ms: int
    ) -> str:
        """Run an action of the mover, which plans replica moves, and return its result as JSON.

        `action` is one of Ottla's administrative calls in the group `moves`. Raises ProtocolError
        if the call fails.
        """
        request = pb.CallMoverRequest(
            cluster_id=self._cluster_id,
            action=action,
            arguments_json=arguments_json,
            validate_only=validate_only,
        )

        async def send(controller: KnownController, left_ms: int) -> pb.CallMoverResponse:
            return await controller.stub.CallMover(request, timeout=_rpc_timeout_seconds(left_ms))

        response, _ = await self._send_with_retries(send, timeout_ms)
        _raise_if_error(response.error_code, response.message)
        return response.result_json

    async def _send_with_retries[
        Response: (
            pb.DescribeQuorumResponse,
            pb.ChangeVotersResponse,
            pb.DescribeHealingResponse,
            pb.CallMoverResponse,
        )
    ](
        self, send: Callable[[KnownController, int], Awaitable[Response]], timeout_ms: int
    ) -> tuple[Response, bool]:
        """Send a call to the active controller, with retries.

        Returns the response, and whether an earlier attempt may already have succeeded.
        """
        deadline_ms = self._clock.now_ms() + decision_timeout_ms(timeout_ms)
        repeated = False
        while True:
            controller = await self._commands.wait_controller(deadline_ms)
            try:
                response = await send(controller, max(deadline_ms - self._clock.now_ms(), 1))
            except grpc.aio.AioRpcError:
                repeated = True
            else:
                if response.error_code != ErrorCode.NOT_CONTROLLER:
                    return response, repeated
            await asyncio.sleep(self._commands.pause_s())


def _rpc_timeout_seconds(left_ms: int) -> float:
    return (left_ms + _RPC_TIMEOUT_MARGIN_MS) / 1000


def _raise_if_error(error_code: int, message: str) -> None:
    if error_code:
        raise ProtocolError(ErrorCode(error_code), message)
