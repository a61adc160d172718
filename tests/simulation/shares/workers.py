"""Members of the share group. They accept, release, reject, renew, stall, leave and die."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from broker.shares.delivery.acknowledgements import AcknowledgeType
from ottla.core.errors import ErrorCode
from ottla.protocol.messages import share_acknowledge_request as acknowledge
from ottla.protocol.messages import share_fetch_request as fetch
from tests.simulation.clients import Client
from tests.simulation.records import batches_in
from tests.simulation.shares.settings import GROUP_ID

if TYPE_CHECKING:
    from tests.simulation.shares.world import ShareWorld

Outcomes = dict[int, dict[int, AcknowledgeType]]
"""By partition and offset."""

_CALL_S = 2.0
_POISON_INTERVAL = 23
"""Every worker releases the records whose offset is a multiple of this."""
_WEIGHTS = {
    AcknowledgeType.ACCEPT: 12,
    AcknowledgeType.RELEASE: 4,
    AcknowledgeType.REJECT: 2,
    AcknowledgeType.RENEW: 1,
}
_OUR_FAULTS = (ErrorCode.INVALID_REQUEST, ErrorCode.UNKNOWN_SERVER_ERROR)


class Worker:
    """One member of the share group.

    A worker has one session at a time. It picks the leader of a random partition, and fetches all
    partitions of that broker. It often learns of a new leader only after an error.
    """

    def __init__(self, world: ShareWorld, client: Client) -> None:
        self.process = client.process
        self._world = world
        self._client = client
        self._chance = client.chance
        self._member_id = client.process.host
        self._host = ""
        self._connection = 0
        self._session_epoch = 0
        self._held: dict[int, list[int]] = {}
        world.shares.joined(self._member_id)

    async def run(self) -> None:
        world, client, chance = self._world, self._client, self._chance
        while True:
            index = chance.randrange(world.settings.partitions)
            host = await client.leader(world.topic_id, index, world.ledger)
            if host is None:
                return
            # With the same broker, the locks outlast a session that is opened again.
            held = self._held if host == self._host else {}
            self._held = {
                index: held.get(index, [])
                for (topic_id, index), known in client.known.items()
                if topic_id == world.topic_id and f"b{known.leader_id}" == host
            }
            self._host, self._session_epoch = host, 0
            self._connection += 1
            if not await self._session():
                if chance.random() < 0.5:
                    await self._disconnect()
                await client.pause()
                await client.refresh()
            elif chance.random() < 0.5:
                await client.refresh()

    async def _session(self) -> bool:
        """Return False after an error."""
        if not await self._fetch({}):
            return False
        for _ in range(self._chance.randint(3, 25)):
            await self._work()
            outcomes = self._decide()
            is_apart = outcomes and self._chance.random() < 0.4
            if not await (self._acknowledge if is_apart else self._fetch)(outcomes):
                return False
            if not (self._world.troubled or outcomes or any(self._held.values())):
                break  # another broker may have records left
        self._session_epoch = -1
        return await self._acknowledge(self._decide() if self._chance.random() < 0.5 else {})

    async def _work(self) -> None:
        world, chance = self._world, self._chance
        if not world.troubled or not any(self._held.values()):
            return
        lock_s = world.group.lock_duration_ms / 1000
        luck = chance.random()
        if luck < 0.02:
            world.faults["worker dies"] += 1
            if chance.random() < 0.5:  # otherwise its machine falls silent
                await self._disconnect()
            world.replace_worker(self)
        elif luck < 0.1:
            world.faults["worker stalls"] += 1
            await asyncio.sleep(chance.uniform(0.5, 1.5) * lock_s)
        await asyncio.sleep(chance.random() * 0.1)

    def _decide(self) -> Outcomes:
        """Choose an outcome for each record. The worker keeps those that it renews."""
        outcomes = {
            index: {offset: self._outcome(offset) for offset in sorted(offsets)}
            for index, offsets in self._held.items()
            if offsets
        }
        for index, chosen in outcomes.items():
            self._held[index] = [k for k, one in chosen.items() if one is AcknowledgeType.RENEW]
        return outcomes

    def _outcome(self, offset: int) -> AcknowledgeType:
        if offset % _POISON_INTERVAL == 0:
            return AcknowledgeType.RELEASE
        if not self._world.troubled:
            return AcknowledgeType.ACCEPT
        return self._chance.choices([*_WEIGHTS], [*_WEIGHTS.values()])[0]

    async def _fetch(self, outcomes: Outcomes) -> bool:
        chance = self._chance
        partitions = [
            fetch.FetchPartition(
                index,
                [fetch.AcknowledgementBatch(*one) for one in _batches(outcomes.get(index, {}))],
            )
            for index in (outcomes if self._session_epoch else self._held)
        ]
        request = fetch.ShareFetchRequest(
            topics=[fetch.FetchTopic(self._world.topic_id, partitions)], max_bytes=0
        )
        if not _renews(outcomes):
            request.max_wait_ms = chance.choice((0, 200, 500))
            request.min_bytes = chance.choice((1, 1, 1, 600))
            request.max_bytes = chance.choice((300, 1 << 16, 1 << 16))
            request.max_records = chance.choice((1, 5, 50))
            request.share_acquire_mode = chance.randrange(2)
        results = await self._call(request, outcomes)
        is_well = results is not None
        for data in results or ():
            is_well &= self._on_acknowledged(
                data.partition_index, data.acknowledge_error_code, outcomes
            )
            is_well &= self._succeeded(data.error_code)
            self._receive(data)
        return is_well

    async def _acknowledge(self, outcomes: Outcomes) -> bool:
        partitions = [
            acknowledge.AcknowledgePartition(
                index, [acknowledge.AcknowledgementBatch(*one) for one in _batches(chosen)]
            )
            for index, chosen in outcomes.items()
        ]
        topic = acknowledge.AcknowledgeTopic(self._world.topic_id, partitions)
        results = await self._call(acknowledge.ShareAcknowledgeRequest(topics=[topic]), outcomes)
        is_well = results is not None
        for data in results or ():
            is_well &= self._on_acknowledged(data.partition_index, data.error_code, outcomes)
        return is_well

    async def _call(self, request: Any, outcomes: Outcomes) -> list[Any] | None:
        """Return the results of the partitions, or None if the session is lost."""
        request.group_id, request.member_id = GROUP_ID, self._member_id
        request.share_session_epoch, request.is_renew_ack = self._session_epoch, _renews(outcomes)
        self._session_epoch += 1
        response = await self._client.call(
            self._host, "share", (self._connection, request), _CALL_S
        )
        if response is None or not self._succeeded(response.error_code):
            return None
        return [data for topic in response.responses for data in topic.partitions]

    async def _disconnect(self) -> None:
        await self._client.call(self._host, "disconnect", (self._member_id, self._connection), 0.1)

    def _succeeded(self, code: int) -> bool:
        if code:
            self._world.note(self._member_id, "%s: %s", self._host, ErrorCode(code).name)
        if code in _OUR_FAULTS:
            self._world.ledger.fail(f"{self._member_id} receives {ErrorCode(code).name}")
        return not code

    def _on_acknowledged(self, index: int, code: int, outcomes: Outcomes) -> bool:
        if not self._succeeded(code):
            return code == ErrorCode.INVALID_RECORD_STATE
        for offset, outcome in outcomes.get(index, {}).items():
            if outcome in (AcknowledgeType.ACCEPT, AcknowledgeType.REJECT):
                self._world.shares.current[index].confirmed(offset)
        return True

    def _receive(self, data: Any) -> None:
        """The response must contain each acquired record as it is committed."""
        log = self._world.shares.current[data.partition_index].log
        batches = [batch for batch in batches_in(data.records) if batch == log.at(batch.base)]
        if batches:
            key = (self._world.topic_id, data.partition_index)
            self._world.ledger.consumed(*key, batches[0].base, data.records)
        for acquired in data.acquired_records:
            for offset in range(acquired.first_offset, acquired.last_offset + 1):
                if not any(batch.base <= offset < batch.next for batch in batches):
                    self._world.ledger.fail(
                        f"{log.name}: a response lacks acquired offset {offset}"
                    )
                self._held[data.partition_index].append(offset)


def _renews(outcomes: Outcomes) -> bool:
    return any(AcknowledgeType.RENEW in chosen.values() for chosen in outcomes.values())


def _batches(chosen: dict[int, AcknowledgeType]) -> list[tuple[int, int, list[int]]]:
    """(first offset, last offset, types) of consecutive offsets. Equal types are sent once."""
    runs: list[tuple[int, list[int]]] = []
    for offset, outcome in chosen.items():
        if offset - 1 not in chosen:
            runs.append((offset, []))
        runs[-1][1].append(outcome)
    return [
        (first, first + len(types) - 1, types if len(set(types)) > 1 else types[:1])
        for first, types in runs
    ]
