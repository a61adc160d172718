"""`Filter` decides whether a record matches a search in the console, the HTTP API or the command
line.

A filter also provides a *sieve*, which is a fast pre-filter that rejects raw bytes without decoding
them, and *marks*, which are the ranges to highlight in a matching record.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Sequence
from functools import cached_property
from itertools import islice
from typing import Final

from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import ConfigError
from ottla.core.hashing import partition_for_key
from ottla.tools.search.comparison import Comparison
from ottla.tools.search.conditions import Candidate, Condition, Contains, Field, Joined, Key, Part
from ottla.tools.search.decoder import Decoder
from ottla.tools.search.json_path import parse_path
from ottla.tools.search.language import parse_filter, parse_where
from ottla.tools.search.sieve import Sieve

CONDITION_CHARACTERS_MAX: Final = 16_384
MARKS_MAX: Final = 200
"""The most matches that are marked in one text."""


class Filter:
    """The conditions of a search. A record matches if it meets all that are not empty.

    `key` is the whole key. `text` is a part of the key, the value or a header, ignoring case. Both
    are compared with the stored text and with the decoded text. In JSON, spacing and escapes are
    ignored. A key or value that is a binary number matches only as a whole. `path` must exist in
    the value, and lead to `equals` if that is given. `expressions` are in the filter language, and
    `where` has the values of `ottla consume --where` (language.py). `timestamps` has the record
    timestamps that match.

    Raises ConfigError if a condition is not valid, or too long.
    """

    def __init__(
        self,
        decoder: Decoder,
        key: str = "",
        text: str = "",
        path: str = "",
        equals: str = "",
        *,
        expressions: Sequence[str] = (),
        where: Sequence[str] = (),
        timestamps: range | None = None,
    ) -> None:
        if (
            max(map(len, (key, text, path, equals, *expressions, *where)))
            > CONDITION_CHARACTERS_MAX
        ):
            raise ConfigError(f"a search has at most {CONDITION_CHARACTERS_MAX:,} characters")
        self.decoder = decoder
        self.timestamps = timestamps
        self.too_large = 0
        """How many records could not be checked, because their values were too large to parse as
        JSON.
        """
        self._schema_changes: int | None = None
        """The decoder's count of schema changes when the sieve was built."""
        self._key_bytes = key.encode(errors="surrogateescape")
        conditions: list[Condition] = []
        if key:
            conditions.append(Key(Comparison("=", json.dumps(key, ensure_ascii=False))))
        if text:
            conditions.append(Contains(text))
        if path.strip() or equals:
            conditions.append(Field(parse_path(path), Comparison("=" if equals else "", equals)))
        conditions += (parse_filter(expression) for expression in expressions if expression.strip())
        conditions += (parse_where(condition) for condition in where if condition.strip())
        self._root_condition = Joined("and", conditions)

    def __bool__(self) -> bool:
        return self.reads_contents or self.timestamps is not None

    @property
    def reads_contents(self) -> bool:
        """Whether there is a condition on keys, values or headers."""
        return bool(self._root_condition.conditions)

    @cached_property
    def sieve(self) -> Sieve | None:
        """The test that rules out bytes without decoding, or None if all must be decoded."""
        if not self.reads_contents or self.decoder.may_lack_schema_id:
            return None
        self._schema_changes = self.decoder.schema_changes
        sieve = Sieve(self.decoder.versions())
        self._root_condition.narrow(sieve)
        return sieve

    def refresh(self) -> None:
        """Load new schemas. Call this before scanning records newer than an earlier scan."""
        if self._schema_changes is not None:
            self.decoder.refresh()
            if self._schema_changes != self.decoder.schema_changes:
                # Drop the cached sieve, so that its next use includes the new schemas.
                vars(self).pop("sieve", None)

    def key_partitions(self, count: int) -> set[int]:
        """Return the partitions that Java's and librdkafka's default partitioners give the key."""
        key = self._key_bytes
        return {partition_for_key(key, count), zlib.crc32(key) % count} if key else set()

    def matches(self, record: ConsumerRecord) -> bool:
        if self.timestamps is not None and record.timestamp not in self.timestamps:
            return False
        if not self.reads_contents:
            return True
        candidate = Candidate(record, self.decoder)
        result = self._root_condition.test(candidate)
        self.too_large += result is None and candidate.is_too_large
        return bool(result)

    def marks(self, part: Part, text: str) -> list[range]:
        """Return the sorted, disjoint character ranges to highlight in `text`, which is the
        displayed form of `part`.
        """
        merged: list[range] = []
        for mark in sorted(
            islice(self._root_condition.marks(part, text), MARKS_MAX), key=lambda span: span.start
        ):
            if merged and mark.start <= merged[-1].stop:
                merged[-1] = range(merged[-1].start, max(merged[-1].stop, mark.stop))
            else:
                merged.append(mark)
        return merged
