"""Restores the record that a dead letter stands for, and checks its destination.

A retry writes with the operator's rights, but any producer of the dead letter topic can name a
destination in a header. So a topic is not even looked up unless it is allowed.
"""

from collections.abc import Collection
from dataclasses import dataclass

from ottla.client.fetcher import ConsumerRecord
from ottla.client.leaders import TopicPartition
from ottla.core.errors import DecodeError, ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import topic_name_fault
from ottla.dead_letters.failure import Failure, read_failure
from ottla.dead_letters.headers import Header
from ottla.dead_letters.names import source_topic
from ottla.dead_letters.reader import Reader


class UnsendableError(OttlaError):
    """The record of a letter cannot be sent. The message is the reason."""


@dataclass(frozen=True, slots=True)
class Original:
    destination: TopicPartition
    offset: int | None
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]
    has_lost_headers: bool = False


class Originals:
    """`allowed_topics` are allowed besides the one that the name of a letter's topic suggests."""

    def __init__(self, reader: Reader, allowed_topics: Collection[str]) -> None:
        self._reader = reader
        self._allowed_topics = allowed_topics
        self._ranges: dict[TopicPartition, range] = {}

    def restore(self, letter: ConsumerRecord) -> Original:
        """Raises UnsendableError, and the errors of the client."""
        failure = read_failure(letter.headers)
        destination = self._destination(letter, failure)
        if failure.has_whole_record:
            return Original(destination, failure.offset, letter.key, letter.value, failure.headers)
        return self._look_up(letter, failure, destination)

    def _destination(self, letter: ConsumerRecord, failure: Failure) -> TopicPartition:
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

    def _look_up(self, letter: ConsumerRecord, failure: Failure, key: TopicPartition) -> Original:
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
        # The copy is no substitute here: it would revive an aborted or a superseded record.
        if record is None:
            raise UnsendableError(f"{key[0]}-{key[1]} has no committed record at offset {offset}")
        differs = has_copy and (record.key, record.value) != (letter.key, letter.value)
        if differs or failure.timestamp_ms not in (None, record.timestamp):
            raise UnsendableError(f"{key[0]}-{key[1]} has another record at offset {offset}")
        return Original(key, offset, record.key, record.value, record.headers)
