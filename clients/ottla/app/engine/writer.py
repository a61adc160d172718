"""Writes the outputs of finished records, and then commits their offsets (*bookmarks*).

| | answers | dead letters and bookmarks |
|---|---|---|
| default | written first | one transaction; a plain commit if there are no dead letters |
| default, transactions refused | written first | dead letters, then a plain commit |
| exactly once | in the transaction | one transaction |

A write whose failure is certain is repeated. If the outcome is unknown, the error ends the session,
and the next session reads the outcome from the committed offsets.

An *answer* is a record that the user's handler returns, and a *dead letter* is the copy of a record
that was given up. A *bookmark* is an offset with metadata that lists the unfinished records above
it. A *session* is one membership of the listener in its consumer group.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final

from confluent_kafka import KafkaError, KafkaException, TopicPartition

from ottla.app import rights
from ottla.app.batch_producer import Abandoned, BatchProducer, Stalled, Undelivered, Withdrawn
from ottla.app.cluster_watch import ClusterWatch
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.member import Member, MembershipLost
from ottla.app.engine.partition_queue import Partition
from ottla.app.errors import SendError, describe
from ottla.app.failures import dead_letter, report_failure, smaller
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.outputs import Output, Outputs, sources_of
from ottla.app.topics import create_dead_letter_topic
from ottla.core.errors import ConfigError

logger = logging.getLogger("ottla.app")

_BACKOFF_SECONDS_MAX: Final = 2.0
_COORDINATOR_WAIT_SECONDS_MAX: Final = 30.0
_TOO_LARGE_ERRORS: Final = {KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.RECORD_LIST_TOO_LARGE}
_INVALID_RECORD_ERRORS: Final = {
    *_TOO_LARGE_ERRORS,
    KafkaError.INVALID_RECORD,
    KafkaError._UNKNOWN_PARTITION,
}
_MEMBERSHIP_LOST_ERRORS: Final = (KafkaError.UNKNOWN_MEMBER_ID, KafkaError._ASSIGNMENT_LOST)
_REBALANCE_ERRORS: Final = (KafkaError.ILLEGAL_GENERATION, KafkaError.REBALANCE_IN_PROGRESS)


@dataclass(slots=True)
class CommitBatch:
    """The outputs and offsets of the records that were finished since the previous commit batch."""

    answers: Outputs = field(default_factory=Outputs)
    dead_letters: list[Output] = field(default_factory=list)
    bookmarks: dict[Partition, Bookmark] = field(default_factory=dict)
    value_bytes: int = 0
    source_bytes: int = 0


class Writer:
    """Writes the commit batches of one session.

    All methods block, and one thread calls them. Any thread may set `abandoned`.
    """

    def __init__(self, listener: Listener, services: Services, transactional_id: str) -> None:
        self.abandoned = threading.Event()
        self.trouble: str | None = None
        """Why the write in progress is being repeated."""
        self._listener = listener
        self._services = services
        self._transactional_id = transactional_id
        # The key is whether the producer is transactional.
        self._producers: dict[bool, BatchProducer] = {}
        # A producer that is created later may receive answers that were encoded before it existed.
        watch = ClusterWatch.of(services.connection.common())
        self._replacements = 0 if watch is None else watch.replacements
        self._has_transactions = False
        self._next_transaction_check_at: float | None = None
        # False if the lists of unfinished records are omitted, since a broker rejected their size.
        self._commits_full_bookmarks = True
        self._created_topics: set[str] = set()
        self._uncommitted: dict[Partition, Bookmark] = {}
        self._failures = 0

    def open(self) -> None:
        """Create the producer that the listener needs, if any.

        Raises ConfigError if the listener needs transactions and the cluster has none.
        """
        if not self._listener.exactly_once:
            if self._listener.to is not None:
                self._producer(transactional=False)
            return
        try:
            self._producer(transactional=True).init_transactions(_COORDINATOR_WAIT_SECONDS_MAX)
        except KafkaException as error:
            raise ConfigError(
                f"exactly_once needs transactions: {self._describe_transaction_error(error)}"
            ) from None

    def write(self, batch: CommitBatch, member: Member, commit: bool) -> None:
        """Write a commit batch. Without `commit`, its bookmarks may wait for a later batch."""
        if self.abandoned.is_set():
            raise Abandoned("the session has ended")
        self._uncommitted |= batch.bookmarks
        for producer in self._producers.values():
            producer.serve_callbacks()
        if self._listener.exactly_once:
            if self._uncommitted:
                self._write_in_transaction([batch.answers], batch, member)
        else:
            self._write_without_transaction(batch.answers, batch)
            if batch.dead_letters and self._can_use_transactions():
                self._write_in_transaction([], batch, member)
            elif batch.dead_letters or commit:
                self._create_topics(batch)
                self._write_without_transaction(batch.dead_letters, batch)
                self._commit(member)
        self.trouble, self._failures = None, 0
        # Count the answers of each topic, for the metrics.
        if (topic := batch.answers.plain_topic()) is not None:
            counts_by_topic = {topic: len(batch.answers)}
        else:
            counts_by_topic = Counter(map(itemgetter(0), batch.answers.envelopes))
        for observer in self._services.observers:
            for topic, records in counts_by_topic.items():
                observer.sent(topic, records)
            if batch.dead_letters:
                observer.dead_lettered(self._listener, len(batch.dead_letters))

    def topics(self) -> list[str]:
        """Return the topics of the answers, or else the topics of the dead letters."""
        listener = self._listener
        answer_topics = [handler.to for handler in listener.handlers if handler.to is not None]
        return answer_topics or [listener.dead_letter_topic(topic) for topic in listener.topics]

    def close(self) -> None:
        while self._producers:
            self._producers.popitem()[1].close()

    def _write_without_transaction(self, outputs: Sequence[Output], batch: CommitBatch) -> None:
        """Write outputs outside a transaction, and repeat the writes that fail."""
        parts = [outputs] if outputs else []
        while parts:
            try:
                self._producer(transactional=False).write(parts[0])
                del parts[0]
            except Undelivered as error:
                parts[0] = error.outputs
                parts = self._handle_undelivered(parts, 0, error, batch)
            except Withdrawn as error:
                self._producers.pop(False).close()
                self._back_off(str(error))

    def _write_in_transaction(
        self, answers: list[Sequence[Output]], batch: CommitBatch, member: Member
    ) -> None:
        """Write the answers, dead letters and bookmarks in one transaction, and repeat it if it
        aborts.
        """
        parts = [part for part in (*answers, list(batch.dead_letters)) if part]
        while True:
            self._create_topics(batch)
            producer = self._producer(transactional=True)
            producer.begin()
            written_parts = 0
            try:
                for part in parts:
                    producer.write(part)
                    written_parts += 1
                producer.commit(self._offsets(), member.group_metadata())
                self._uncommitted.clear()
                return
            except Undelivered as error:
                rights.note_refused_topic(producer, error)
                if KafkaError.TOPIC_AUTHORIZATION_FAILED in error.codes:
                    # If the coordinator has added no partition, an abort fails fatally.
                    self._producers.pop(True).close()
                    self._init_transactions_with_retry(_COORDINATOR_WAIT_SECONDS_MAX)
                else:
                    producer.abort()
                earlier_letter_count = len(batch.dead_letters)
                parts = self._handle_undelivered(parts, written_parts, error, batch)
                # Also write the dead letters that have just replaced invalid answers.
                parts += [[letter] for letter in batch.dead_letters[earlier_letter_count:]]
            except Stalled as error:
                self._producers.pop(True).close()
                self._back_off(str(error))
                self._init_transactions_with_retry(_COORDINATOR_WAIT_SECONDS_MAX)
            except MembershipLost:
                producer.abort()
                raise
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                producer.abort()
                self._handle_failed_commit(error)

    def _commit(self, member: Member) -> None:
        while self._uncommitted:
            try:
                member.commit(self._offsets())
                self._uncommitted.clear()
            except KafkaException as error:
                self._handle_failed_commit(error)

    def _offsets(self) -> list[TopicPartition]:
        offsets = []
        for (topic, index), bookmark in self._uncommitted.items():
            offset_only = Bookmark(bookmark.offset, holder=bookmark.holder)
            if metadata := (bookmark if self._commits_full_bookmarks else offset_only).metadata():
                offsets.append(TopicPartition(topic, index, bookmark.offset, metadata))
            else:
                offsets.append(TopicPartition(topic, index, bookmark.offset))
        return offsets

    def _handle_undelivered(
        self, parts: list[Sequence[Output]], index: int, error: Undelivered, batch: CommitBatch
    ) -> list[Sequence[Output]]:
        """Return the parts to write after a failed write.

        A *part* is a list of outputs that are written together, and `parts[index]` has failed. A
        broker rejects whole batches, so a part with an invalid record is halved until that record
        is alone. A dead letter that is too large is then shortened. If an answer is invalid, the
        records that it answers become dead letters. After any other error, the same parts are
        retried after a delay.
        """
        part = parts[index]
        is_record_fault = not error.codes.isdisjoint(_INVALID_RECORD_ERRORS)
        if is_record_fault and (half := len(part) // 2):
            return [*parts[:index], part[:half], part[half:], *parts[index + 1 :]]
        # The *sources* of an output are the consumed records that caused it.
        sources = sources_of(part[0])
        letter_indexes = [at for at, letter in enumerate(batch.dead_letters) if letter is part[0]]
        if (
            letter_indexes
            and error.codes & _TOO_LARGE_ERRORS
            and (shortened := smaller(part[0])) is not None
        ):
            logger.warning("shortening the dead letter of %s: %s", describe(sources[0]), error)
            batch.dead_letters[letter_indexes[0]] = shortened
            return [*parts[:index], [shortened], *parts[index + 1 :]]
        if letter_indexes or not is_record_fault:
            self._created_topics.clear()
            advice = rights.write_advice(self._services.connection, error)
            self._back_off(f"{error} (for {describe(sources[0])}){advice}")
            return parts
        failure = SendError(str(error))
        dead_lettered_ids = {id(letter[0]) for letter in batch.dead_letters}
        for message in (source for source in sources if id(source) not in dead_lettered_ids):
            report_failure(self._listener, self._services, message, failure, None)
            batch.dead_letters.append(dead_letter(self._listener, message, failure))
        failed_ids = set(map(id, sources))
        dropped_ids = {
            id(answer)
            for answer in batch.answers
            if failed_ids.issuperset(map(id, sources_of(answer)))
        }
        batch.answers.discard(dropped_ids)
        return [
            remaining
            for part in parts
            if (remaining := [output for output in part if id(output) not in dropped_ids])
        ]

    def _handle_failed_commit(self, failure: KafkaException) -> None:
        """Raise if repeating the commit cannot help. Otherwise wait before the next attempt."""
        error = failure.args[0]
        needed = [rights.to_read(topic) for topic, _ in self._uncommitted]
        needed.append(rights.to_join(self._listener.group))
        advice = rights.advice(self._services.connection, error, *needed)
        reason = f"cannot commit offsets: {error.str()}{advice}"
        if error.code() in _MEMBERSHIP_LOST_ERRORS:
            raise MembershipLost
        if error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise failure
        if error.code() == KafkaError.OFFSET_METADATA_TOO_LARGE:
            reason += "; set offset.metadata.max.bytes of the brokers to 4096 or more"
            self._commits_full_bookmarks = self._listener.exactly_once
        self._back_off(
            reason, logging.INFO if error.code() in _REBALANCE_ERRORS else logging.WARNING
        )

    def _back_off(self, reason: str, level: int = logging.WARNING) -> None:
        if reason != self.trouble:
            logger.log(level, "listener %s: %s; trying again", self._listener.name, reason)
        self.trouble = reason
        self._failures += 1
        if self.abandoned.wait(min(0.05 * self._failures, _BACKOFF_SECONDS_MAX)):
            raise Abandoned(reason)

    def _can_use_transactions(self) -> bool:
        """Return whether dead letters can be written in a transaction.

        After a refusal, the cluster is checked again each minute.
        """
        is_first = self._next_transaction_check_at is None
        if self._has_transactions or time.monotonic() < (self._next_transaction_check_at or 0.0):
            return self._has_transactions
        try:
            self._init_transactions_with_retry(_COORDINATOR_WAIT_SECONDS_MAX if is_first else 0.0)
            self._has_transactions = True
        except KafkaException as error:
            if (refused := self._producers.pop(True, None)) is not None:
                refused.close()
            self._next_transaction_check_at = time.monotonic() + 60.0
            if is_first:
                logger.warning(
                    "listener %s has no transactions, so a crash can repeat a dead letter: %s",
                    self._listener.name,
                    self._describe_transaction_error(error),
                )
        return self._has_transactions

    def _init_transactions_with_retry(self, seconds: float) -> None:
        """Initialize transactions, and keep trying during an outage.

        Raises KafkaException if the error is not retriable, or if the cluster has no transaction
        log. A cluster with too few brokers cannot create that log, so waiting for a coordinator
        would never end.
        """
        producer = self._producer(transactional=True)
        while True:
            try:
                return producer.init_transactions(seconds)
            except KafkaException as error:
                if not (error.args[0].retriable() and producer.may_have_coordinator()):
                    raise
                self._back_off("the coordinator of transactions does not respond")

    def _describe_transaction_error(self, error: KafkaException) -> str:
        needed = rights.to_transact(self._listener.group)
        return (
            f"{error.args[0].str()}; the cluster must allow transactional ids that begin with "
            f"{self._listener.group + '-'!r}"
            f"{rights.advice(self._services.connection, error.args[0], needed)}"
        )

    def _create_topics(self, batch: CommitBatch) -> None:
        """Create the topics of the batch's dead letters, unless this writer already has."""
        for letter in batch.dead_letters:
            if (topic := letter[1]) not in self._created_topics:
                source = str(sources_of(letter)[0].topic())
                create_dead_letter_topic(self._services.connection, topic, source)
                self._created_topics.add(topic)

    def _producer(self, transactional: bool) -> BatchProducer:
        if transactional not in self._producers:
            self._producers[transactional] = BatchProducer(
                self._services.connection.producer(),
                self.abandoned,
                self._transactional_id if transactional else None,
                self._replacements,
            )
        return self._producers[transactional]
