"""Simulated nodes that respond to the real `ottla` command."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from typing import Any, Final

from broker.api.handlers import handlers, list_groups
from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import CloseConnection
from broker.api.network.dispatch import Dispatcher
from broker.api.security.session import Session
from broker.server.settings import NodeSettings
from controller.generated import control_pb2 as pb
from ottla.core.errors import ErrorCode
from ottla.core.health.problems import Problem, encode_problems
from ottla.protocol.messages.list_groups_response import ListGroupsResponse
from tests.simulation.controller_node import ControllerNode
from tests.simulation.moves.node import MoveNode

FRAME: Final = "frame"
"""The kind of a call whose content is a session and an encoded request."""
_COORDINATORS: Final = (
    *("groups", "transactions", "transaction_gate", "markers", "admissions"),
    *("share_coordinator", "share_states", "share_groups", "shares"),
)


class AdviceBroker(MoveNode):
    """Serves Kafka's frames with the product's dispatcher and handlers. It has no groups."""

    settings: NodeSettings
    controller_problems: Callable[[], Iterator[Problem]] = staticmethod(lambda: iter(()))
    """The problems of the controller, if the node has both roles."""

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        super().add_services(tasks)
        own = {"settings": self.settings, "problems": self._problems}
        services = BrokerServices(**dict.fromkeys(_COORDINATORS) | vars(self._services) | own)
        no_groups = replace(list_groups.HANDLER, handle=lambda *_: ListGroupsResponse())
        others = [spec for spec in handlers(telemetry=False) if spec.api_key != no_groups.api_key]
        self._dispatcher = Dispatcher([*others, no_groups], services)

    def _problems(self) -> list[Problem]:
        parts = (self.client, self.confirmation, self.replicas)
        own = [problem for part in parts for problem in part.problems()]
        return [*own, *self.controller_problems()]

    async def serve(self, kind: str, request: Any) -> Any:
        if kind != FRAME or not self.serving:
            return await super().serve(kind, request)
        session: Session
        session, frame = request
        dispatcher, out = self._dispatcher, bytearray()
        try:
            exchange = dispatcher.dispatch(session, memoryview(frame), 0, len(frame))
            try:
                if isinstance(exchange.reply, Awaitable):
                    exchange.reply = await exchange.reply
            except Exception as error:
                exchange.reply = dispatcher.failure(exchange, error)
            parts = dispatcher.encode(exchange, out)
        except CloseConnection:
            return None
        assert not dispatcher.unexpected_errors, f"{exchange.request} has failed unexpectedly"
        return b"".join(parts or [out])


class AdviceController(ControllerNode):
    """Describes the modelled quorum, and removes its voters. It cannot add one."""

    def serve(self, kind: str, request: Any) -> Awaitable[Any]:
        if kind == "DescribeQuorum":
            return self._describe()
        if kind == "RemoveVoter":
            return self._remove(pb.RemoveVoterRequest.FromString(request).node_id)
        if kind == "DescribeHealing":
            return self._describe_healing(pb.DescribeHealingRequest.FromString(request))
        return super().serve(kind, request)

    async def _describe_healing(self, request: pb.DescribeHealingRequest) -> bytes:
        return (await self.service.DescribeHealing(request, None)).SerializeToString()

    async def _describe(self) -> bytes:
        quorum = self._quorum
        if quorum.leader_id != self.node_id:
            refusal = pb.DescribeQuorumResponse(error_code=ErrorCode.NOT_CONTROLLER, leader_id=-1)
            return refusal.SerializeToString()
        response = pb.DescribeQuorumResponse(
            leader_id=self.node_id,
            leader_epoch=quorum.term,
            high_watermark=quorum.next_index,
            problems=encode_problems([*self.service.problems()]),
        )
        for node_id, voter in sorted(quorum.voters.items()):
            described = response.voters.add(
                node_id=node_id,
                directory_id=node_id.to_bytes(16, "big"),
                log_end_offset=quorum.next_index,
                silent_ms=0 if voter.works else 600_000,
            )
            described.software.SetInParent()
            response.nodes.add(node_id=node_id, raft=pb.QuorumAddress(host=f"c{node_id}", port=1))
        return response.SerializeToString()

    async def _remove(self, node_id: int) -> bytes:
        quorum = self._quorum
        if quorum.voters.pop(node_id, None) is None:
            return pb.ChangeVotersResponse(error_code=ErrorCode.VOTER_NOT_FOUND).SerializeToString()
        quorum.size -= 1
        del quorum.software[node_id]
        return pb.ChangeVotersResponse().SerializeToString()
