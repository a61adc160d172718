"""Sends failed records back to their original partitions, for `ottla dlt retry`.

A *letter* is a record in a dead letter topic. It *waits* until it has been retried or skipped. A
*call* is one run of `retry`.

- Records and the offsets of their letters are committed in one transaction. A call that is killed
  therefore neither loses nor repeats a record.
- A call fences earlier calls for the same topic before it reads the committed offsets.
- The end of every partition is fixed before the first record is sent. A record that fails again at
  once waits for the next call.
- Letters that are not selected keep waiting, even if later letters are retried (progress.py).
- A record names the groups that it is meant for (redelivery.py). Their letters, which are
  *siblings*, are all finished in the record's transaction, whether or not they are selected. So a
  group is named once for each failure, however the letters are divided among calls.
- A letter keeps waiting if its record would replace a newer value in a compacted topic
  (compaction.py).
- A record that is read from its topic is sent only if it is the letter's own. Another record can
  have its offset, for example if the topic was created again.

A retry writes with the operator's rights, but any producer of the dead letter topic can name a
destination in a header. So a topic is not even looked up unless it is allowed.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Literal

from ottla.client.admin import Admin
from ottla.client.administration.features import finalized_level
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.errors import DeliveryError, ProducerFencedError, TransactionAbortableError
from ottla.client.inspection.survey import topic_settings
from ottla.client.model import GroupMetadata, IsolationLevel
from ottla.client.options import ClientOptions
from ottla.client.producing.transaction_state import meaning_of_lost_records
from ottla.client.transactional_producer import TransactionalProducer
from ottla.core.configs.config_spec import split_list
from ottla.core.errors import DecodeError, ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import topic_name_fault, uuid_text
from ottla.core.levels import Level
from ottla.dead_letters import redelivery
from ottla.dead_letters.compaction import NewestValues, UncheckedError
from ottla.dead_letters.failure import Failure, has_copy, read_failure
from ottla.dead_letters.headers import Header, retry_group, source_topic
from ottla.dead_letters.progress import METADATA_CHARACTERS_MAX, Progress
from ottla.dead_letters.reader import Reader, starting_at

TRANSACTION_LETTERS_MAX = 200
TRANSACTION_BYTES = 4 * 1024 * 1024  # the record that reaches this size is the last one
REMEMBERED_RECORDS_MAX = 100_000
"""The most records for which a call looks up siblings and newer values at a time."""
SIBLINGS_MAX = 20
"""The most letters that one record finishes. Further ones get a record of their own."""
_SIBLING_METADATA_CHARACTERS_MAX = METADATA_CHARACTERS_MAX * 3 // 4
"""Siblings leave some of a commit's metadata for the selected letters."""
PROBLEMS_MAX = 100
_DEFAULT_OFFSETS_RETENTION_MINUTES = 7 * 24 * 60
_TOO_MANY_GAPS_MESSAGE = (
    "the cluster cannot remember more retried letters between waiting ones; retry the oldest "
    "waiting letters of this partition first"
)


class UnsendableError(OttlaError):
    """The record of a letter cannot be sent. The message is the reason."""

    def __init__(self, reason: str, topic_to_allow: str | None = None) -> None:
        super().__init__(reason)
        self.topic_to_allow = topic_to_allow


@dataclass(frozen=True, slots=True)
class Original:
    """The original record of a dead letter, and the partition to which a retry sends it."""

    destination: TopicPartition
    offset: int | None
    """The record's offset in `destination`, or None if it is unknown or was in an earlier topic."""
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]
    has_lost_headers: bool = False


class Originals:
    """Restores the original records of dead letters.

    A record may return to the topic that the name of its dead letter topic suggests, or to one of
    `allowed_topics`.
    """

    def __init__(self, admin: Admin, reader: Reader, allowed_topics: Collection[str]) -> None:
        self._admin = admin
        self._reader = reader
        self._allowed_topics = allowed_topics
        self._ranges: dict[TopicPartition, range] = {}
        self._same_log_since_ms: dict[TopicPartition, int] = {}

    def restore(self, letter: ConsumerRecord) -> Original:
        """Return the original record of a letter.

        Raises UnsendableError, and the errors of the client.
        """
        failure = read_failure(letter.headers)
        destination = self._destination(letter, failure)
        if failure.has_whole_record and not failure.is_share_group:
            return Original(destination, failure.offset, letter.key, letter.value, failure.headers)
        return self._read_original(letter, failure, destination)

    def has_same_offset(self, letter: ConsumerRecord, original: Original) -> bool:
        """Return False if the letter's offset belongs to another record, or to none yet.

        That happens if the topic was created again. After one letter has passed, the later letters
        about its partition pass without a lookup. So does a letter whose offset cannot be read.
        """
        key, offset = original.destination, original.offset
        if offset is None or offset >= self._range(key).stop:
            return False
        if letter.timestamp >= self._same_log_since_ms.get(key, letter.timestamp + 1):
            return True
        record = None
        if offset in self._range(key):
            with suppress(DecodeError, ProtocolError):
                record = next(self._reader.read(key, range(offset, offset + 1)), None)
        if (
            record is not None
            and record.timestamp != read_failure(letter.headers).timestamp_ms
            and (record.key, record.value) != (original.key, original.value)
        ):
            return False
        self._same_log_since_ms[key] = letter.timestamp
        return True

    def _range(self, key: TopicPartition) -> range:
        if key not in self._ranges:
            self._ranges |= self._reader.ranges(*key)
        return self._ranges[key]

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
                f"the letter names topic '{topic}', which is not allowed yet", topic_to_allow=topic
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
        """Read the original record from its topic. Use a share group's copy if that is deleted."""
        offset = failure.offset
        if offset is None:
            raise UnsendableError("the header of the original offset is missing or damaged")
        is_copied = has_copy(failure, letter.key, letter.value)
        is_new_topic = self._is_new_topic(letter, failure, key[0])
        if is_new_topic or offset < self._range(key).start:
            if is_copied:
                return Original(
                    key,
                    None if is_new_topic else offset,
                    letter.key,
                    letter.value,
                    failure.headers,
                    has_lost_headers=not (failure.has_whole_record or failure.headers),
                )
            if is_new_topic:
                raise UnsendableError(
                    f"topic '{key[0]}' was created again, and the letter has no copy"
                )
            raise UnsendableError("the original record is deleted, and the letter has no copy")
        wanted = range(offset, min(offset + 1, self._range(key).stop))
        try:
            record = next(self._reader.read(key, wanted), None)
        except DecodeError as error:
            raise UnsendableError(str(error)) from None
        # The offset is inside the log, but has no committed record. Do not send the letter's copy
        # instead: that would revive a record that was aborted, or replaced by a newer one.
        if record is None:
            raise UnsendableError(f"{key[0]}-{key[1]} has no committed record at offset {offset}")
        differs = is_copied and (record.key, record.value) != (letter.key, letter.value)
        differs |= is_copied and failure.has_whole_record and record.headers != failure.headers
        if differs or failure.timestamp_ms not in (None, record.timestamp):
            raise UnsendableError(f"{key[0]}-{key[1]} has another record at offset {offset}")
        is_identified = is_copied or (failure.topic_id, failure.timestamp_ms) != (None, None)
        if not is_identified and record.timestamp > letter.timestamp:
            raise UnsendableError(
                f"the record at offset {offset} of {key[0]}-{key[1]} is newer than the letter, so "
                "the topic may have been created again; if it is the right record, copy it with "
                "'ottla consume' and 'ottla produce'"
            )
        return Original(key, offset, record.key, record.value, record.headers)

    def _is_new_topic(self, letter: ConsumerRecord, failure: Failure, topic: str) -> bool:
        """Return True if the letter is known to be about an earlier topic of this name."""
        if failure.topic_id is not None:
            current = self._admin.cluster.topic(topic, wait_ms=0)
            return failure.topic_id != uuid_text(current.topic_id)
        if failure.timestamp_ms is not None:  # It identifies the record of a listener's letter.
            return False
        deleted_ms = self._deletion_timestamps_ms.get(topic)
        return deleted_ms is not None and deleted_ms > letter.timestamp

    @cached_property
    def _deletion_timestamps_ms(self) -> dict[str, int]:
        """When a topic of each name was last deleted, as far as the cluster still reports it."""
        try:
            deleted_topics = self._admin.list_deleted_topics()
        except ProtocolError:  # The user may lack the right.
            return {}
        return {topic.name: topic.deleted_timestamp_ms for topic in deleted_topics}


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
    include_superseded: bool = False
    skip_superseded: bool = False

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
    outcome: Literal["skipped", "held_back", "stops_partition"]
    """A skipped letter is finished. Otherwise the letter keeps waiting, and with
    `stops_partition` the later letters of its partition do too.
    """
    topic_to_allow: str | None = None
    """The letter's destination, if the reason is that it is not among the allowed topics."""


@dataclass(slots=True)
class Report:
    """What a retry has committed, or what a dry run would commit.

    `problems` has the first `PROBLEMS_MAX` problems, and each problem that stops a partition.
    """

    sent: Counter[TopicPartition] = field(default_factory=Counter)
    without_headers: int = 0
    """The number of records that were sent without their headers, because only the letter's copy
    was left.
    """
    duplicates: int = 0
    unsendable: int = 0
    problems: list[Problem] = field(default_factory=list)
    held_back: int = 0
    """The number of letters that keep waiting because their keys may have newer values."""
    overwriting: int = 0
    """The number of records that could replace newer values. Only a dry run counts them."""
    skipped_superseded: int = 0
    skipped_unsendable: int = 0
    unconfirmed: int = 0
    """The number of records in a last transaction whose outcome is unknown. `sent` omits them.

    Either all of them are sent and their letters are finished, or all their letters still wait.
    """

    @property
    def skipped(self) -> int:
        """The number of letters that are finished without sending their records."""
        return self.skipped_superseded + self.skipped_unsendable

    @property
    def is_stopped(self) -> bool:
        """Whether a letter that cannot be sent has stopped its partition."""
        return self.unsendable > self.skipped_unsendable


@dataclass(frozen=True, slots=True)
class RetryStep:
    """One step of a retry, which commits `progress` for partitions of the dead letter topic."""

    progress: Mapping[TopicPartition, Progress]
    record: Original | None = None
    problem: Problem | None = None
    duplicates: int = 0
    is_skipped_superseded: bool = False
    may_overwrite: bool = False
    finished_letter: tuple[int, int] | None = None
    """The partition and offset of the selected letter that this step sends or skips."""

    @property
    def is_held_back(self) -> bool:
        return self.problem is not None and self.problem.outcome == "held_back"


@dataclass(slots=True)
class _Siblings:
    """The waiting letters about one record, and the groups for which this call has sent it."""

    letters: list[tuple[int, int, str | None]] = field(default_factory=list)
    """The partition, offset and group of each letter."""
    sent_for: tuple[str | None, ...] = ()


def retry(
    bootstrap: str,
    options: ClientOptions,
    selection: Selection,
    report: Report,
    *,
    execute: bool,
    before_commit: Callable[[list[RetryStep]], None] | None = None,
    delivery_seconds: float = 120.0,
) -> None:
    """Retry the waiting letters. `report` is valid after an exception too.

    `before_commit` receives the steps of each transaction, also in a dry run. If it raises an
    exception, that transaction does not begin.
    """
    if selection.include_superseded and selection.skip_superseded:
        raise OttlaError("superseded letters can be included or skipped, but not both")
    with ExitStack() as stack:
        admin = stack.enter_context(Admin(bootstrap, options=options))
        reader, survey_reader, originals_reader = (
            stack.enter_context(Reader(bootstrap, options)) for _ in range(3)
        )
        uncommitted_reader = stack.enter_context(
            Reader(bootstrap, options, IsolationLevel.READ_UNCOMMITTED)
        )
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
                bootstrap,
                transactional_id=group,
                compression="gzip",
                delivery_seconds=delivery_seconds,
                options=options,
            )
            stack.enter_context(producer).init_transactions()
        retried = reader.progress(selection.topic, require_stable=execute)
        if not selection.include_old and _may_forget_retries(admin):
            first_letters = (
                next(reader.read(k, v), None) for k, v in ranges.items() if k not in retried
            )
            _check_offsets_retention(admin, filter(None, first_letters))
        planner = _Planner(
            admin,
            selection,
            retried,
            survey_reader,
            originals_reader,
            uncommitted_reader,
            is_dry_run=not execute,
        )
        for steps in _group_into_transactions(planner.steps(reader, ranges)):
            if before_commit is not None:
                before_commit(steps)
            if producer is not None and any(step.progress for step in steps):
                _commit(producer, group, steps, report)
            _add_to_report(report, steps)
            planner.newest_values.expire()


def _may_forget_retries(admin: Admin) -> bool:
    """Return whether the offsets of a retry group expire in this cluster."""
    return finalized_level(admin.cluster) < Level.LASTING_RETRY_OFFSETS


def _check_offsets_retention(admin: Admin, letters: Iterable[ConsumerRecord]) -> None:
    """Raise OttlaError if a letter is older than the retention of committed offsets.

    Committed offsets expire, so such a letter may have been retried already.
    """
    oldest = min(letters, key=lambda letter: letter.timestamp, default=None)
    if oldest is None:
        return
    minutes = _offsets_retention_minutes(admin)
    if admin.cluster.options.clock.timestamp_ms() - oldest.timestamp > minutes * 60_000:
        raise OttlaError(
            f"the letter at offset {oldest.offset} of {oldest.topic}-{oldest.partition} may have "
            f"been retried already: the cluster remembers retries for only {minutes / 1440:.3g} "
            "days (offsets.retention.minutes); add --include-old to send older letters too"
        )


def _offsets_retention_minutes(admin: Admin) -> int:
    try:
        broker_id = admin.describe_cluster().brokers[0].broker_id
        entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker_id)))
    except ProtocolError:  # Few users may read the settings of a broker.
        entries = []
    values = {entry.name: entry.value for entry in entries}
    return int(values.get("offsets.retention.minutes") or _DEFAULT_OFFSETS_RETENTION_MINUTES)


class _Planner:
    """Decides what one call does with each selected letter."""

    def __init__(
        self,
        admin: Admin,
        selection: Selection,
        retried: Mapping[TopicPartition, Progress],
        survey_reader: Reader,
        originals_reader: Reader,
        uncommitted_reader: Reader,
        *,
        is_dry_run: bool,
    ) -> None:
        self._admin = admin
        self._selection = selection
        self._checks_keys = is_dry_run or not selection.include_superseded
        self._progress = dict(retried)
        self._survey_reader = survey_reader
        self._source_readers = originals_reader, uncommitted_reader
        self._originals = Originals(admin, originals_reader, selection.allowed_topics)
        self._all_ranges = survey_reader.ranges(selection.topic)
        self._cleanup_policies: dict[str, str | None] = {}
        self._siblings: dict[bytes, _Siblings] = {}
        self.newest_values = NewestValues(*self._source_readers)

    def steps(self, reader: Reader, ranges: Mapping[TopicPartition, range]) -> Iterator[RetryStep]:
        """Yield a step for each selected waiting letter, and one at the end of each partition.

        A letter that cannot be sent ends the work on its partition, unless the selection skips such
        letters.
        """
        selection, remaining, letter_count = self._selection, dict(ranges), 0
        for key, offsets in ranges.items():
            progress = self._progress.setdefault(key, Progress())
            # All letters from this offset up to the current one are done. It stays 0 until a
            # letter is passed that keeps waiting.
            done_from = 0
            for letter in reader.read(key, starting_at(offsets, progress.offset)):
                progress = self._progress[key]
                if progress.is_done(letter.offset):
                    continue
                if not selection.has(letter):
                    done_from = letter.offset + 1
                    continue
                if letter_count == selection.letters_max:
                    return
                if _identity(letter) not in self._siblings:
                    self._survey(remaining | {key: starting_at(offsets, letter.offset)})
                progress_after = progress.with_done(range(done_from, letter.offset + 1))
                if done_from and progress_after.required_characters > METADATA_CHARACTERS_MAX:
                    problem = Problem(
                        key[1], letter.offset, _TOO_MANY_GAPS_MESSAGE, "stops_partition"
                    )
                    yield RetryStep({key: progress}, problem=problem)
                    break
                try:
                    step = self._step(letter, progress_after)
                except UnsendableError as error:
                    problem = Problem(
                        letter.partition,
                        letter.offset,
                        str(error),
                        "skipped" if selection.skip_unsendable else "stops_partition",
                        error.topic_to_allow,
                    )
                    if not selection.skip_unsendable:
                        if not done_from:
                            self._progress[key] = progress.with_done(range(letter.offset))
                        yield RetryStep({key: self._progress[key]}, problem=problem)
                        break
                    step = RetryStep(
                        {key: progress_after.with_skipped(letter.offset)}, problem=problem
                    )
                self._progress |= step.progress
                if step.is_held_back:
                    done_from = letter.offset + 1
                else:
                    letter_count += 1
                    step = replace(step, finished_letter=(letter.partition, letter.offset))
                yield step
            else:
                # Commit once more at the end of the partition. This moves the offset past a final
                # transaction marker, and renews the committed offset where it can expire.
                if not done_from:
                    end = max(offsets.start, offsets.stop)
                    self._progress[key] = self._progress[key].with_done(range(end))
                yield RetryStep({key: self._progress[key]})
            del remaining[key]

    def _survey(self, ranges: Mapping[TopicPartition, range]) -> None:
        """Find the siblings of the next selected letters in `ranges`, and watch their keys."""
        self._siblings, self.newest_values = {}, NewestValues(*self._source_readers)
        waiting = self._survey_reader.waiting
        for letter in filter(self._selection.has, waiting(ranges, self._progress)):
            self._siblings[_identity(letter)] = _Siblings()
            with suppress(UnsendableError, ProtocolError):  # The letter's step reports these.
                record = self._originals.restore(letter)
                if record.key is not None and self._needs_check(record):
                    self.newest_values.watch(record.destination, record.key, record.offset)
            if len(self._siblings) >= REMEMBERED_RECORDS_MAX:
                break
        for letter in waiting(self._all_ranges, self._progress):
            siblings = self._siblings.get(_identity(letter))
            if siblings is not None and len(siblings.letters) < SIBLINGS_MAX:
                group = read_failure(letter.headers).group
                siblings.letters.append((letter.partition, letter.offset, group))

    def _step(self, letter: ConsumerRecord, progress_after: Progress) -> RetryStep:
        """Return the step for a letter. Raises UnsendableError.

        `progress_after` is the progress of the letter's partition if the letter is finished.
        """
        key = (letter.topic, letter.partition)
        progress = {key: progress_after}
        siblings = self._siblings.get(_identity(letter), _Siblings())
        groups = [read_failure(letter.headers).group]
        if groups[0] in siblings.sent_for:
            return RetryStep(progress, duplicates=1)
        record = self._originals.restore(letter)
        superseded_step = self._step_if_superseded(letter, record, progress_after)
        if superseded_step is not None and not self._selection.include_superseded:
            return superseded_step
        for index, offset, group in siblings.letters:
            other = (letter.topic, index)
            before = progress.get(other) or self._progress.get(other, Progress())
            after = before.with_done(range(offset, offset + 1))
            fits = after.required_characters <= _SIBLING_METADATA_CHARACTERS_MAX
            if fits and not before.is_done(offset):
                progress[other] = after
                groups.append(group)
        siblings.sent_for += tuple(groups)
        return RetryStep(
            progress,
            self._addressed(letter, record, groups),
            duplicates=len(groups) - 1,
            may_overwrite=superseded_step is not None,
        )

    def _step_if_superseded(
        self, letter: ConsumerRecord, record: Original, progress_after: Progress
    ) -> RetryStep | None:
        """Return the step for a record whose key may have a newer value, or else None."""
        if record.key is None or not self._needs_check(record):
            return None
        topic = record.destination[0]
        reason = f"its key has a newer value in the compacted topic '{topic}', or is deleted"
        timestamp_ms = read_failure(letter.headers).timestamp_ms
        try:
            if not self.newest_values.is_superseded(
                record.destination, record.key, record.value, record.offset, timestamp_ms
            ):
                return None
            if self._selection.skip_superseded and self._cleanup_policy(topic) is not None:
                progress = progress_after.with_skipped(letter.offset)
                key = (letter.topic, letter.partition)
                return RetryStep({key: progress}, is_skipped_superseded=True)
        except UncheckedError as error:
            reason = f"its key may have a newer value, which cannot be checked: {error}"
        if self._cleanup_policy(topic) is None:
            reason = (
                "it may replace a newer value of its key; to find out whether its topic is "
                f"compacted, you need describe-configs on topic:{topic}"
            )
        return RetryStep({}, problem=Problem(letter.partition, letter.offset, reason, "held_back"))

    def _addressed(
        self, letter: ConsumerRecord, record: Original, groups: list[str | None]
    ) -> Original:
        """Return the record with a header that names `groups`, in place of an earlier such header.

        If a group or the original offset is unknown, the record gets no header, so that every group
        handles it.
        """
        headers = [header for header in record.headers if header[0] != redelivery.HEADER]
        if (
            record.offset is not None
            and all(groups)
            and self._originals.has_same_offset(letter, record)
        ):
            addressed = redelivery.Redelivery(
                *record.destination,
                offset=record.offset,
                groups=sorted(set(filter(None, groups))),
                is_compacted=record.key is not None and self._may_be_compacted(record),
                checksum=redelivery.checksum(record.key, record.value),
            )
            headers.insert(0, addressed.header())
        return replace(record, headers=tuple(headers))

    def _needs_check(self, record: Original) -> bool:
        return self._checks_keys and self._may_be_compacted(record)

    def _may_be_compacted(self, record: Original) -> bool:
        policy = self._cleanup_policy(record.destination[0])
        return policy is None or "compact" in split_list(policy)

    def _cleanup_policy(self, topic: str) -> str | None:
        """Return the topic's `cleanup.policy`, or None if the user may not read it."""
        if topic not in self._cleanup_policies:
            settings = topic_settings(self._admin, [topic], ["cleanup.policy"])
            self._cleanup_policies[topic] = settings.get(topic, {}).get("cleanup.policy")
        return self._cleanup_policies[topic]


def _identity(letter: ConsumerRecord) -> bytes:
    """Return a digest that is equal for letters about the same record.

    If two groups fail on a record, it has two letters. Sending both would double the letters with
    every retry, because most consumers receive both copies.
    """
    failure = read_failure(letter.headers)
    if failure.offset is None:
        return b"%d:%d" % (letter.partition, letter.offset)
    place = (
        failure.topic,
        failure.topic_id,
        failure.partition,
        failure.offset,
        failure.timestamp_ms,
    )
    content = (letter.key, letter.value, failure.headers, failure.has_whole_record)
    return hashlib.sha256(repr((place, content)).encode()).digest()


def _group_into_transactions(steps: Iterable[RetryStep]) -> Iterator[list[RetryStep]]:
    """Yield the steps of each transaction as a list.

    The steps are collected first, so that no transaction stays open while letters are read.
    """
    collected: list[RetryStep] = []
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


def _commit(
    producer: TransactionalProducer, group: str, steps: list[RetryStep], report: Report
) -> None:
    """Commit the steps in one transaction. Sets `report.unconfirmed` if the outcome is unknown."""
    try:
        producer.begin()
        # Send the offsets first. If the user lacks the permission for the group, the transaction
        # then fails before it has written any record.
        latest = {key: progress for step in steps for key, progress in step.progress.items()}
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
        try:
            producer.flush()  # a failure up to here leaves no doubt
        except DeliveryError as error:
            raise meaning_of_lost_records(error) from error
        report.unconfirmed = sum(step.record is not None for step in steps)
        producer.commit()
        report.unconfirmed = 0
    except ProducerFencedError as error:
        raise OttlaError(
            "another 'ottla dlt retry' has taken over this topic, or the transaction timed out; "
            "'ottla dlt show' prints the letters that still wait"
        ) from error
    except TransactionAbortableError as error:
        if report.unconfirmed:
            raise OttlaError(error.problem) from error
        raise OttlaError(f"{error.problem}; the letters of this transaction still wait") from error


def _add_to_report(report: Report, steps: list[RetryStep]) -> None:
    for step in steps:
        report.duplicates += step.duplicates
        report.held_back += step.is_held_back
        report.overwriting += step.may_overwrite
        report.skipped_superseded += step.is_skipped_superseded
        if step.record:
            report.sent[step.record.destination] += 1
            report.without_headers += step.record.has_lost_headers
        if step.problem:
            report.unsendable += not step.is_held_back
            report.skipped_unsendable += step.problem.outcome == "skipped"
            if len(report.problems) < PROBLEMS_MAX or step.problem.outcome == "stops_partition":
                report.problems.append(step.problem)
