"""Takes a *cut*: the offsets of all partitions at one consistent moment of the cluster.

The archive coordinator takes a cut for each manifest, and the leaders then upload their records up
to the cut. A *restore point* is a manifest in which every transaction is whole or absent. A cut has
four steps:

1. The transaction coordinators *hold* (pause) their commits, so that each transaction has all its
   COMMIT markers or none.
2. The leaders of internal topics report their high watermarks, and then all other leaders do. A
   group's committed offset is therefore never beyond the end of its partition, and the records that
   a consumer wrote before it committed are in the cut.
3. The coordinators *release* (resume) their commits.
4. This broker catches up with the controller's metadata, which must still list the same partitions
   and leader epochs. Otherwise a leader or a coordinator that responded may already have been
   replaced.

A mirror link copies each partition's markers independently, so a cut can divide a mirrored
transaction.

`Work` runs a long function in slices, so that the function does not block the event loop.

`paced` wraps an iterable, so that a slice can end between its items.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from broker.generated import archiving_pb2 as pb
from controller.metadata.state import ClusterState, TopicMetadata
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import named
from storage.manager.open_logs import PartitionKey
from storage.process.slicing import Work, paced

TRANSACTION_STATE_TOPIC: Final = "__transaction_state"
CALL_MS_MAX: Final = 1_500
CATCH_UP_MS_MAX: Final = 10_000
REFILLING_HIGH_WATERMARK: Final = -2
"""The value that a leader reports as its high watermark while it waits to copy missing records back
from the archive (a *refill*).
"""

BrokerCall: TypeAlias = Callable[[int, pb.Request, int], Awaitable[bytes]]
"""Sends a request to a broker, by its id and with a timeout in ms, and returns the response. Raises
ProtocolError.
"""


class LeaderOffsets(NamedTuple):
    """The offsets that a partition's leader reports for a cut."""

    leader_id: int
    leader_epoch: int
    start_offset: int
    """The start offset of the leader's local log."""
    high_watermark: int
    size: int
    """The size of the log in bytes if it is compacted, and otherwise 0."""
    unexplained_missing_offset_count: int = 0
    """How many offsets directly below `start_offset` the leader lacks although it has no record of
    deleting them.
    """

    @property
    def deleted_below(self) -> int:
        """The offset below which records are proven to be deleted. The archive may drop only those
        records (SAFETY.md, rule 48).
        """
        return self.start_offset - self.unexplained_missing_offset_count


@dataclass(slots=True)
class Cut:
    """The offsets of all partitions at one consistent moment of the cluster."""

    timestamp_ms: int
    positions: dict[PartitionKey, LeaderOffsets] = field(default_factory=dict)
    """The positions by topic id and index, for the partitions whose leader responded."""
    obstacle: str | None = None
    """Why the positions do not form a restore point, or None if they form one.

    Even with an obstacle, each position covers only committed records.
    """
    refilling: dict[PartitionKey, int] = field(default_factory=dict)
    """The local start offset of each partition whose leader waits for a refill.

    Such a partition has no entry in `positions`.
    """


class ConsistentCutReader:
    """Takes cuts: reads the offsets of all partitions as one consistent state.

    `topics` returns the topics to read. `is_backed_up` selects the topics that a restore point
    needs. `catch_up` waits, with a timeout in ms, until this broker's metadata is current.
    """

    def __init__(
        self,
        call: BrokerCall,
        state: Callable[[], ClusterState],
        catch_up: Callable[[int], Awaitable[None]],
        topics: Callable[[], list[TopicMetadata]],
        is_backed_up: Callable[[TopicMetadata], bool],
    ) -> None:
        self._call = call
        self._state = state
        self._catch_up = catch_up
        self._topics = topics
        self._is_backed_up = is_backed_up

    async def take(self, timestamp_ms: int, token: int) -> Cut:
        """Read the offsets of all partitions as one cut. `token` identifies the hold of commits,
        and must be new for each call.

        Raises ProtocolError if no controller responds.
        """
        cut = Cut(timestamp_ms)
        topics = await Work(self._topics)
        transactions = self._state().topic_named(TRANSACTION_STATE_TOPIC)
        requests = [
            await Work(
                partial(
                    _build_offset_requests,
                    [topic for topic in topics if topic.internal is internal],
                )
            )
            for internal in (True, False)
        ]
        coordinator_ids: set[int] = set()
        if transactions is not None and any(map(self._is_backed_up, topics)):
            leaders = {partition.leader_id for partition in transactions.partitions}
            coordinator_ids = {leader_id for leader_id in leaders if leader_id is not None}
        release = pb.Request(release=pb.Release(token=token))
        # Hold the commits. The release must report the same leader epochs as the hold.
        held_epochs = await self._send_commit_hold_or_release(
            cut, coordinator_ids, pb.Request(hold=pb.Hold(token=token))
        )
        if cut.obstacle is not None:  # release at once: the cut has already failed
            await self._send_commit_hold_or_release(cut, coordinator_ids, release)
            coordinator_ids = set()
        for by_leader in requests:
            await asyncio.gather(*(self._read_offsets(cut, *item) for item in by_leader.items()))
        if held_epochs != await self._send_commit_hold_or_release(cut, coordinator_ids, release):
            cut.obstacle = cut.obstacle or "a coordinator of transactions has moved"
        await self._catch_up(CATCH_UP_MS_MAX)
        cut.obstacle = await Work(partial(self._check, cut, held_epochs))
        return cut

    async def _send_commit_hold_or_release(
        self, cut: Cut, coordinator_ids: set[int], request: pb.Request
    ) -> dict[int, int]:
        """Send a hold or a release to the transaction coordinators.

        Returns the leader epoch of each partition of the transaction topic that they lead.
        """
        epochs: dict[int, int] = {}

        async def call(broker_id: int) -> None:
            try:
                response = await self._call(broker_id, request, CALL_MS_MAX)
            except ProtocolError as error:
                reason = error.message or error.code.name
                cut.obstacle = cut.obstacle or f"broker {broker_id} cannot hold commits: {reason}"
                return
            for index, leader_epoch in pb.Held.FromString(response).leader_epochs.items():
                epochs[index] = max(leader_epoch, epochs.get(index, -1))

        await asyncio.gather(*map(call, sorted(coordinator_ids)))
        return epochs

    async def _read_offsets(self, cut: Cut, leader_id: int, request: pb.Request) -> None:
        """Add one leader's offsets to the cut. Adds nothing if the call fails."""
        try:
            offsets = pb.Offsets.FromString(await self._call(leader_id, request, CALL_MS_MAX))
        except ProtocolError:
            return
        # The response has one row for each partition, in the order of the request.
        rows = enumerate(
            zip(offsets.log_start_offsets, offsets.high_watermarks, offsets.sizes, strict=True)
        )

        def add_positions() -> None:
            for topic in request.read_offsets.topics:
                for index, leader_epoch in paced(
                    zip(topic.indexes, topic.leader_epochs, strict=True)
                ):
                    number, (deleted_below, high_watermark, size) = next(rows)
                    start_offset = offsets.local_start_offsets.get(number, deleted_below)
                    position = LeaderOffsets(
                        leader_id,
                        leader_epoch,
                        start_offset,
                        high_watermark,
                        size,
                        unexplained_missing_offset_count=start_offset - deleted_below,
                    )
                    if position.high_watermark >= 0:
                        cut.positions[topic.topic_id, index] = position
                    elif position.high_watermark == REFILLING_HIGH_WATERMARK:
                        cut.refilling[topic.topic_id, index] = position.start_offset

        await Work(add_positions)

    def _check(self, cut: Cut, held_epochs: dict[int, int]) -> str | None:
        """Return why the cut is not a restore point, or None if it is one."""
        backed_up_topics = [topic for topic in self._topics() if self._is_backed_up(topic)]
        unreported_partitions = [
            f"{topic.name}-{partition.index}"
            for topic in backed_up_topics
            for partition in paced(topic.partitions)
            if (position := cut.positions.get((topic.topic_id, partition.index))) is None
            or position.leader_epoch != partition.leader_epoch
        ]
        if unreported_partitions:
            return f"no leader reports the end of {named('partition', unreported_partitions)}"
        transactions = self._state().topic_named(TRANSACTION_STATE_TOPIC)
        if cut.obstacle is None and backed_up_topics and transactions is not None:
            unheld_partitions = [
                f"{TRANSACTION_STATE_TOPIC}-{partition.index}"
                for partition in transactions.partitions
                if held_epochs.get(partition.index) != partition.leader_epoch
            ]
            if unheld_partitions:
                return (
                    f"no coordinator holds the commits of {named('partition', unheld_partitions)}"
                )
        return cut.obstacle


def _build_offset_requests(topics: Iterable[TopicMetadata]) -> dict[int, pb.Request]:
    """Build the request that reads the offsets from each leader, by the leader's id."""
    requests: dict[int, pb.Request] = {}
    for topic in topics:
        entries: dict[int, pb.TopicPartitions] = {}
        for partition in paced(topic.partitions):
            if (leader_id := partition.leader_id) is None:
                continue
            if leader_id not in entries:
                request = requests.setdefault(leader_id, pb.Request())
                entries[leader_id] = request.read_offsets.topics.add(topic_id=topic.topic_id)
            entries[leader_id].indexes.append(partition.index)
            entries[leader_id].leader_epochs.append(partition.leader_epoch)
    return requests
