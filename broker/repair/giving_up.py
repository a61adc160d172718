"""Gives up damaged offsets that have no intact copy, on all replicas.

To *give up* offsets is to accept that their records are lost, so that readers can continue past
them. Only an operator can order that.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from broker.generated.repair_pb2 import GiveUp, Offsets, Request
from broker.repair.attempt import describe_offsets
from broker.repair.log_source import knows_transactions
from broker.repair.repairer import Repairer
from broker.repair.sources import RepairSources, SourceResponses
from ottla.core.errors import ErrorCode, ProtocolError
from storage.repair.ranges import give_up
lazy from broker.replication.partition import Partition
lazy from storage.log.log import Log

FORWARD_TIMEOUT_MS: Final = 60_000
NOTIFY_TIMEOUT_MS: Final = 15_000


class LostOffsetsReplacer:
    """Replaces lost offsets by empty batches on all replicas, on an operator's request.

    One replica writes the empty batches and transaction markers, and the others copy them.

    That replica is one that has seen the batches intact, if there is one. A replica that never had
    the intact batches would have to guess whether their transactions were committed or aborted.
    """

    def __init__(self, sources: RepairSources, repairer: Repairer) -> None:
        self._sources = sources
        self._repairer = repairer

    async def repair_and_list_lost_ranges(
        self, replica: Partition, request: GiveUp
    ) -> list[SourceResponses]:
        """Repair the parts of the range that have a copy, and return the other parts.

        Raises ProtocolError if a copy exists but cannot be written, or if a source is unavailable
        and the request is not forced.
        """
        log, offsets = replica.usable_log, range(request.base_offset, request.end_offset)
        name = describe_offsets(log, offsets.start, offsets.stop)
        failures = await self._repairer.repair_now(replica, offsets, is_given_up=request.is_forced)
        for failure in failures:
            if failure.error is not None:
                raise _invalid_request(f"{name} are not lost, but {failure}")
            if failure.absent and not request.is_forced:
                raise _invalid_request(
                    f"{name} may have an intact copy: {failure}. Make that copy available, or "
                    "add --force if it is lost for good"
                )
        lost: list[SourceResponses] = []
        for failure in failures:
            for part in failure.lacking:
                base_offset = max(part.base_offset, offsets.start)
                end_offset = min(part.end_offset, offsets.stop)
                if base_offset < end_offset:
                    lost.append(SourceResponses(base_offset, end_offset, part.copies))
        return lost

    async def run(
        self, replica: Partition, request: GiveUp, *, may_forward: bool
    ) -> list[SourceResponses]:
        """Give up the parts that have no copy, and return them. Raises ProtocolError."""
        log = replica.usable_log
        truncations = log.truncations
        lost = await self.repair_and_list_lost_ranges(replica, request)
        for part in lost:
            base_offset, end_offset = part.base_offset, part.end_offset
            informed_sources = [
                source for source, copy in part.copies.items() if copy.knows_transactions
            ]
            if may_forward and informed_sources and not knows_transactions(log, base_offset):
                forwarded = Request(give_up=request)
                forwarded.give_up.base_offset, forwarded.give_up.end_offset = (
                    base_offset,
                    end_offset,
                )
                await self._sources.call(min(informed_sources), log, forwarded, FORWARD_TIMEOUT_MS)
            elif log.truncations == truncations and await give_up(
                log, base_offset, end_offset, "commit" if request.commits else "abort"
            ):
                self._repairer.counts[log.directory.path].given_up += 1
                others = self._sources.other_replicas(log)
                await asyncio.gather(*(self._notify(broker_id, log, part) for broker_id in others))
            else:
                raise _invalid_request(
                    f"{describe_offsets(log, base_offset, end_offset)} have changed: try again"
                )
        return lost

    async def _notify(self, broker_id: int, log: Log, part: SourceResponses) -> None:
        offsets = Offsets(base_offset=part.base_offset, end_offset=part.end_offset)
        with contextlib.suppress(ProtocolError):  # that broker's own repair copies them later
            await self._sources.call(broker_id, log, Request(given_up=offsets), NOTIFY_TIMEOUT_MS)


def _invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)
