"""Sends the records of dead letters back to their partitions.

- Records and the offsets of their letters are committed in one transaction. A call that is killed
  therefore neither loses nor repeats a record.
- A call fences earlier calls for the same topic before it reads the committed offsets.
- The end of every partition is fixed before the first record is sent. A record that fails again
  at once waits for the next call.
"""

import hashlib
from collections import Counter, OrderedDict
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.errors import ProducerFencedError, TransactionAbortableError
from ottla.client.fetcher import ConsumerRecord
from ottla.client.leaders import TopicPartition
from ottla.client.model import GroupMetadata
from ottla.client.options import ClientOptions
from ottla.client.transactional_producer import TransactionalProducer
from ottla.core.errors import OttlaError, ProtocolError
from ottla.dead_letters.names import retry_group
from ottla.dead_letters.originals import Original, Originals, UnsendableError
from ottla.dead_letters.reader import Reader, starting_at

TRANSACTION_LETTERS_MAX = 200
TRANSACTION_BYTES = 4 * 1024 * 1024  # the record that reaches this size is the last one
REMEMBERED_RECORDS_MAX = 100_000
PROBLEMS_MAX = 100
_DEFAULT_OFFSETS_RETENTION_MINUTES = 7 * 24 * 60


@dataclass(frozen=True, slots=True)
class Selection:
    """The letters to retry, as the options of `ottla dlt retry` select them."""

    topic: str
    partition: int | None = None
    letters_max: int | None = None
    allowed_topics: Collection[str] = ()
    skip_unsendable: bool = False
    include_old: bool = False


@dataclass(frozen=True, slots=True)
class Problem:
    """An unsendable letter."""

    partition: int
    offset: int
    reason: str


@dataclass(slots=True)
class Report:
    """What is committed, or what a dry run would commit. `problems` has only the first ones."""

    sent: Counter[TopicPartition] = field(default_factory=Counter)
    without_headers: int = 0
    duplicates: int = 0
    unsendable: int = 0
    problems: list[Problem] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Step:
    """Moves the committed offset of a partition of the dead letter topic to `next_offset`."""

    key: TopicPartition
    next_offset: int
    record: Original | None = None
    problem: Problem | None = None
    is_duplicate: bool = False


def retry(
    bootstrap: str, options: ClientOptions, selection: Selection, report: Report, *, execute: bool
) -> None:
    """Retry the waiting letters. `report` is valid after an exception too."""
    with ExitStack() as stack:
        reader = stack.enter_context(Reader(bootstrap, options))
        lookup = stack.enter_context(Reader(bootstrap, options))
        ranges = reader.ranges(selection.topic, selection.partition)
        group = retry_group(selection.topic)
        producer = None
        if execute:
            # A record may fit its topic only if it is compressed. Every client can read gzip.
            producer = TransactionalProducer(
                bootstrap, transactional_id=group, compression="gzip", options=options
            )
            stack.enter_context(producer).init_transactions()
        retried = reader.retried(selection.topic, require_stable=execute)
        if not selection.include_old:
            firsts = (next(reader.read(k, v), None) for k, v in ranges.items() if k not in retried)
            _refuse_forgotten(bootstrap, options, filter(None, firsts))
        waiting = {key: starting_at(one, retried.get(key, 0)) for key, one in ranges.items()}
        originals = Originals(lookup, selection.allowed_topics)
        for steps in _transactions(_steps(reader, originals, waiting, selection)):
            if producer is not None:
                _commit(producer, group, steps)
            _count(report, steps)


def _refuse_forgotten(
    bootstrap: str, options: ClientOptions, letters: Iterable[ConsumerRecord]
) -> None:
    """Committed offsets expire. A letter that is older than their retention may be retried."""
    oldest = min(letters, key=lambda letter: letter.timestamp, default=None)
    if oldest is None:
        return
    minutes = _offsets_retention_minutes(bootstrap, options)
    if options.clock.timestamp_ms() - oldest.timestamp > minutes * 60_000:
        raise OttlaError(
            f"the letter at offset {oldest.offset} of {oldest.topic}-{oldest.partition} may have "
            f"been retried already: the cluster remembers retries for only {minutes / 1440:.3g} "
            "days (offsets.retention.minutes); add --include-old to send older letters too"
        )


def _offsets_retention_minutes(bootstrap: str, options: ClientOptions) -> int:
    with Admin(bootstrap, options=options) as admin:
        try:
            broker_id = admin.describe_cluster().brokers[0].broker_id
            entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)))
        except ProtocolError:  # Few users may read the settings of a broker.
            entries = []
    values = {entry.name: entry.value for entry in entries}
    return int(values.get("offsets.retention.minutes") or _DEFAULT_OFFSETS_RETENTION_MINUTES)


def _steps(
    reader: Reader, originals: Originals, waiting: dict[TopicPartition, range], selection: Selection
) -> Iterator[_Step]:
    seen: OrderedDict[bytes, None] = OrderedDict()
    count = 0
    for key, offsets in waiting.items():
        for letter in reader.read(key, offsets):
            if count == selection.letters_max:
                return
            try:
                record = originals.restore(letter)
            except UnsendableError as error:
                problem = Problem(letter.partition, letter.offset, str(error))
                if not selection.skip_unsendable:
                    yield _Step(key, letter.offset, problem=problem)
                    break
                yield _Step(key, letter.offset + 1, problem=problem)
            else:
                if _remember(seen, record):
                    yield _Step(key, letter.offset + 1, record)
                else:
                    yield _Step(key, letter.offset + 1, is_duplicate=True)
            count += 1
        else:
            # This passes the last transaction marker, and renews an offset before it expires.
            yield _Step(key, max(offsets.start, offsets.stop))


def _remember(seen: OrderedDict[bytes, None], record: Original) -> bool:
    """Return whether the record is new.

    If two groups fail on a record, it has two letters. Sending both would double the letters with
    every retry, because both groups receive both copies.
    """
    if record.offset is None:
        return True
    digest = hashlib.sha256(repr(record).encode()).digest()
    if digest in seen:
        return False
    seen[digest] = None
    if len(seen) > REMEMBERED_RECORDS_MAX:
        seen.popitem(last=False)
    return True


def _transactions(steps: Iterable[_Step]) -> Iterator[list[_Step]]:
    """Collect steps first, so that no transaction stays open while letters are read."""
    collected: list[_Step] = []
    size_bytes = 0
    for step in steps:
        collected.append(step)
        if record := step.record:
            size_bytes += len(record.key or b"") + len(record.value or b"")
            size_bytes += sum(len(name) + len(value or b"") for name, value in record.headers)
        if len(collected) >= TRANSACTION_LETTERS_MAX or size_bytes >= TRANSACTION_BYTES:
            yield collected
            collected, size_bytes = [], 0
    if collected:
        yield collected


def _commit(producer: TransactionalProducer, group: str, steps: list[_Step]) -> None:
    try:
        producer.begin()
        # Offsets first: a missing right on the group then leaves no aborted records behind.
        offsets = {step.key: step.next_offset for step in steps}
        producer.send_offsets_to_transaction(offsets, GroupMetadata(group))
        for step in steps:
            if one := step.record:
                topic, partition = one.destination
                producer.send(topic, one.value, one.key, partition=partition, headers=one.headers)
        producer.commit()
    except ProducerFencedError as error:
        raise OttlaError(
            "another 'ottla dlt retry' has taken over this topic, or the transaction timed out; "
            "'ottla dlt show' prints the letters that still wait"
        ) from error
    except TransactionAbortableError as error:
        reason = str(error).partition("; abort()")[0]  # the rest is advice for programmers
        raise OttlaError(f"{reason}; the letters of this transaction still wait") from error


def _count(report: Report, steps: list[_Step]) -> None:
    for step in steps:
        report.duplicates += step.is_duplicate
        if step.record:
            report.sent[step.record.destination] += 1
            report.without_headers += step.record.has_lost_headers
        if step.problem:
            report.unsendable += 1
            if len(report.problems) < PROBLEMS_MAX:
                report.problems.append(step.problem)
