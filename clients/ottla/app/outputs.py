"""Holds the records that handlers send or return, on their way to the producer.

A *handler* is the user's function for a consumed record. An *output* is a record to write, and an
*answer* is an output that the handler returned. The *source* of an output is the consumed record,
or the batch of records, for which the handler produced it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Final, TypeAlias, overload

from confluent_kafka import Message

from ottla.app.records import HeaderList

Source: TypeAlias = "Message | list[Message]"
Output: TypeAlias = tuple[Source, str, bytes | None, bytes | None, HeaderList | None, int]
"""A record to write: its source, topic, value, key, headers and partition."""
Envelope: TypeAlias = tuple[str, HeaderList | None, int]
"""The topic, headers and partition of an output.

The usual answers of a listener share one envelope.
"""

ANY_PARTITION: Final = -1


class TimedHeaders(list[tuple[str, str | bytes | None]]):
    """The headers of an output, together with the output's own timestamp.

    Few outputs have a timestamp, so it travels here and not in a field of every output. The fast
    paths skip empty headers and treat equal headers as one, which would lose the timestamp. So this
    list is truthy even if it is empty, and equals only itself.
    """

    def __init__(self, headers: HeaderList, timestamp_ms: int) -> None:
        super().__init__(headers)
        self.timestamp_ms = timestamp_ms

    def __bool__(self) -> bool:
        return True

    def __eq__(self, other: object) -> bool:
        return self is other


def timestamp_of(headers: HeaderList | None) -> int:
    """Return the timestamp to pass to librdkafka, which replaces 0 with the current time."""
    return headers.timestamp_ms if isinstance(headers, TimedHeaders) else 0


class Outputs(Sequence[Output]):
    """A list of outputs, stored as four columns so that most outputs need no object of their own.

    The first read of an item builds all `Output` tuples and caches them, so callers can identify a
    row by `id()`. Add nothing after that read, since the cache would not include it.
    """

    def __init__(self) -> None:
        self.sources: list[Source] = []
        self.envelopes: list[Envelope] = []
        self.values: list[bytes | None] = []
        self.keys: list[bytes | None] = []

    def add(self, rows: Iterable[Output]) -> None:
        for source, topic, value, key, headers, partition in rows:
            self.sources.append(source)
            self.envelopes.append((topic, headers, partition))
            self.values.append(value)
            self.keys.append(key)

    def extend(self, other: Outputs) -> None:
        self.sources += other.sources
        self.envelopes += other.envelopes
        self.values += other.values
        self.keys += other.keys

    def take_before(self, last: Message) -> Outputs:
        """Remove and return the outputs of the records before `last`.

        Another thread may add the outputs of `last` meanwhile.
        """
        count = sum(source is not last for source in self.sources[:])
        taken = Outputs()
        taken.sources, taken.envelopes = self.sources[:count], self.envelopes[:count]
        taken.values, taken.keys = self.values[:count], self.keys[:count]
        del self.sources[:count], self.envelopes[:count], self.values[:count], self.keys[:count]
        return taken

    def discard(self, row_ids: set[int]) -> None:
        """Remove the rows with these identities."""
        self._rows = [row for row in self._rows if id(row) not in row_ids]
        self.sources, self.envelopes, self.values, self.keys = [], [], [], []
        self.add(self._rows)

    def plain_topic(self) -> str | None:
        """Return the common topic of all outputs.

        Returns None if the topics differ, or if an output has headers or a partition.
        """
        if not self.envelopes or self.envelopes.count(self.envelopes[0]) < len(self.envelopes):
            return None
        topic, headers, partition = self.envelopes[0]
        return None if headers or partition != ANY_PARTITION else topic

    def __len__(self) -> int:
        return len(self.sources)

    def __iter__(self) -> Iterator[Output]:
        return iter(self._rows)

    @overload
    def __getitem__(self, index: int) -> Output: ...
    @overload
    def __getitem__(self, index: slice) -> list[Output]: ...
    def __getitem__(self, index: int | slice) -> Output | list[Output]:
        return self._rows[index]

    @cached_property
    def _rows(self) -> list[Output]:
        columns = zip(self.sources, self.envelopes, self.values, self.keys, strict=True)
        return [
            (source, topic, value, key, headers, partition)
            for source, (topic, headers, partition), value, key in columns
        ]


def sources_of(output: Output) -> Sequence[Message]:
    """Return the records whose call produced the output."""
    source = output[0]
    return source if isinstance(source, list) else [source]
