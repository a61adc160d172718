"""The route `/health/ok-to-stop`: whether this node can stop without harm to the cluster.

A script asks the route before it stops the node, for example a preStop hook of Kubernetes.

    200 {"status": "ok to stop", "replicas": 12, "warnings": ["…", …]}
    503 {"status": "wait", "replicas": 12, "warnings": […], "reasons": ["…", …]}

`reasons` are obstacles that go away by waiting. `warnings` are obstacles that waiting does not
remove, so they do not cause a 503. `replicas` is the number of replicas that this broker should
have. It is null on a controller, and while the metadata may be outdated. The route needs no
credentials, so it reveals no topic name, and computes its response at most twice a second.

The brokers of a machine stop together. A script therefore asks each of them, and each broker
assumes that the others on its machine stop too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from broker.http.readiness import Readiness, json_response
from broker.http.routes import HttpRequest, HttpResponse
from controller.metadata.state import ClusterState
from ottla.core.health.definitions import PartitionState
from ottla.core.health.ok_to_stop import Obstacle, VoterState, obstacles_to_stop
from ottla.core.machines import node_ids_that_stop_together

PAUSE_SECONDS: Final = 0.5
_PARTITIONS_PER_TURN: Final = 1_000


class OkToStopCheck:
    """Decides whether the node may stop now. The roles of the node set `metadata` and `voters`."""

    def __init__(self, node_id: int, readiness: Readiness) -> None:
        self.metadata: Callable[[], ClusterState | None] | None = None
        """Returns the broker's metadata, or None while no controller keeps it up to date.

        The attribute itself is None if the node is no broker.
        """
        self.voters: Callable[[], Awaitable[Sequence[VoterState]]] | None = None
        self.controller_count = 0
        """The number of controllers in this node's settings, or 0 if the node is no controller."""
        self._node_id = node_id
        self._readiness = readiness
        self._lock = asyncio.Lock()
        self._last_decision: tuple[float, HttpResponse] | None = None
        """When the last decision began, and its response."""

    async def respond(self, _: HttpRequest) -> HttpResponse:
        """Respond with a result whose computation began after the request arrived.

        Requests that wait at the same time share one result.
        """
        now = asyncio.get_running_loop().time
        arrived = now()
        async with self._lock:
            if self._last_decision is None or self._last_decision[0] <= arrived:
                if self._last_decision is not None:
                    await asyncio.sleep(self._last_decision[0] + PAUSE_SECONDS - now())
                self._last_decision = now(), await self._compute_response()
            return self._last_decision[1]

    async def _compute_response(self) -> HttpResponse:
        voters = () if self.voters is None else await self.voters()
        state = None if self.metadata is None else self.metadata()
        partitions = [] if state is None else await self._local_partition_states(state)
        serves_clients = self.metadata is not None and self._readiness.stage is None
        hosts = (
            {}
            if state is None
            else {broker_id: broker.internal_host for broker_id, broker in state.brokers.items()}
        )
        obstacles = obstacles_to_stop(
            self._node_id,
            partitions=partitions if serves_clients else (),
            live_brokers=() if state is None else {*filter(state.is_active, state.brokers)},
            voters=None if serves_clients and state is None else voters,
            machine=node_ids_that_stop_together(self._node_id, hosts),
            controller_count=self.controller_count,
        )
        facts = {
            "replicas": None if state is None else len(partitions),
            "warnings": [
                _describe_obstacle(obstacle) for obstacle in obstacles if obstacle.is_permanent
            ],
        }
        if reasons := [
            _describe_obstacle(obstacle) for obstacle in obstacles if not obstacle.is_permanent
        ]:
            return json_response(503, {"status": "wait", **facts, "reasons": reasons})
        return json_response(200, {"status": "ok to stop", **facts})

    async def _local_partition_states(self, state: ClusterState) -> list[PartitionState]:
        """Return the partitions with a replica on this broker.

        The loop yields to other tasks now and then.
        """
        partitions, count = [], 0
        for topic in [*state.topics.values()]:
            min_insync_replicas = state.min_insync_replicas(topic.name)
            partitions += [
                PartitionState(
                    topic.name,
                    partition.index,
                    partition.leader_id,
                    partition.replicas,
                    partition.isr,
                    partition.required_in_sync(min_insync_replicas),
                    partition.adding_replicas,
                )
                for partition in topic.partitions
                if self._node_id in partition.replicas
            ]
            if (count := count + len(topic.partitions)) >= _PARTITIONS_PER_TURN:
                count = 0
                await asyncio.sleep(0)
        return partitions


def _describe_obstacle(obstacle: Obstacle) -> str:
    count = len(obstacle.partitions)
    return f"{count} partition{'s' * (count > 1)}: {obstacle.reason}" if count else obstacle.reason
