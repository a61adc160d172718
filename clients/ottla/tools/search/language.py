"""Parses the filter language of the console, the command line and the HTTP API. Pure.

    filter     = all {"or" all}
    all        = term {"and" term}
    term       = "not" term | "(" filter ")" | "contains" VALUE | subject [SIGN VALUE]
    subject    = PATH | "key()" | "header(" VALUE ")"
    SIGN       = "=" | "==" | "!=" | "<" | "<=" | ">" | ">=" | "contains"
    VALUE      = a word | "a JSON string" | 'a text without escapes'

`key()` and `header()` are written with parentheses, so that a plain `key` or `header` can still
mean a field of the record's value.
"""

from __future__ import annotations

import json
import re
from typing import Final, Literal, NoReturn

from ottla.core.errors import ConfigError
from ottla.tools.search.comparison import Comparison
from ottla.tools.search.conditions import Condition, Contains, Field, Header, Joined, Key, Not
from ottla.tools.search.json_path import QUOTED_NAME, parse_path
from ottla.tools.search.json_text import NOT_JSON, parse

TERMS_MAX: Final = 100
"""The most conditions, negations and pairs of parentheses in one filter, inclusive."""

_WORD_END_PATTERN: Final = r"""(?u:(?![^\s()"']))"""
_NOT_KEYWORD_LOOKAHEAD: Final = rf"(?!(?:and|or){_WORD_END_PATTERN})"
_UNQUOTED_CHARACTER: Final = r"""(?u:[^\s()<>=!~&|,"'“”„\u2018])"""
_PATH_PATTERN: Final = rf"{_NOT_KEYWORD_LOOKAHEAD}(?>{QUOTED_NAME}|{_UNQUOTED_CHARACTER})++"
_VALUE_PATTERN: Final = (
    rf""""(?:[^"\\]|\\.)*+"|'[^']*'|{_NOT_KEYWORD_LOOKAHEAD}{_UNQUOTED_CHARACTER}++"""
)
_COMPARISON_OPERATOR: Final = rf"[=!<>]=|[=<>]|contains{_WORD_END_PATTERN}"
_WHERE_OPTION_PATTERN: Final = re.compile(
    rf"((?>{QUOTED_NAME}|[^=<>])*+)(?:(?<![!~])==?\s*(.*))?", re.S
)


def parse_filter(text: str) -> Condition:
    """Parse a filter. Raises ConfigError with the place of the mistake if it is not valid."""
    parser = _Parser(text)
    condition = parser.joined("or")
    if parser.rest:
        parser.fail(
            "a comparison, 'and' or 'or' (put a value with spaces or punctuation in quotes)"
        )
    return condition


def parse_where(text: str) -> Condition:
    """Parse PATH or PATH=VALUE, in which nothing needs quoting.

    Other text is parsed as a filter.
    """
    match = _WHERE_OPTION_PATTERN.fullmatch(text)
    if match is None or not match[1].strip():
        return parse_filter(text)
    comparison = Comparison() if match[2] is None else Comparison("=", match[2] or '""')
    return Field(parse_path(match[1]), comparison)


class _Parser:
    def __init__(self, text: str) -> None:
        self._length = len(text)
        self._terms = 0
        self.rest = text.lstrip()

    def joined(self, word: Literal["and", "or"]) -> Condition:
        """Parse conditions that `word` joins. The operands of "or" are joined by "and"."""
        conditions: list[Condition] = []
        while not conditions or self._accept(word + _WORD_END_PATTERN):
            conditions.append(self.joined("and") if word == "or" else self._parse_term())
        return Joined(word, conditions) if len(conditions) > 1 else conditions[0]

    def fail(self, expected: str) -> NoReturn:
        place = f"character {self._length - len(self.rest) + 1}, '{self.rest[:20]}'"
        raise ConfigError(
            f"the filter is not valid at {place if self.rest else 'its end'}: write {expected}"
        )

    def _parse_term(self) -> Condition:
        self._terms += 1
        if self._terms > TERMS_MAX:
            self.fail(f"at most {TERMS_MAX} conditions, negations and parentheses")
        if self._accept("not" + _WORD_END_PATTERN):
            return Not(self._parse_term())
        if self._accept(r"\("):
            inner = self.joined("or")
            self._expect(r"\)", "'and', 'or' or ')'")
            return inner
        if self._accept("contains" + _WORD_END_PATTERN):
            return Contains(self._parse_compared_value("contains").string)
        if self._accept(r"key\(\s*\)"):
            return Key(self._parse_comparison())
        if self._accept(r"header\("):
            name = self._parse_compared_value("=").string
            self._expect(r"\)", "')'")
            return Header(name, self._parse_comparison())
        path = self._expect(
            _PATH_PATTERN, 'a condition, such as total > 100 or contains "some text"'
        )
        return Field(parse_path(path), self._parse_comparison())

    def _parse_comparison(self) -> Comparison:
        sign = self._accept(_COMPARISON_OPERATOR).casefold().replace("==", "=")
        return self._parse_compared_value(sign) if sign else Comparison()

    def _parse_compared_value(self, sign: str) -> Comparison:
        before = self.rest
        text = self._expect(_VALUE_PATTERN, 'a value, such as 42, paid or "New York"')
        if text[0] == "'":
            text = json.dumps(text[1:-1], ensure_ascii=False)
        elif text[0] == '"' and parse(text) is NOT_JSON:
            self.rest = before
            self.fail("each backslash twice, or use single quotes")
        if sign == "contains" and text == '""':  # an unset shell variable would select everything
            self.rest = before
            self.fail("a text that is not empty")
        return Comparison(sign, text)

    def _expect(self, pattern: str, expected: str) -> str:
        return self._accept(pattern) or self.fail(expected)

    def _accept(self, pattern: str) -> str:
        """Consume and return the next token, if it matches."""
        match = re.match(pattern, self.rest, re.IGNORECASE | re.ASCII)
        if match is None:
            return ""
        self.rest = self.rest[match.end() :].lstrip()
        return match[0]
