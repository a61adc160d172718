"""Reports each delivery, acknowledgement and committed write to the history that it belongs to."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Sequence
from typing import Any

from broker.shares.delivery.acknowledgements import Acknowledgement
from broker.shares.delivery.partition import AcquiredBatches, SharePartition
from broker.shares.delivery.sessions import Member
from broker.shares.state import records
from broker.shares.state.interfaces import SharePartitionKey
from broker.shares.state.operations import Operation, OperationKind, Outcome
from broker.shares.state.share_coordinator import ShareCoordinator
from controller.metadata.state import SHARE_STATE_TOPIC
from ottla.record.batch import Record, iter_records, read_header
from tests.simulation.ledger import Ledger
from tests.simulation.records import Key
from tests.simulation.shares.history import History
from tests.simulation.shares.settings import DEAD_LETTER_TOPIC, GROUP_ID, TOPIC, GroupSettings


class ShareOracle:
    """Has a history for each partition of the group's topic, by index."""

    def __init__(self, ledger: Ledger, settings: GroupSettings, counts: Counter[str]) -> None:
        self.ledger = ledger
        self.current: dict[int, History] = {}
        self.outdated: dict[str, list[History]] = {}
        """By member id: the histories that had ended when the member joined."""
        self._settings = settings
        self._counts = counts
        self._histories: defaultdict[int, list[History]] = defaultdict(list)
        self._values: dict[tuple[int, int], bytes | None] = {}
        ledger.on_commit.append(self._committed)

    def joined(self, member_id: str) -> None:
        self.outdated[member_id] = [old for all_ in self._histories.values() for old in all_[:-1]]

    def read_by(self, key: SharePartitionKey, state_epoch: int, leader_epoch: int) -> History:
        """The history of the state that a leader has read."""
        for history in reversed(self._histories[key.index]):
            if history.state_epoch == state_epoch and leader_epoch in history.readers:
                return history
        self.ledger.fail(
            f"{TOPIC}-{key.index}: a leader has the state, but its fence is not stored"
        )
        return self._histories[key.index][-1]

    def is_fenced(self, operation: Operation) -> bool:
        """Whether the operation is a write with lower epochs than those that are stored."""
        history = self.current.get(operation.key.index)
        if history is None or operation.kind is not OperationKind.WRITE:
            return False
        stored = history.state_epoch, history.readers[-1]
        return (operation.state_epoch, operation.leader_epoch) < stored

    def _committed(self, key: Key, batch: bytes) -> None:
        name = self.ledger.partitions[key].name
        for record in iter_records(batch, 0, read_header(batch)):
            if name.startswith(TOPIC):
                self._values[key[1], record.offset] = record.value
            elif name.startswith(DEAD_LETTER_TOPIC):
                self._dead_letter(record)
            elif name.startswith(SHARE_STATE_TOPIC):
                decoded = records.decode(record.key or b"", record.value)
                assert decoded is not None
                self._stored(decoded)

    def _stored(self, record: records.Record) -> None:
        index, kind = record.key.index, type(record).__name__.lower()
        self.ledger.log("state", "%s-%d: %s %s", TOPIC, index, kind, record[1:])
        self._counts[f"share state: {kind}s"] += 1
        history = self.current.get(index)
        if isinstance(record, records.Tombstone):
            self.current.pop(index, None)  # a retried deletion writes another tombstone
        elif isinstance(record, records.Update):
            self.current[index].stored_update(record.start_offset, record.batches)
        elif history is None or history.state_epoch < record.state.state_epoch:
            log = self.ledger.partitions[record.key.topic_id, index]
            history = History(record.state, log, self._settings, self._counts, self.ledger.fail)
            self.current[index] = history
            self._histories[index].append(history)
        elif history.state_epoch == record.state.state_epoch:
            history.stored_snapshot(record.state)
        else:
            self.ledger.fail(
                f"{history.log.name}: the state epoch falls from {history.state_epoch}"
            )

    def _dead_letter(self, letter: Record) -> None:
        headers = {name.removeprefix("__dlq.errors."): v or b"" for name, v in letter.headers}
        index, offset = int(headers["partition"]), int(headers["offset"])
        self._counts["dead letters"] += 1
        histories = self._histories[index]
        where = f"{histories[0].log.name}: offset {offset}"
        self.ledger.log("letters", "%s", where)
        if not sum(history.claims_dead_letter(offset) for history in histories):
            self.ledger.fail(f"{where} has a dead letter, but is not stored as given up")
        is_deleted = letter.value is None and offset < histories[0].log.deleted_to
        is_copy = is_deleted or letter.value == self._values[index, offset]
        if not is_copy or (headers["topic"], headers["group"]) != (
            TOPIC.encode(),
            GROUP_ID.encode(),
        ):
            self.ledger.fail(f"{where} has a wrong dead letter: {letter}")


class ObservedCoordinator(ShareCoordinator):
    """The product's share coordinator. It must refuse every fenced write, also a harmless one."""

    oracle: ShareOracle

    async def execute(self, index: int, operations: Sequence[Operation]) -> list[Outcome]:
        fenced = [self.oracle.is_fenced(operation) for operation in operations]
        outcomes = await super().execute(index, operations)
        for write, is_fenced, error in zip(operations, fenced, outcomes, strict=True):
            if is_fenced and error is None:
                self.oracle.ledger.fail(
                    f"{TOPIC}-{write.key.index}: a fenced write succeeds\n{write}"
                )
        return outcomes


class ObservedPartition(SharePartition):
    """The product's share partition, which reports its decisions. Each run sets `oracle`."""

    oracle: ShareOracle
    _history: History

    async def create_machine(self, state: Any) -> Any:
        self._history = self.oracle.read_by(self.key, state.state_epoch, self.leader_epoch)
        return await super().create_machine(state)

    def acquire(self, owner: Hashable, *arguments: Any, **options: Any) -> AcquiredBatches | None:
        delivery = super().acquire(owner, *arguments, **options)
        if delivery is None:
            return None
        assert isinstance(owner, Member)
        self._note(owner, delivery.acquired)
        history, now_ms = self._history, self._host.clock.now_ms()
        if history in self.oracle.outdated[owner.member_id]:
            self.oracle.ledger.fail(f"{history.log.name}: a new member is served from reset state")
        for first, last, count in delivery.acquired:
            for offset in range(first, last + 1):
                history.delivered(self.leader_epoch, owner, offset, count, now_ms)
        return delivery

    def acknowledge(
        self, owner: Hashable, ranges: Sequence[Acknowledgement], on_stored: Any
    ) -> None:
        super().acknowledge(owner, ranges, on_stored)
        assert self.machine is not None
        self._note(owner, ranges)
        now_ms = self._host.clock.now_ms()
        for first, last, outcome in ranges:
            # Like Kafka, the leader ignores offsets below its start offset.
            for offset in range(max(first, self.machine.runs.start_offset), last + 1):
                self._history.acknowledged(self.leader_epoch, owner, offset, outcome, now_ms)

    def release_all(self, owner: Hashable) -> None:
        if self.machine is not None:
            self._note(owner, "its session ends")
            self._history.session_ended(self.leader_epoch, owner)
        super().release_all(owner)

    def _note(self, owner: Any, event: object) -> None:
        text = "%s-%d, leader epoch %d: %s"
        self.oracle.ledger.log(
            owner.member_id, text, TOPIC, self.key.index, self.leader_epoch, event
        )
