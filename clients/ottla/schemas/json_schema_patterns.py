"""The regular expressions of JSON Schema (ECMA-262), with bounds on their time and memory.

Real schemas use lookahead, which engines with linear time lack. The library `regex` has it, ends a
search at a deadline, and releases the GIL meanwhile. When it compiles `x{n}`, it makes n copies of
x, which can use much memory. This *unrolled size* of a pattern is therefore checked before the
pattern is compiled.
"""

from __future__ import annotations

import re
import time
from typing import Final

import regex

from ottla.schemas.formats import InvalidSchema
from ottla.schemas.json_source import excerpt

CHARACTERS_MAX: Final = 20_000
UNROLLED_MAX: Final = 200_000
"""The largest unrolled size of all patterns of a schema together.

Each `x{n}` counts as n more x, and `x+` as one more.
"""

_ESCAPE_PATTERN: Final = r"\\(?:[pPux]\{[\w=]*\}|c[A-Za-z]|k<\w+>|.)"
_REGEX_TOKEN_PATTERN: Final = re.compile(
    rf"{_ESCAPE_PATTERN}|\[(?:\\.|[^]\\])*+\]?|\{{(?P<count>[0-9]+)(?:,[0-9]*)?\}}"
    r"|\(\?(?:[:=!>]|<[=!]|P?<\w+>|[-imsu]+[:)])|\(\?|.",
    re.S,
)
_CHARACTER_CLASS_TOKEN: Final = re.compile(rf"{_ESCAPE_PATTERN}|\[", re.S)
_ASCII_CLASSES: Final = {r"\d": "0-9", r"\w": "0-9A-Za-z_"}
_PYTHON_REGEX_BY_TOKEN: Final = {
    **{escape: f"[{members}]" for escape, members in _ASCII_CLASSES.items()},
    **{escape.upper(): f"[^{members}]" for escape, members in _ASCII_CLASSES.items()},
    "$": r"\Z",
    "{": r"\{",
    "[]": "(?!)",
    "[^]": r"[\s\S]",
}


class Deadline:
    """A limit on this thread's processor time, so a busy machine changes no result."""

    def __init__(self, seconds: float) -> None:
        self._end = time.thread_time() + seconds

    def check(self) -> float:
        """Return the seconds that are left. Raises TimeoutError if none are left."""
        if (left := self._end - time.thread_time()) <= 0:
            raise TimeoutError
        return left


class Patterns:
    """The patterns of one schema."""

    def __init__(self) -> None:
        self._compiled: dict[str, regex.Pattern[str]] = {}
        self._unrolled_size = 0

    def __or__(self, other: Patterns) -> Patterns:
        both = Patterns()
        both._compiled = self._compiled | other._compiled
        return both

    def add(self, pattern: str) -> None:
        """Compile a pattern. Raises InvalidSchema if the pattern is invalid or too large."""
        if pattern in self._compiled:
            return
        try:
            if len(pattern) > CHARACTERS_MAX:
                raise ValueError(f"it has more than {CHARACTERS_MAX:,} characters")
            translated, unrolled = _translate(pattern)
            self._unrolled_size += unrolled
            if self._unrolled_size > UNROLLED_MAX:
                raise ValueError("the patterns repeat too much; use minLength for long strings")
            self._compiled[pattern] = regex.compile(translated, regex.V0, cache_pattern=False)
        except (regex.error, ValueError, OverflowError, RecursionError) as error:
            reason = getattr(error, "msg", error)
            raise InvalidSchema(f"the pattern {excerpt(pattern)} is not valid: {reason}") from None

    def matches(self, pattern: str, text: str, deadline: Deadline) -> bool:
        """Return whether the pattern matches anywhere in the text.

        Raises TimeoutError at the deadline.
        """
        try:
            return bool(self._compiled[pattern].search(text, timeout=deadline.check()))
        except MemoryError:
            raise TimeoutError from None


def _translate(pattern: str) -> tuple[str, int]:
    """Return the pattern in the syntax of `regex`, and its unrolled size."""
    pieces = []
    group_sizes = [0]  # the size of each open group
    last_size = 0  # the size of what a repeat applies to
    for token_match in _REGEX_TOKEN_PATTERN.finditer(pattern):
        token = token_match[0]
        if token == "(?":
            raise ValueError(f"the group at position {token_match.start()} is of an unknown kind")
        if token_match["count"] or token == "+":
            added_size = last_size * int(token_match["count"] or 1)
            group_sizes[-1] += added_size
            last_size += added_size
        elif token[0] == "(":
            group_sizes += [] if token[-1] == ")" else [0]
        elif token not in "*?":
            last_size = (
                group_sizes.pop() + 1
                if token == ")" and len(group_sizes) > 1
                else len(token) // 8 + 1
            )
            group_sizes[-1] += last_size
        if group_sizes[-1] > UNROLLED_MAX:
            break
        if token[0] == "[" and token not in _PYTHON_REGEX_BY_TOKEN:
            inner = _CHARACTER_CLASS_TOKEN.sub(
                lambda escape: _ASCII_CLASSES.get(escape[0]) or _escape(escape[0]), token[1:]
            )
            pieces.append("[" + inner)
        else:
            pieces.append(_PYTHON_REGEX_BY_TOKEN.get(token) or _escape(token))
    return "".join(pieces), sum(group_sizes)


def _escape(token: str) -> str:
    if token.startswith((r"\u{", r"\x{")):
        return rf"\U{int(token[3:-1], 16):08x}"
    if token.startswith(r"\c") and len(token) == 3:
        return rf"\x{ord(token[2]) % 32:02x}"
    if token.startswith(r"\k<"):
        return f"(?P={token[3:-1]})"
    return r"\[" if token == "[" else token
