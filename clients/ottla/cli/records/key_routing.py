"""Chooses the partitions for the keyed records of `ottla produce` in a compacted topic.

The topic is searched once, at the first record with a key (tools/search/key_index.py).
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import cached_property
from typing import Final

from ottla.cli.terminal.output import note
from ottla.client.errors import sentence
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
from ottla.core.hashing import partition_for_key
lazy from ottla.client.configs import is_compacted
lazy from ottla.client.connections.cluster import Cluster
lazy from ottla.record.json_format import NewRecord
lazy from ottla.tools.search.key_index import KeyIndex
lazy from ottla.tools.search.topic_log import TopicLog

_PROGRESS_SECONDS: Final = 3.0
_ADVICE: Final = "--partition or --partitioner skips the search"


class KeyRouting:
    """Keeps each key of a compacted topic in the partition that already has it.

    Without `searches`, the user has chosen the partitions, and the topic is not read. With
    `has_one_key`, all records have the same key.
    """

    def __init__(self, cluster: Cluster, topic: str, *, searches: bool, has_one_key: bool) -> None:
        self.topic = topic
        self.is_searching = False
        """Whether the search has begun and not ended. A record is then waiting to be sent."""
        self._cluster = cluster
        self._searches = searches
        self._has_one_key = has_one_key
        self._index: KeyIndex | None = None
        self._may_read = True
        self._has_sent_unchecked = False
        """Whether keys were hashed before the search, which may not have seen their records."""
        self._shown_at = 0.0
        self._noted: set[str] = set()

    def close(self) -> None:
        if self._index is not None:
            self._index.close()

    def partitions_for(self, record: NewRecord) -> Sequence[int | None]:
        """Return the partitions to send a record to. None leaves the choice to the producer.

        Raises ConfigError if the record could miss the partition that has its key.
        """
        key, is_tombstone = record.key, record.value is None
        if key is None:
            return (record.partition,)
        # Copied records have timestamps. Their tombstones are data, and no attempt to erase a key.
        if is_tombstone and record.timestamp_ms is None and self._is_compacted is False:
            self._note_once(
                f"warning: topic '{self.topic}' is not compacted, so a tombstone erases nothing"
            )
        must_find = is_tombstone and record.partition is None
        if not self._needs_search or (index := self._search(key, must_find=must_find)) is None:
            return (record.partition,)
        if record.partition is not None:
            places = index.partitions_of(key)
            if record.partition not in places and any(places.values()):
                raise ConfigError(
                    f"the record names partition {record.partition}, but topic '{self.topic}' has "
                    f"its key in partition {max(places, key=places.__getitem__)}; --repartition "
                    "sends it there, and --partitioner skips this check"
                )
            index.add(key, record.partition)
            return (record.partition,)
        if is_tombstone and not index.has_value(key):
            self._note_once(f"warning: a tombstone's key is not in topic '{self.topic}'")
        if is_tombstone and self._has_sent_unchecked:
            index.add(key, partition_for_key(key, index.partition_count))
        try:
            partitions = index.route(key, is_tombstone=is_tombstone)
        except ConfigError as error:
            raise ConfigError(f"{error}, and --partition chooses one") from None
        if len(partitions) > 1:
            self._note_once("A key is in several partitions, and each receives a tombstone.")
        return partitions

    @cached_property
    def _is_compacted(self) -> bool | None:
        return is_compacted(self._cluster, self.topic)

    @cached_property
    def _needs_search(self) -> bool:
        if not self._searches or self._is_compacted is False:
            return False
        try:
            return len(self._cluster.topic(self.topic, wait_ms=0).partitions) > 1
        except ProtocolError:  # The producer creates the topic, or reports the error.
            return False

    def _search(self, key: bytes, *, must_find: bool) -> KeyIndex | None:
        """Return the topic's keys, and read them if that has not happened yet.

        Returns None after a warning if the user lacks a right. With `must_find`, that is an error.
        """
        # A topic whose settings are unknown may be a large ordinary one. Only a tombstone
        # justifies reading it.
        if self._index is None and self._may_read and (self._is_compacted or must_find):
            self._read_keys(key)
        if self._index is not None:
            return self._index
        if must_find:
            raise ConfigError(
                f"you may not read topic '{self.topic}' to find the partitions that have the "
                f"tombstone's key; {_ADVICE}"
            )
        self._has_sent_unchecked = True
        lacking = "read" if self._is_compacted else "read the settings of"
        self._note_once(
            f"warning: you may not {lacking} topic '{self.topic}', so it is not searched for the "
            f"keys; compaction keeps a key's older value if that is in another partition; {_ADVICE}"
        )
        return None

    def _read_keys(self, key: bytes) -> None:
        self._index, self.is_searching, self._shown_at = KeyIndex(), True, time.monotonic()
        try:
            # A leader that was replaced would not have the newest keys.
            self._cluster.confirm([self.topic], required=False)
            log = TopicLog(self._cluster, self.topic)
            self._index.read(log, key if self._has_one_key else None, self._show_progress)
        except OttlaError as error:
            denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            if not (isinstance(error, ProtocolError) and error.code is denied):
                raise ConfigError(
                    f"cannot search topic '{self.topic}' for the keys: {sentence(error)}; {_ADVICE}"
                ) from None
            self._index.close()
            self._index, self._may_read = None, False
        self.is_searching = False

    def _show_progress(self, searched: int, total: int) -> None:
        if time.monotonic() - self._shown_at >= _PROGRESS_SECONDS:
            self._shown_at = time.monotonic()
            note(f"Searched {searched:,} of {total:,} offsets for the keys; {_ADVICE}.")

    def _note_once(self, text: str) -> None:
        if text not in self._noted:
            self._noted.add(text)
            note(text)
