"""Suggests existing topics for a misspelt name."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
lazy from difflib import get_close_matches

from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from ottla.client.admin import Admin


@contextmanager
def suggesting_topics(admin: Admin, typed_names: Sequence[str]) -> Iterator[None]:
    """If the block fails because a topic does not exist, add similar names to its error."""
    try:
        yield
    except ProtocolError as error:
        is_missing = error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if is_missing and (text := _suggestion(admin, typed_names)):
            raise ProtocolError(error.code, text) from error
        raise


def _suggestion(admin: Admin, typed_names: Sequence[str]) -> str | None:
    """Return a message for the first unknown name, or None if no visible topic resembles it."""
    names = []
    with suppress(OttlaError):
        names = [topic.name for topic in admin.list_topics(internal=True)]
    typed = next((name for name in typed_names if name not in names), None)
    if typed is None:
        return None
    by_lower_case = {name.lower(): name for name in names}
    matches = get_close_matches(typed.lower(), by_lower_case)
    similar = " or ".join(f"'{by_lower_case[match]}'" for match in matches)
    return f"topic '{typed}' does not exist. Did you mean {similar}?" if similar else None
