"""Assembles the repair of a broker's logs, and serves the repair requests of other brokers.

A damaged range of a log is repaired with a *copy*: the same records from another replica, the
archive or a log folder that was renamed out of use. If no copy exists, an operator can *give up*
the range, which replaces it with empty batches. The service also checks that a reassignment does
not remove the only intact copy (verifier.py).
"""

from __future__ import annotations

import asyncio
from typing import Final

from broker.generated.repair_pb2 import Copy, GiveUp, Offsets, Request
from broker.repair.giving_up import LostOffsetsReplacer
from broker.repair.leader_log_checks import LeaderLogChecks
from broker.repair.log_source import read_copy
from broker.repair.repairer import Repairer
from broker.repair.set_aside_review import SetAsideReview, describe_leader
from broker.repair.set_aside_source import SetAsideSource
from broker.repair.sources import REPLICA_TIMEOUT_MS, RepairSources
from broker.repair.status import RangeStatus
from broker.repair.verifier import ReplicaRemovalVerifier, SendRemovalProofs
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.archive.view import CommittedManifestCache
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.replication.manager import ReplicaManager
lazy from broker.rpc.links import InterBrokerTransport
lazy from ottla.core.clock import Clock

CONCURRENT_READS_MAX: Final = 4
"""How many copies this broker reads for others at a time."""


class RepairService:
    """Repairs the logs of this broker, and serves the repairs of other brokers.

    `release` reports to the controller which replicas a reassignment may remove. `needed` lists the
    replicas that it may not remove yet, by partition.
    """

    def __init__(
        self,
        node_id: int,
        replicas: ReplicaManager,
        metadata: MetadataCache,
        transport: InterBrokerTransport,
        clock: Clock,
        release: SendRemovalProofs,
        archive: CommittedManifestCache | None = None,
    ) -> None:
        self._set_aside = SetAsideSource(replicas.log_manager)
        sources = RepairSources(node_id, metadata, transport, self._set_aside, archive)
        self._replicas = replicas
        self._repairer = Repairer(replicas, metadata, sources, clock)
        self._giving_up = LostOffsetsReplacer(sources, self._repairer)
        self._checks = LeaderLogChecks(replicas.compaction)
        self._reads = asyncio.Semaphore(CONCURRENT_READS_MAX)
        self._verifier = ReplicaRemovalVerifier(
            replicas, metadata, sources, self._repairer, clock, release
        )
        self.set_aside_review = SetAsideReview(
            node_id, replicas.log_manager, metadata, transport, self.serve
        )
        self.counts = self._repairer.counts
        self.needed = self._verifier.needed

    async def run(self) -> None:
        """Run the repairs, log checks and verifications of moves until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._repairer.run())
            group.create_task(self._checks.run())
            group.create_task(self._verifier.run())
            group.create_task(self.set_aside_review.run())

    def ranges(self) -> list[RangeStatus]:
        """Return the damaged ranges of this broker's replicas."""
        return self._repairer.ranges()

    def retry_now(self) -> None:
        """End the pauses between attempts."""
        self._repairer.retry_now()

    async def give_up(
        self,
        topic: str,
        index: int,
        offset: int,
        *,
        force: bool = False,
        is_trial: bool = False,
        marker: str | None = None,
    ) -> list[range]:
        """Give up the damaged range with `offset` on all replicas, and return the lost offsets.

        Parts that have a copy are repaired instead, even with `is_trial`, which only reports what
        would be lost. Raises ProtocolError if a source that may have a copy is unavailable, unless
        `force` is set. `marker` is "commit" or "abort": the outcome of transactions whose lost
        marker no replica has seen.
        """
        replica = self._replicas.partition(topic, index)
        if (damage := replica.usable_log.damage.at(offset)) is None:
            return []
        request = GiveUp(
            base_offset=damage.base_offset,
            end_offset=damage.end_offset,
            is_forced=force,
            commits=marker == "commit",
        )
        if is_trial:
            lost = await self._giving_up.repair_and_list_lost_ranges(replica, request)
        else:
            lost = await self._giving_up.run(replica, request, may_forward=True)
        return [range(part.base_offset, part.end_offset) for part in lost]

    async def serve(self, payload: bytes) -> bytes:
        """Respond to a request of proto/repair.proto. Raises ProtocolError."""
        request = Request.FromString(payload)
        kind = request.WhichOneof("kind")
        if kind in ("read", "read_set_aside"):
            return await self._serve_read(request)
        replica = self._replicas.partition_by_id(request.topic_id, request.partition)
        if kind == "describe_leader":
            return describe_leader(replica).SerializeToString()
        if kind == "describe":
            log_offsets = Offsets(
                base_offset=replica.log_start_offset, end_offset=replica.log_end_offset
            )
            return log_offsets.SerializeToString()
        if kind == "give_up":
            await self._giving_up.run(replica, request.give_up, may_forward=False)
        elif kind == "given_up":
            offsets = range(request.given_up.base_offset, request.given_up.end_offset)
            await self._repairer.repair_now(replica, offsets, is_given_up=True)
        else:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "the request is of an unknown kind")
        return b""

    async def _serve_read(self, request: Request) -> bytes:
        try:
            async with asyncio.timeout(REPLICA_TIMEOUT_MS / 1000), self._reads:
                return (await self._read_copy(request)).SerializeToString()
        except TimeoutError:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "its disk is too slow") from None

    async def _read_copy(self, request: Request) -> Copy:
        key, replicas = (request.topic_id, request.partition), self._replicas
        if request.HasField("read_set_aside"):
            return await self._set_aside.read(*key, request.read_set_aside)
        log = replicas.partition_by_id(*key).usable_log
        return await read_copy(log, request.read)
