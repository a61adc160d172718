r"""A fast pre-filter for the search for records: a `Sieve` rejects raw bytes that cannot contain a
matching record, without decoding them. Bytes that are not rejected *pass*, and are then decoded and
checked by the real filter. This module does no I/O.

The bytes are those of one record, of a batch, or of many batches. All work on them happens in C.
A sieve may pass too much, but it must never reject a record that the filter matches.

A wanted text is cut into *words* wherever the decoded text may differ from the bytes: at spaces, at
JSON's punctuation and at escapes. Bytes pass if every word may be in them. A word may be there

- as UTF-8, in any case;
- with characters written as JSON's escapes: ``\u00fc``, ``\/``;
- in an Avro value, if a schema has it, or if it looks like a number, a time or hex;
- in one of Spring's numeric headers, if it looks like a number or a time.

Bytes also pass if they contain the whole text as a big-endian integer, or as the bytes of its hex.
A record that names a Protobuf schema always passes, since its `bytes` fields are decoded to base64,
which does not occur in the raw bytes.
"""

from __future__ import annotations

import copy
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from ottla.schemas.state import Version
from ottla.tools.search.json_text import parse, unescaped

Test = Callable[[bytes], object]
"""A search in raw bytes. Its result is truthy if it has found something."""

WORD_CHARACTERS_MAX: Final = 24
WORDS_MAX: Final = 8
"""The most words that are taken from one text. The longest words are used."""

_WORD_SEPARATOR_PATTERN: Final = re.compile(
    r'\\(?:u[0-9a-f]{0,4}|x[0-9a-f]{0,2}|.)?|[][{},:"\s\0-\x1f]', re.I
)
_ASCII_OR_NON_ASCII_RUN: Final = re.compile(r"[\0-\x7f]+|[^\0-\x7f]+")
_AVRO_SCALAR_PATTERN: Final = re.compile(r"[-+.0-9a-f]+")
_AVRO_CONSTANTS: Final = "null true false nan -infinity"
_HEADER_NUMBER_PATTERN: Final = re.compile(r"[-.0-9]+|u?tc?|u|c")
_HEADER_NAMES: Final = (b"original-", b"kafka_deliveryattempt", b"kafka_replyp", b"retry_topic-")
_EXPONENT_PATTERN: Final = re.compile(rb"e(?<=[0-9]e)[-+]?[0-9]+[\s,}\]]")


def folded(text: str) -> str:
    """Return `text` in lower case.

    Unlike `casefold`, this does not turn ß into "ss", so the sieve has fewer spellings to search
    for.
    """
    return text.lower().replace("ς", "σ")


def hex_bytes(text: str) -> bytes | None:
    try:
        return bytes.fromhex(text) or None
    except ValueError:
        return None


@dataclass(slots=True)
class _Word:
    find_in: Test
    """Finds the word in bytes whose ASCII letters are in lower case."""
    may_be_in_avro: bool
    may_be_in_header: bool


@dataclass(slots=True)
class _RequiredText:
    """One text that the bytes must contain.

    They pass if they may contain all `words`, or contain one of `literals`, the text's binary
    forms. With `may_have_exponent`, any number with an exponent passes too.
    """

    words: list[_Word]
    literals: list[bytes]
    may_have_exponent: bool


class Sieve:
    """Tests whether bytes can contain a match. Without a requirement, all bytes pass.

    `versions` are the registry's schemas.
    """

    def __init__(self, versions: Sequence[Version]) -> None:
        self._texts: list[_RequiredText] = []
        # For each "or", the sieves of its branches. At least one of them must pass.
        self._choices: list[list[Sieve]] = []
        avro = [version for version in versions if version.content.kind == "AVRO"]
        self._schema_words = folded(unescaped(" ".join({version.content.text for version in avro})))
        self._has_avro_schema_id = _schema_finder(avro)
        self._has_protobuf_schema_id = _schema_finder(
            [version for version in versions if version.content.kind == "PROTOBUF"]
        )

    def require(self, text: str, *, may_be_binary: bool = False) -> None:
        """Require `text` in the bytes.

        With `may_be_binary`, the text may be in a header, or in a field shown as a number or as
        hex.
        """
        literals = []
        if may_be_binary:
            if data := hex_bytes(text):
                literals.append(data)
            if re.fullmatch(r"[0-9]{1,18}", text := text.strip()):
                literals.append(int(text).to_bytes(4 if int(text) < 2**32 else 8))
        self._texts.append(_RequiredText(self._words(text, may_be_binary), literals, False))

    def require_value(self, text: str) -> None:
        """Require a value inside JSON: the string `text`, or the JSON value that `text` spells."""
        value = parse(text)
        if type(value) in (int, Decimal):  # 12.50 may be written as 12.5 or as 1.25e1
            digits = re.fullmatch(r"-?([0-9]+(?:\.[0-9]*[1-9])?)\.?0*", text.strip())
            if digits:
                self._texts.append(_RequiredText(self._words(digits[1], False), [], True))
        elif not isinstance(value, dict | list):
            self.require(text)

    def alternatives(self, count: int) -> list[Sieve]:
        """Return `count` new sieves for the branches of an "or". Bytes then pass this sieve only if
        they also pass at least one of the new sieves.
        """
        sieves = [copy.copy(self) for _ in range(count)]
        for sieve in sieves:
            sieve._texts, sieve._choices = [], []
        self._choices.append(sieves)
        return sieves

    def passes(self, data: bytes) -> bool:
        return self._may_match(data, data.lower()) or bool(self._has_protobuf_schema_id(data))

    def _may_match(self, data: bytes, lowered: bytes) -> bool:
        for text in self._texts:
            if not (
                all(self._may_contain_word(word, data, lowered) for word in text.words)
                or any(literal in data for literal in text.literals)
                or (text.may_have_exponent and _EXPONENT_PATTERN.search(lowered))
            ):
                return False
        return all(
            any(sieve._may_match(data, lowered) for sieve in alternatives)
            for alternatives in self._choices
        )

    def _may_contain_word(self, word: _Word, data: bytes, lowered: bytes) -> bool:
        return bool(
            word.find_in(lowered)
            or (word.may_be_in_avro and self._has_avro_schema_id(data))
            or (word.may_be_in_header and any(name in lowered for name in _HEADER_NAMES))
        )

    def _words(self, text: str, may_be_in_header: bool) -> list[_Word]:
        runs = [
            run
            for part in _WORD_SEPARATOR_PATTERN.split(text)
            for run in _ASCII_OR_NON_ASCII_RUN.findall(part)
        ]
        # ASCII is found fastest, and long words are the rarest.
        runs.sort(key=lambda run: (not run.isascii(), -len(run)))
        words = []
        for run in runs[:WORDS_MAX]:
            word = folded(run)
            may_be_in_avro = (
                bool(_AVRO_SCALAR_PATTERN.fullmatch(word))
                or word in _AVRO_CONSTANTS
                or all(part in self._schema_words for part in word.split("."))  # a full name
            )
            is_number = may_be_in_header and bool(_HEADER_NUMBER_PATTERN.fullmatch(word))
            words.append(_Word(_word_finder(run[-WORD_CHARACTERS_MAX:]), may_be_in_avro, is_number))
        return words


def _word_finder(word: str) -> Test:
    spellings = [_spellings(character) for character in word]
    find_any_spelling = re.compile(b"".join(map(_alternation_pattern, spellings))).search
    if not word.isascii():
        return find_any_spelling
    # A regular expression is ten times slower than a literal, and few producers escape ASCII.
    literal = word.lower().encode()
    escapes = {spelling for ways in spellings for spelling in ways if len(spelling) > 1}
    has_escape = re.compile(_alternation_pattern(escapes)).search
    return lambda data: (
        literal in data or (b"\\" in data and has_escape(data) and find_any_spelling(data))
    )


def _spellings(character: str) -> set[bytes]:
    """Return the bytes that may stand for a character in lower-cased data: UTF-8 or an escape."""
    spellings = {b"\\/"} if character == "/" else set()
    cases = {character, character.lower(), character.upper(), character.upper().lower()}
    for variant in cases | ({"ς"} if "σ" in cases else set()):
        units = variant.encode("utf-16-be", "surrogatepass").hex(" ", 2).encode().split()
        spellings |= {variant.encode(errors="surrogatepass").lower(), b"\\u" + b"\\u".join(units)}
    return spellings


def _alternation_pattern(literals: Iterable[bytes]) -> bytes:
    return b"(?:%b)" % b"|".join(map(re.escape, sorted(literals)))


def _schema_finder(versions: Sequence[Version]) -> Test:
    """Return a test that finds these schemas' ids or GUIDs, in a prefix or in a header."""
    if not versions:
        return lambda data: False
    guids = (hex_bytes(version.guid.replace("-", "")) for version in versions)
    has_id = _prefixed_literal_finder(b"\0", {version.id.to_bytes(4) for version in versions}, 3)
    has_guid = _prefixed_literal_finder(b"\1", {guid[:4] for guid in guids if guid}, 1)
    return lambda data: has_id(data) or has_guid(data)


def _prefixed_literal_finder(first: bytes, literals: set[bytes], shared: int) -> Test:
    """Return a test that finds `first` followed by one of `literals`.

    The literals are grouped by their first `shared` bytes.
    """
    ends: dict[bytes, list[bytes]] = defaultdict(list)
    for literal in sorted(literals):
        ends[literal[:shared]].append(literal[shared:])
    choices = b"|".join(
        re.escape(start) + _alternation_pattern(rest) for start, rest in ends.items()
    )
    return re.compile(b"%b(?:%b)" % (re.escape(first), choices or b"(?!)")).search
