"""The conditions that a search filter is built from, such as "this field equals 5" or "the record
contains this text".

Each condition has three methods. `test` checks a decoded record. `narrow` adds requirements to the
*sieve*, which is a fast pre-filter that rejects raw bytes without decoding them (sieve.py). `marks`
finds the ranges to highlight in the displayed text of a matching record. A `Shown` is a decoded
key, value or header.
"""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import zip_longest
from typing import Any, Final, Literal, NamedTuple

from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.schemas.formats import WithBranches
from ottla.tools.search.comparison import Comparison
from ottla.tools.search.decoder import Decoder
from ottla.tools.search.json_path import Step, locate, select
from ottla.tools.search.json_text import NOT_JSON, PARSED_BYTES_MAX, parse, readable, unescaped
from ottla.tools.search.shown import Shown
from ottla.tools.search.sieve import Sieve, folded, hex_bytes

_JSON_SPACING_PATTERN: Final = re.compile(r" (?=[][{},:])|(?<=[][{},:]) ")
_PATTERN_CHARACTERS_MAX: Final = 100
"""The most characters of a search that become a regular expression. Matching holds the GIL for a
time proportional to the pattern's length times the text's length.
"""


class Candidate:
    """A record that is being checked against a filter.

    Its value is decoded and parsed at most once, when a condition first needs it.
    """

    def __init__(self, record: ConsumerRecord, decoder: Decoder) -> None:
        self.record, self.decoder = record, decoder
        self._value: Shown | None = None
        self._documents: list[Any] | None = None

    @property
    def is_too_large(self) -> bool:
        return len(self.record.value or b"") > PARSED_BYTES_MAX

    def value(self) -> Shown:
        self._value = self._value or self.decoder.value(self.record, "auto")
        return self._value

    def documents(self) -> list[Any]:
        """Return the value as parsed JSON, or an empty list if it is not JSON.

        An Avro value with unions yields two documents: one in which each union value is wrapped in
        the name of its branch, and one without. A path may then use either form.
        """
        if self._documents is None:
            text = self.value().source
            texts = (text, text.plain) if isinstance(text, WithBranches) else (text,)
            self._documents = [
                document for document in map(parse, texts) if document is not NOT_JSON
            ]
        return self._documents


class Part(NamedTuple):
    """A decoded key, value or header of a record.

    `name` is the header's name, if `role` is "header".
    """

    role: Literal["key", "value", "header", "other"]
    shown: Shown
    name: str = ""


class Condition(ABC):
    @abstractmethod
    def test(self, candidate: Candidate) -> bool | None:
        """Return whether a record matches.

        Returns None if that depends on a value that cannot be decoded. `Not` preserves None.
        """

    def narrow(self, sieve: Sieve) -> None:
        """Add to `sieve` what the bytes of every matching record must contain."""
        return

    def marks(self, part: Part, text: str) -> Iterator[range]:
        """Yield the character ranges to highlight in `text`, the displayed form of `part`."""
        yield from ()


@dataclass(frozen=True)
class Not(Condition):
    inner: Condition

    def test(self, candidate: Candidate) -> bool | None:
        result = self.inner.test(candidate)
        return None if result is None else not result


@dataclass(frozen=True)
class Joined(Condition):
    """Several conditions that are combined with `and` or with `or`."""

    word: Literal["and", "or"]
    conditions: Sequence[Condition]

    def test(self, candidate: Candidate) -> bool | None:
        # One result decides the whole: True for "or", and False for "and".
        decisive, is_unknown = self.word == "or", False
        for condition in self.conditions:
            if (result := condition.test(candidate)) is decisive:
                return decisive
            is_unknown |= result is None
        return None if is_unknown else not decisive

    def narrow(self, sieve: Sieve) -> None:
        count = len(self.conditions)
        sieves = sieve.alternatives(count) if self.word == "or" else [sieve] * count
        for condition, sub_sieve in zip(self.conditions, sieves, strict=True):
            condition.narrow(sub_sieve)

    def marks(self, part: Part, text: str) -> Iterator[range]:
        """Yield the conditions' ranges in round-robin order.

        If the caller limits their number, each condition still gets some highlighted.
        """
        for turn in zip_longest(*(condition.marks(part, text) for condition in self.conditions)):
            yield from filter(None, turn)


@dataclass(frozen=True)
class Field(Condition):
    """Compares the values at a JSON path inside the record's value."""

    steps: tuple[Step, ...]
    comparison: Comparison

    def test(self, candidate: Candidate) -> bool | None:
        # A `note` says why the value was not decoded, so the result is unknown.
        if candidate.is_too_large or (not candidate.documents() and candidate.value().note):
            return None
        values = [
            selected for value in candidate.documents() for selected in select(value, self.steps)
        ]
        return self.comparison.holds(values, candidate.value().kind)

    def narrow(self, sieve: Sieve) -> None:
        if self.steps and self.comparison.sign == "=" and not self.comparison.is_instant:
            sieve.require_value(self.comparison.text)
        for name in self.steps:
            if isinstance(name, str):
                sieve.require(name)

    def marks(self, part: Part, text: str) -> Iterator[range]:
        if part.role != "value" or part.shown.kind == "hex":
            return
        for place in locate(text, self.steps):
            value = parse(text[place.start : place.stop])
            if value is not NOT_JSON and self.comparison.accepts(value, part.shown.kind):
                yield from _matched_ranges(self.comparison, text, place)


@dataclass(frozen=True)
class Header(Condition):
    """Compares the values of the record's headers with this name."""

    name: str
    comparison: Comparison

    def test(self, candidate: Candidate) -> bool:
        headers = (header for header in candidate.record.headers if header[0] == self.name)
        values = [_comparable_value(candidate.decoder.header(*header)) for header in headers]
        return self.comparison.holds(values, "text")

    def narrow(self, sieve: Sieve) -> None:
        if self.name.isascii():
            sieve.require(self.name)

    def marks(self, part: Part, text: str) -> Iterator[range]:
        is_named = part.role == "header" and part.name == self.name
        if is_named and self.comparison.accepts(_comparable_value(part.shown), "text"):
            yield from _matched_ranges(self.comparison, text, range(len(text)))


@dataclass(frozen=True)
class Key(Condition):
    """Compares the record's key, as it is stored or as it is decoded."""

    comparison: Comparison

    def test(self, candidate: Candidate) -> bool:
        equals_stored_bytes = (
            self.comparison.sign == "=" and candidate.record.key == self._key_bytes
        )
        return equals_stored_bytes or self._accepts(candidate.decoder.key(candidate.record))

    def narrow(self, sieve: Sieve) -> None:
        wanted = self.comparison
        if wanted.sign == "=" and wanted.text != "null" and _is_unicode(wanted.string):
            sieve.require(wanted.string, may_be_binary=True)

    def marks(self, part: Part, text: str) -> Iterator[range]:
        if part.role == "key" and self._accepts(part.shown):
            yield from _matched_ranges(self.comparison, text, range(len(text)))

    @cached_property
    def _key_bytes(self) -> bytes:
        try:
            return self.comparison.string.encode(errors="surrogateescape")
        except UnicodeEncodeError:
            return self.comparison.string.encode(errors="surrogatepass")

    def _accepts(self, shown: Shown) -> bool:
        wanted = self.comparison
        if shown.kind == "null":
            return (wanted.sign, wanted.text) == ("=", "null")
        if wanted.sign in ("=", "!="):
            return self._equals(shown, wanted.string) == (wanted.sign == "=")
        return wanted.accepts(_comparable_value(shown), shown.kind)

    def _equals(self, shown: Shown, key: str) -> bool:
        if shown.data == self._key_bytes:
            return True
        if shown.kind == "hex":
            return shown.data == hex_bytes(key)
        if shown.is_json:
            is_same = _strip_json_spacing(shown.text) == _strip_json_spacing(key)
            return is_same or parse(shown.source) == key  # a string, without its quotes
        return shown.source == key


class Contains(Condition):
    """Matches if the key, the value or a header contains a text, ignoring case."""

    def __init__(self, text: str) -> None:
        self._text = text
        # `folded` is lower case. `_squeezed` also lacks the optional spacing of JSON.
        self._folded = folded(text)
        self._squeezed = _strip_json_spacing(self._folded) or self._folded
        self._hex = hex_bytes(text)
        self._is_spacing_relevant = bool(re.search(r"[][{},:\s]", text))

    def test(self, candidate: Candidate) -> bool:
        return any(map(self._has_text, self._searchable_parts(candidate)))

    def narrow(self, sieve: Sieve) -> None:
        if _is_unicode(self._text):
            sieve.require(self._text, may_be_binary=True)

    def marks(self, part: Part, text: str) -> Iterator[range]:
        yield from _occurrences(self._text, text)
        if part.shown.kind == "hex":
            for data in filter(None, (self._hex, self._text.encode(errors="replace"))):
                yield from _occurrences(data.hex(" "), text)
        elif part.shown.is_json and self._is_spacing_relevant:
            start = readable(self._text)[:_PATTERN_CHARACTERS_MAX]
            if words := re.findall(r"[][{},:]|[^][{},:\s]+", start):
                pattern = r"\s*+".join(map(re.escape, words))
                yield from (range(*match.span()) for match in re.finditer(pattern, text, re.I))

    def _searchable_parts(self, candidate: Candidate) -> Iterator[Shown]:
        record, decoder = candidate.record, candidate.decoder
        yield (value := candidate.value())
        if self._hex and value.kind != "hex":
            yield decoder.value(record)  # in the format that the user chose
        yield decoder.key(record)
        for name, data in record.headers:
            shown = decoder.header(name, data)
            yield Shown("text", name.encode())
            if shown.kind == "number":
                shown = Shown("text", f"{shown.source} {shown.note or ''}".encode())
            yield shown

    def _has_text(self, shown: Shown) -> bool:
        if shown.kind == "number":
            return shown.source == self._text.strip()
        if shown.kind == "hex" and self._hex is not None and self._hex in shown.data:
            return True
        # Bytes that are not UTF-8 are displayed as escapes such as \xe9. A search for "e9" should
        # not match such an escape, so they are searched only if the wanted text has a backslash.
        errors = "backslashreplace" if "\\" in self._text else "replace"
        texts = [shown.source if shown.is_json else shown.data.decode(errors=errors)]
        if "\\" in texts[0] and shown.size_bytes <= PARSED_BYTES_MAX:
            texts += (readable(texts[0]), unescaped(texts[0]))
        is_spaced = shown.is_json and self._is_spacing_relevant
        return any(
            self._folded in text or (is_spaced and self._squeezed in _strip_json_spacing(text))
            for text in map(folded, texts)
        )


def _comparable_value(shown: Shown) -> Any:
    """Return the text of a key or header for a comparison, without a JSON string's quotes."""
    if shown.is_json and isinstance(value := parse(shown.source), str):
        return value
    return None if shown.kind == "null" else shown.text


def _matched_ranges(comparison: Comparison, text: str, place: range) -> Iterator[range]:
    """Yield the parts of an accepted value that the comparison has matched."""
    if comparison.sign == "contains":
        for occurrence in _occurrences(comparison.string, text[place.start : place.stop]):
            yield place[occurrence.start : occurrence.stop]
    else:
        yield place


def _occurrences(wanted: str, text: str) -> Iterator[range]:
    """Yield the places of `wanted` in `text`, ignoring case, with or without JSON's escapes."""
    escaped = (json.dumps(wanted, ensure_ascii=is_ascii)[1:-1] for is_ascii in (False, True))
    # The lower case of İ has two characters, which would shift every later place.
    text, *spellings = (
        folded(variant.replace("İ", "i")) for variant in (text, wanted, readable(wanted), *escaped)
    )
    for spelling in filter(None, dict.fromkeys(spellings)):
        stop = 0
        while (start := text.find(spelling, stop)) >= 0:
            stop = start + len(spelling)
            yield range(start, stop)


def _strip_json_spacing(text: str) -> str:
    """Return `text` without the optional spacing of JSON."""
    return _JSON_SPACING_PATTERN.sub("", " ".join(text.split()))


def _is_unicode(text: str) -> bool:
    """Return whether `text` has no surrogates.

    Python represents invalid UTF-8 in a command-line argument as surrogates.
    """
    return not re.search("[\ud800-\udfff]", text)
