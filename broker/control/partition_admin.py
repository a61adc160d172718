"""Reassigns partitions, elects leaders and unregisters brokers on behalf of this broker's clients.

A call returns once every live broker has applied the change, or when the timeout expires. This
broker has then applied the change too, unless it is cut off from the controller. Reassignments and
elections have one result per partition.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from broker.control.commands import CommandOutcome, CommandSender, split_for_commands
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import PartitionResult
from controller.decisions.removal_commands import removal_verifier_of
from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced

LOCAL_METADATA_WAIT_MS: Final = 2_000
VERIFICATION_WAIT_MS_MAX: Final = 3_000
PartitionNames = Sequence[tuple[str, int]]
"""Partitions, each as (topic, partition index)."""


class PartitionAdmin:
    """Sends reassignments, elections and the removal of brokers to the controller."""

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def reassign(
        self,
        targets: Mapping[tuple[str, int], Sequence[int] | None],
        *,
        replication_factor_may_change: bool,
        timeout_ms: int,
    ) -> list[PartitionResult]:
        """Start or cancel reassignments; the results are in the order of `targets`.

        `targets` maps (topic, partition index) to the new replicas, the preferred leader first.
        None cancels the partition's reassignment.
        """
        results: list[PartitionResult] = []
        for part in split_for_commands(list(targets.items())):
            results += await self._reassign(part, replication_factor_may_change, timeout_ms)
        with contextlib.suppress(TimeoutError, ProtocolError):
            async with asyncio.timeout(min(VERIFICATION_WAIT_MS_MAX, timeout_ms / 2) / 1000):
                await self._wait_for_move_verification(targets)
        return results

    async def _wait_for_move_verification(self, names: Iterable[tuple[str, int]]) -> None:
        """Wait until none of the partitions has a reassignment that still awaits verification.

        Before the controller removes a replica, a remaining replica (the *verifier*) checks that it
        has all committed records. Kafka has no such step, so its clients expect a cancellation or a
        removal of replicas to be complete when the response arrives. This wait gives the same
        result for small logs, which are verified quickly.
        """
        for topic, index in paced(names):
            while self._move_awaits_verification(topic, index):
                await self._cache.wait_offset(self._cache.offset + 1, VERIFICATION_WAIT_MS_MAX)

    def _move_awaits_verification(self, topic: str, index: int) -> bool:
        state = self._cache.state
        partition = state.partition(state.topic_ids.get(topic, b""), index)
        return partition is not None and removal_verifier_of(state, partition) is not None

    async def _reassign(
        self,
        targets: Sequence[tuple[tuple[str, int], Sequence[int] | None]],
        replication_factor_may_change: bool,
        timeout_ms: int,
    ) -> list[PartitionResult]:
        command = pb.Command(
            reassign_partitions=pb.ReassignPartitions(
                partitions=[
                    pb.Reassignment(
                        partition=pb.PartitionName(topic=topic, index=index),
                        target=None
                        if replicas is None
                        else pb.ReplicaAssignment(replicas=replicas),
                    )
                    for (topic, index), replicas in paced(targets)
                ],
                replication_factor_may_change=replication_factor_may_change,
            )
        )
        outcome = await self._execute(command, timeout_ms)
        if outcome.repeated:
            for result in outcome.result.partitions:
                if result.error_code == ErrorCode.NO_REASSIGNMENT_IN_PROGRESS:
                    result.error_code = 0  # an earlier attempt cancelled it
        return _partition_results(outcome)

    async def elect_leaders(
        self, names: PartitionNames | None, *, unclean: bool, timeout_ms: int
    ) -> list[PartitionResult]:
        """Elect the leaders of the partitions in `names`, or of all partitions if it is None.

        For all partitions, the results include only those that needed an election.
        """
        if names is None:
            return await self._elect_leaders(None, unclean, timeout_ms)
        results: list[PartitionResult] = []
        for part in split_for_commands(names):
            results += await self._elect_leaders(part, unclean, timeout_ms)
        return results

    async def _elect_leaders(
        self, names: PartitionNames | None, unclean: bool, timeout_ms: int
    ) -> list[PartitionResult]:
        command = pb.Command(
            elect_leaders=pb.ElectLeaders(
                unclean=unclean,
                all=names is None,
                partitions=[pb.PartitionName(topic=topic, index=i) for topic, i in names or ()],
            )
        )
        outcome = await self._execute(command, timeout_ms)
        if outcome.repeated:
            for result in outcome.result.partitions:
                if result.error_code == ErrorCode.ELECTION_NOT_NEEDED:
                    result.error_code = 0  # an earlier attempt elected the leader
        return _partition_results(outcome)

    async def unregister_broker(self, broker_id: int, timeout_ms: int) -> None:
        """Remove the registration of a stopped broker.

        Raises BROKER_ID_NOT_REGISTERED, INVALID_REQUEST or REQUEST_TIMED_OUT.
        """
        command = pb.Command(unregister_broker=pb.UnregisterBroker(broker_id=broker_id))
        is_known = broker_id in self._cache.state.brokers
        await self._execute(
            command, timeout_ms, ErrorCode.BROKER_ID_NOT_REGISTERED if is_known else None
        )

    async def _execute(
        self, command: pb.Command, timeout_ms: int, done_if: ErrorCode | None = None
    ) -> CommandOutcome:
        outcome = await self._commands.execute(
            command, timeout_ms, wait_for_brokers=True, done_if=done_if
        )
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        return outcome


def _partition_results(outcome: CommandOutcome) -> list[PartitionResult]:
    return [
        PartitionResult(
            result.topic,
            result.index,
            ErrorCode(result.error_code),
            result.message if result.error_code else None,
        )
        for result in paced(outcome.result.partitions)
    ]
