"""Compares what consumers read at the end with what the applications did.

Only nodes with write caching have excuses, and each is counted.
"""

from __future__ import annotations

import itertools
import re
from collections import defaultdict
from typing import TYPE_CHECKING

from controller.metadata.state import OFFSETS_TOPIC
from ottla.record.batch import Record
from ottla.record.control import ControlRecordType
from tests.simulation.ageing.history import Decoded, decode, read_committed, split
from tests.simulation.ledger import Violation
from tests.simulation.power.application import Transaction
from tests.simulation.power.client import RetryingClient
from tests.simulation.power.settings import INPUT, OUTPUTS

if TYPE_CHECKING:
    from tests.simulation.power.world import PowerWorld

WRITTEN = (*OUTPUTS, OFFSETS_TOPIC)


class Audit:
    def __init__(self, world: PowerWorld, client: RetryingClient) -> None:
        self._world = world
        self._client = client
        self._visible: dict[str, list[Transaction]] = {}
        """The transactions whose part a consumer receives, by topic."""

    async def check(self, aborted_by_operator: set[tuple[str, int]]) -> None:
        """Raises Violation. `aborted_by_operator` has the topic and first offset of each."""
        stored = {}
        for topic in WRITTEN:
            batches, records = await self._read(topic, 0)
            stored[topic] = {self._owner(batch.records[0]) for batch in batches}
            self._visible[topic] = [*filter(None, map(self._owner, records))]
            self._check_markers(topic, batches)
            for batch in batches:
                if (topic, batch.header.base_offset) in aborted_by_operator:
                    self._check_hanging(topic, self._owner(batch.records[0]))
        for transaction in self._world.transactions:
            self._check_parts(transaction, stored)
        for topic in OUTPUTS:
            self._check_repeats(topic)
        for index in range(self._world.settings.partitions):
            self._check_skips(index, (await self._read(INPUT, index))[0])

    async def _read(self, topic: str, index: int) -> tuple[list[Decoded], list[Record]]:
        """Return all batches, and the records that a consumer with `read_committed` returns."""
        batches: list[Decoded] = []
        records: list[Record] = []
        while True:
            offset = batches[-1].header.last_offset + 1 if batches else 0
            data = await self._client.fetch(topic, index, offset)
            if offset == data.high_watermark:
                return batches, records
            if not data.records:
                raise Violation(f"{topic}: consumers stop at {offset} of {data.high_watermark}")
            aborted = [(t.first_offset, t.producer_id) for t in data.aborted_transactions or ()]
            batches += map(decode, split(data.records))
            records += read_committed(data.records, aborted)

    def _owner(self, record: Record) -> Transaction | None:
        label = re.search(rb"<(\d+)>", record.value or b"")
        return label and self._world.transactions[int(label[1])]

    def _excuse(self, effect: str, is_allowed: bool, violation: str) -> None:
        if self._world.settings.durable or not is_allowed:
            raise Violation(violation)
        self._world.counts[f"excused: {effect}"] += 1

    def _may_lose(self, era: int) -> bool:
        """Return whether a later cut may have removed what was written in `era`."""
        return era < self._world.era

    def _check_markers(self, topic: str, batches: list[Decoded]) -> None:
        """Check that consumers receive what COMMIT markers commit, and that this is their own."""
        undecided: dict[int, list[Transaction]] = defaultdict(list)
        committed: set[Transaction] = set()
        for batch in batches:
            header = batch.header
            if batch.marker is None and header.is_transactional:
                undecided[header.producer_id].append(self._owner(batch.records[0]))
            elif batch.marker is not None:
                ended = undecided.pop(header.producer_id, [])
                if batch.marker is ControlRecordType.COMMIT:
                    era = self._world.era_of(topic, header.base_offset, header.crc)
                    committed.update(ended)
                    for transaction in ended:
                        self._check_commit(topic, transaction, ended[-1], era)
        if wrong := committed ^ set(self._visible[topic]):
            first = min(wrong, key=lambda transaction: transaction.number)
            raise Violation(f"{topic}: consumers and the markers disagree on {first}")

    def _check_commit(
        self, topic: str, transaction: Transaction, last: Transaction, era: int
    ) -> None:
        """Check a part that a marker commits in `era`. `last` is the marker's last transaction."""
        run, settings = transaction.run, self._world.settings
        if last.run is not run:
            raise Violation(f"{topic}: {last.run.name} commits {transaction}, its predecessor")
        if transaction.commit_era is not None:
            return
        later = self._world.transactions[transaction.number :]
        commits = [t for t in later if t.run.index == run.index and t.commit_era is not None]
        if any(other.run is run and other.commit_era == era for other in commits):
            effect, is_allowed = "a survivor commits too much", True
        elif settings.protocol == 1:
            effect, is_allowed = "replayed marker, protocol 1", True
        else:
            effect, is_allowed = "replayed marker, protocol 2", False
        self._excuse(
            effect,
            is_allowed and transaction.era < era,
            f"{topic}: consumers receive {transaction}, which nobody committed ({effect})",
        )

    def _check_hanging(self, topic: str, transaction: Transaction) -> None:
        is_allowed = self._may_lose(transaction.era)
        self._excuse("a transaction hangs", is_allowed, f"{topic}: {transaction} hangs")

    def _check_parts(self, transaction: Transaction, stored: dict[str, set[Transaction]]) -> None:
        """Check that acknowledged parts are stored, and that a commit has all its parts."""
        is_visible = any(transaction in self._visible[topic] for topic in WRITTEN)
        is_committed = transaction.is_committed or (is_visible and self._world.settings.durable)
        for topic in WRITTEN:
            if topic in transaction.acknowledged and transaction not in stored[topic]:
                self._excuse(
                    "a part is lost",
                    self._may_lose(transaction.acknowledged[topic]),
                    f"{topic}: the acknowledged part of {transaction} is lost",
                )
            elif is_committed and transaction not in self._visible[topic]:
                self._excuse(
                    "a commit is lost",
                    self._may_lose(transaction.era),
                    f"{topic}: {transaction} is committed, but consumers do not receive it",
                )

    def _check_repeats(self, topic: str) -> None:
        """Output may be repeated only if a cut has removed the offset of its first transaction."""
        by_input: dict[tuple[int, bytes], list[Transaction]] = defaultdict(list)
        for transaction in self._visible[topic]:
            for record in transaction.inputs:
                by_input[record.offset, record.value].append(transaction)
        for (offset, _), transactions in by_input.items():
            for first, second in itertools.pairwise(transactions):
                is_stray = first.commit_era is None or second.commit_era is None
                is_offset_lost = first not in self._visible[OFFSETS_TOPIC] and self._may_lose(
                    first.era
                )
                self._excuse(
                    "repeated output",
                    is_stray or is_offset_lost or self._is_rewound(first, second),
                    f"{topic}: {first} and {second} both have the input at {offset}",
                )

    def _is_rewound(self, first: Transaction, second: Transaction) -> bool:
        """Return whether an excused marker has committed an older offset between the two."""
        return any(
            other.commit_era is None and first.number < other.number < second.number
            for other in self._visible[OFFSETS_TOPIC]
        )

    def _check_skips(self, index: int, batches: list[Decoded]) -> None:
        """Each input is in a commit, unless the group's offset has survived its record."""
        commits = [
            transaction
            for transaction in self._world.transactions
            if transaction.run.index == index
            and (transaction.is_committed or transaction in self._visible[OFFSETS_TOPIC])
        ]
        transformed = {(record.offset, record.value) for t in commits for record in t.inputs}
        for batch in batches:
            (record,) = batch.records
            if (record.offset, record.value) not in transformed:
                era = self._world.era_of(INPUT, record.offset, batch.header.crc)
                is_passed = any(
                    t.era < era and t.inputs[-1].offset >= record.offset for t in commits
                )
                self._excuse(
                    "a group skips an input",
                    is_passed,
                    f"{INPUT}-{index}: no commit has the input at {record.offset}",
                )
