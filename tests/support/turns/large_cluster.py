"""The services of a broker in a cluster with many partitions and rights, without logs."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from broker.api.audit.audit import Audit
from broker.api.audit.audit_queue import AuditQueue
from broker.api.handlers.services import BrokerServices
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import ANONYMOUS
from broker.control.client import ControllerClient
from broker.control.commands import CommandOutcome
from controller.decisions.additions import ProposalContext
from controller.decisions.commands import apply, check_bounds, fill_in_command
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import AclAdded, PartitionMetadata, TopicMetadata
from ottla.core.clock import SystemClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.protocol.api import ApiKey, api_spec
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.node_settings import node_settings
from tests.support.controller.cluster_states import CLUSTER
from tests.support.turns.measuring import Meter, Response

PARTITIONS = 100_000
RIGHTS = 100_000
ELEMENTS = 249_000
"""Just below the limit for the elements of a request."""


def topic_name(number: int) -> str:
    """Names whose order is not that of their numbers."""
    return f"topic-{number * 7919 % 1_000_003}"


def right(resource: ResourceType, name: str, principal: str = ANONYMOUS) -> Acl:
    return Acl(
        resource, PatternType.LITERAL, name, principal, "*", Operation.ALL, AclPermission.ALLOW
    )


class LargeCluster:
    """Broker 1 of three. The controller decides in a thread, so its time is not the broker's.

    With `rights`, the broker has an authorizer. The client may then use the cluster and every other
    topic, and the other entries are for other users.
    """

    def __init__(
        self,
        topics: int = 0,
        partitions_each: int = 1,
        rights: int = 0,
        *,
        may_use_all_topics: bool = False,
    ) -> None:
        self._controller = DecidingController()
        cluster, cache = self._controller.cluster, self._controller.cache
        for broker_id in (2, 3):
            cluster.start(broker_id)
        self.state = cluster.state
        self.names = [topic_name(number) for number in range(topics)]
        replicas = (1, 2, 3)
        for number, name in enumerate(self.names):
            topic_id = (number + 1).to_bytes(16, "big")
            partitions = tuple(
                PartitionMetadata(topic_id, index, replicas, replicas, 1 + index % 3, 0, 0)
                for index in range(partitions_each)
            )
            self.state.topics[topic_id] = TopicMetadata(name, topic_id, partitions, False)
            self.state.topic_ids[name] = topic_id
        for number in range(rights - 1):
            user = f"User:{number % 1000}" if number % 2 else ANONYMOUS
            self.state.replay(AclAdded(right(ResourceType.TOPIC, topic_name(number), user)))
        if rights:
            self.state.replay(AclAdded(right(ResourceType.CLUSTER, "kafka-cluster")))
        if may_use_all_topics:
            self.state.replay(AclAdded(right(ResourceType.TOPIC, "*")))
        settings, clock = node_settings(), SystemClock()
        identity = cast(Any, SimpleNamespace(cluster_id=CLUSTER, broker_id=1, directories=()))
        client = ControllerClient(identity, cache, settings.control, clock)
        cast(Any, client).commands.execute = self._execute
        cast(Any, client).voters._send_with_retries = self._ask_quorum
        self.audit = Audit(AuditQueue("nowhere", cast(Any, None), clock, 1))
        absent = cast(Any, None)
        self.services = BrokerServices(1, CLUSTER, settings, clock, cache, client, *[absent] * 10)
        self.services.replicas = cast(Any, SimpleNamespace())
        if rights:
            self.services.authorizer = AclAuthorizer(cache)

    async def send(self, meter: Meter, request: Any, version: int | None = None) -> Response:
        """Send `request`, by default in its latest version, to a broker with an audit log."""
        key = ApiKey[type(request).__module__.rpartition(".")[2].removesuffix("_request").upper()]
        version = api_spec(key).max_version if version is None else version
        return await meter.send(self.services, key, version, request, audit=self.audit)

    async def _execute(self, command: pb.Command, timeout_ms: int, **_: Any) -> CommandOutcome:
        check_bounds(command)
        result = await asyncio.to_thread(self._decide, command, self._controller.proposer)
        if result.error_code:
            raise ProtocolError(ErrorCode(result.error_code), result.message)
        return CommandOutcome(control_pb2.ExecuteResponse(result=result), False)

    async def _ask_quorum(self, *_: Any) -> tuple[Any, bool]:
        voters = [control_pb2.QuorumReplica(node_id=1)]
        return SimpleNamespace(
            **dict.fromkeys(("error_code", "leader_id", "leader_epoch", "high_watermark"), 0),
            message="",
            voters=voters,
            observers=[],
            nodes=[],
        ), False

    def _decide(self, command: pb.Command, proposer: ProposalContext) -> pb.Result:
        fill_in_command(command, proposer)
        command.controller_epoch = 1
        self._controller.cluster.index += 1
        return apply(self.state, self._controller.cluster.index, command).result
