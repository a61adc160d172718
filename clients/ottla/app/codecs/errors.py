"""The errors of codecs."""

from __future__ import annotations

from typing import Final

from ottla.core.errors import OttlaError

_REASON_CHARACTERS_MAX: Final = 500


class UndecodableError(OttlaError, ValueError):
    """The value of a record does not fit the annotation. Another attempt cannot succeed."""


class EncodeError(OttlaError, TypeError):
    """A value cannot be written in the chosen format."""


def reason(error: BaseException) -> str:
    """The text of a library's error as one short, printable line. The text may quote a record."""
    if isinstance(error, RecursionError):
        return "it is nested too deeply"
    text = " ".join(str(error)[:_REASON_CHARACTERS_MAX].split()) or type(error).__name__
    return "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)


def type_name(kind: object) -> str:
    """A type as it is written in an annotation."""
    return kind.__name__ if isinstance(kind, type) else repr(kind)
