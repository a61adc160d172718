"""Sends failed records back to their original partitions, for `ottla dlt retry`.

A *letter* is a record in a dead letter topic. It *waits* until it has been retried or skipped. A
*call* is one run of `retry`.

- Records and the offsets of their letters are committed in one transaction. A call that is killed
  therefore neither loses nor repeats a record.
- A call fences earlier calls for the same topic before it reads the committed offsets.
- The end of every partition is fixed before the first record is sent. A record that fails again at
  once waits for the next call.
- Letters that are not selected keep waiting, even if later letters are retried (progress.py).

A retry writes with the operator's rights, but any producer of the dead letter topic can name a
destination in a header. So a topic is not even looked up unless it is allowed.
"""

import hashlib
from collections import Counter, OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.errors import ProducerFencedError, TransactionAbortableError
from ottla.client.model import GroupMetadata
from ottla.client.options import ClientOptions
from ottla.client.transactional_producer import TransactionalProducer
from ottla.core.errors import DecodeError, ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import topic_name_fault
from ottla.dead_letters.failure import Failure, read_failure
from ottla.dead_letters.headers import Header, retry_group, source_topic
from ottla.dead_letters.progress import METADATA_CHARACTERS_MAX, Progress
from ottla.dead_letters.reader import Reader, starting_at

TRANSACTION_LETTERS_MAX = 200
TRANSACTION_BYTES = 4 * 1024 * 1024  # the record that reaches this size is the last one
REMEMBERED_RECORDS_MAX = 100_000
"""The most sent records that one call remembers, to detect duplicate letters."""
PROBLEMS_MAX = 100
_DEFAULT_OFFSETS_RETENTION_MINUTES = 7 * 24 * 60
_TOO_MANY_GAPS_MESSAGE = (
    "the cluster cannot remember more retried letters between waiting ones; retry the oldest "
    "waiting letters of this partition first"
)


class UnsendableError(OttlaError):
    """The record of a letter cannot be sent. The message is the reason."""


@dataclass(frozen=True, slots=True)
class Original:
    """The original record of a dead letter, and the partition to which a retry sends it."""

    destination: TopicPartition
    offset: int | None
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]
    has_lost_headers: bool = False


class Originals:
    """Restores the original records of dead letters.

    A record may return to the topic that the name of its dead letter topic suggests, or to one of
    `allowed_topics`.
    """

    def __init__(self, reader: Reader, allowed_topics: Collection[str]) -> None:
        self._reader = reader
        self._allowed_topics = allowed_topics
        self._ranges: dict[TopicPartition, range] = {}

    def restore(self, letter: ConsumerRecord) -> Original:
        """Return the original record of a letter.

        Raises UnsendableError, and the errors of the client.
        """
        failure = read_failure(letter.headers)
        destination = self._destination(letter, failure)
        if failure.has_whole_record:
            return Original(destination, failure.offset, letter.key, letter.value, failure.headers)
        return self._read_original(letter, failure, destination)

    def _destination(self, letter: ConsumerRecord, failure: Failure) -> TopicPartition:
        """Return the partition that the letter names.

        Raises UnsendableError if it is not allowed.
        """
        topic = failure.topic
        if topic is None or topic_name_fault(topic):
            raise UnsendableError("the header of the original topic is missing or damaged")
        if failure.partition is None:
            raise UnsendableError("the header of the original partition is missing or damaged")
        if topic == letter.topic:
            raise UnsendableError("the letter names the dead letter topic itself")
        if topic.startswith("__"):
            raise UnsendableError(f"the letter names the internal topic '{topic}'")
        if topic != source_topic(letter.topic) and topic not in self._allowed_topics:
            raise UnsendableError(
                f"the letter names topic '{topic}'; if you expect that, add --allow-topic {topic}"
            )
        try:
            partitions = self._reader.partitions(topic)
        except ProtocolError as error:
            if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise
            raise UnsendableError(f"topic '{topic}' does not exist") from None
        if failure.partition >= len(partitions):
            raise UnsendableError(f"topic '{topic}' has no partition {failure.partition}")
        return topic, failure.partition

    def _read_original(
        self, letter: ConsumerRecord, failure: Failure, key: TopicPartition
    ) -> Original:
        """Read the original record from its topic, because the letter lacks a part of it."""
        offset = failure.offset
        if offset is None:
            raise UnsendableError("the header of the original offset is missing or damaged")
        if key not in self._ranges:
            self._ranges |= self._reader.ranges(*key)
        has_copy = failure.is_share_group and (letter.key, letter.value) != (None, None)
        if offset < self._ranges[key].start:
            if has_copy:
                return Original(key, offset, letter.key, letter.value, (), has_lost_headers=True)
            raise UnsendableError("the original record is deleted, and the letter has no copy")
        wanted = range(offset, min(offset + 1, self._ranges[key].stop))
        try:
            record = next(self._reader.read(key, wanted), None)
        except DecodeError as error:
            raise UnsendableError(str(error)) from None
        # The offset is inside the log, but has no committed record. Do not send the letter's copy
        # instead: that would revive a record that was aborted, or replaced by a newer one.
        if record is None:
            raise UnsendableError(f"{key[0]}-{key[1]} has no committed record at offset {offset}")
        differs = has_copy and (record.key, record.value) != (letter.key, letter.value)
        if differs or failure.timestamp_ms not in (None, record.timestamp):
            raise UnsendableError(f"{key[0]}-{key[1]} has another record at offset {offset}")
        return Original(key, offset, record.key, record.value, record.headers)


@dataclass(frozen=True, slots=True)
class Selection:
    """The letters to retry, as the options of `ottla dlt retry` select them."""

    topic: str
    partition: int | None = None
    letters_max: int | None = None
    allowed_topics: Collection[str] = ()
    skip_unsendable: bool = False
    include_old: bool = False
    offsets: Mapping[int, Collection[int]] | None = None
    """The offsets of the selected letters, by partition.

    If this is None, any offset is selected.
    """
    matches: Callable[[ConsumerRecord], bool] | None = None

    def has(self, letter: ConsumerRecord) -> bool:
        """Return whether this selection includes the dead letter."""
        is_chosen = self.offsets is None or letter.offset in self.offsets.get(letter.partition, ())
        return is_chosen and (self.matches is None or self.matches(letter))


@dataclass(frozen=True, slots=True)
class Problem:
    """A dead letter whose record cannot be sent again, and the reason."""

    partition: int
    offset: int
    reason: str


@dataclass(slots=True)
class Report:
    """What a retry has committed, or what a dry run would commit.

    `problems` has only the first `PROBLEMS_MAX` problems.
    """

    sent: Counter[TopicPartition] = field(default_factory=Counter)
    without_headers: int = 0
    """The number of records that were sent without their headers, because only the letter's copy
    was left.
    """
    duplicates: int = 0
    unsendable: int = 0
    problems: list[Problem] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _RetryStep:
    """One step of a retry, which commits `progress` for a partition of the dead letter topic."""

    key: TopicPartition
    progress: Progress
    record: Original | None = None
    problem: Problem | None = None
    is_duplicate: bool = False


def retry(
    bootstrap: str, options: ClientOptions, selection: Selection, report: Report, *, execute: bool
) -> None:
    """Retry the waiting letters. `report` is valid after an exception too."""
    with ExitStack() as stack:
        reader = stack.enter_context(Reader(bootstrap, options))
        originals_reader = stack.enter_context(Reader(bootstrap, options))
        ranges = reader.ranges(selection.topic, selection.partition)
        if (selected_offsets := selection.offsets) is not None:
            ranges = {
                (topic, index): range(
                    offsets.start, min(offsets.stop, max(selected_offsets[index]) + 1)
                )
                for (topic, index), offsets in ranges.items()
                if selected_offsets.get(index)
            }
        group = retry_group(selection.topic)
        producer = None
        if execute:
            # A record may fit its topic only if it is compressed. Every client can read gzip.
            producer = TransactionalProducer(
                bootstrap, transactional_id=group, compression="gzip", options=options
            )
            stack.enter_context(producer).init_transactions()
        retried = reader.progress(selection.topic, require_stable=execute)
        if not selection.include_old:
            first_letters = (
                next(reader.read(k, v), None) for k, v in ranges.items() if k not in retried
            )
            _check_offsets_retention(bootstrap, options, filter(None, first_letters))
        originals = Originals(originals_reader, selection.allowed_topics)
        for steps in _group_into_transactions(
            _plan_retry_steps(reader, originals, ranges, retried, selection)
        ):
            if producer is not None:
                _commit(producer, group, steps)
            _add_to_report(report, steps)


def _check_offsets_retention(
    bootstrap: str, options: ClientOptions, letters: Iterable[ConsumerRecord]
) -> None:
    """Raise OttlaError if a letter is older than the retention of committed offsets.

    Committed offsets expire, so such a letter may have been retried already.
    """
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


def _plan_retry_steps(
    reader: Reader,
    originals: Originals,
    ranges: Mapping[TopicPartition, range],
    retried: Mapping[TopicPartition, Progress],
    selection: Selection,
) -> Iterator[_RetryStep]:
    """Yield a step for each selected waiting letter, and one at the end of each partition.

    A letter that cannot be sent ends the work on its partition, unless the selection skips such
    letters.
    """
    sent_digests: OrderedDict[bytes, None] = OrderedDict()
    letter_count = 0
    for key, offsets in ranges.items():
        progress = retried.get(key, Progress())
        # All letters from this offset up to the current one are done. It stays 0 until an
        # unselected letter is passed.
        done_from = 0
        for letter in reader.read(key, starting_at(offsets, progress.offset)):
            if progress.is_done(letter.offset):
                continue
            if not selection.has(letter):
                done_from = letter.offset + 1
                continue
            if letter_count == selection.letters_max:
                return
            progress_after = progress.with_done(range(done_from, letter.offset + 1))
            if done_from and len(progress_after.metadata) > METADATA_CHARACTERS_MAX:
                yield _RetryStep(
                    key, progress, problem=Problem(key[1], letter.offset, _TOO_MANY_GAPS_MESSAGE)
                )
                break
            try:
                record = originals.restore(letter)
            except UnsendableError as error:
                problem = Problem(letter.partition, letter.offset, str(error))
                if not selection.skip_unsendable:
                    progress_before = (
                        progress if done_from else progress.with_done(range(letter.offset))
                    )
                    yield _RetryStep(key, progress_before, problem=problem)
                    break
                yield _RetryStep(key, progress_after, problem=problem)
            else:
                if _add_if_new(sent_digests, record):
                    yield _RetryStep(key, progress_after, record)
                else:
                    yield _RetryStep(key, progress_after, is_duplicate=True)
            progress = progress_after
            letter_count += 1
        else:
            # Commit once more at the end of the partition. This moves the offset past a final
            # transaction marker, and renews the committed offset so that it does not expire.
            end = max(offsets.start, offsets.stop)
            yield _RetryStep(key, progress if done_from else progress.with_done(range(end)))


def _add_if_new(seen: OrderedDict[bytes, None], record: Original) -> bool:
    """Add the record to `seen`, and return whether it is new.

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


def _group_into_transactions(steps: Iterable[_RetryStep]) -> Iterator[list[_RetryStep]]:
    """Yield the steps of each transaction as a list.

    The steps are collected first, so that no transaction stays open while letters are read.
    """
    collected: list[_RetryStep] = []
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


def _commit(producer: TransactionalProducer, group: str, steps: list[_RetryStep]) -> None:
    try:
        producer.begin()
        # Send the offsets first. If the user lacks the permission for the group, the transaction
        # then fails before it has written any record.
        latest = {step.key: step.progress for step in steps}
        producer.send_offsets_to_transaction(
            {key: progress.offset for key, progress in latest.items()},
            GroupMetadata(group),
            {key: progress.metadata for key, progress in latest.items()},
        )
        for step in steps:
            if record := step.record:
                topic, partition = record.destination
                producer.send(
                    topic, record.value, record.key, partition=partition, headers=record.headers
                )
        producer.commit()
    except ProducerFencedError as error:
        raise OttlaError(
            "another 'ottla dlt retry' has taken over this topic, or the transaction timed out; "
            "'ottla dlt show' prints the letters that still wait"
        ) from error
    except TransactionAbortableError as error:
        raise OttlaError(f"{error.problem}; the letters of this transaction still wait") from error


def _add_to_report(report: Report, steps: list[_RetryStep]) -> None:
    for step in steps:
        report.duplicates += step.is_duplicate
        if step.record:
            report.sent[step.record.destination] += 1
            report.without_headers += step.record.has_lost_headers
        if step.problem:
            report.unsendable += 1
            if len(report.problems) < PROBLEMS_MAX:
                report.problems.append(step.problem)
