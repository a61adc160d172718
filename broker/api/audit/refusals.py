"""Finds the resources for which a response reports an authorization error, for the audit log.

The dispatcher authorizes most requests, and audits their refusals directly. Some handlers check
ACLs themselves, and their refusals appear only as error codes in the response. Such a code is in
the structure that has the resource's name, or in a list nested in that structure.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import is_dataclass
from functools import cache
from typing import Any, Final, get_args, get_type_hints

from broker.api.audit.entry import ACCESS_DENIED_CODES
from storage.process.slicing import paced

_NAME_FIELDS: Final = (
    "name",
    "topic",
    "topic_id",
    "key",
    "group_id",
    "resource_name",
    "transactional_id",
    "user",
    "token_id",
)
_ERROR_CODE_FIELDS: Final = ("error_code", "partition_error_code", "acknowledge_error_code")


def refused_resources(
    message: Any, name: str | bytes | None = None
) -> Iterator[tuple[str | bytes, int]]:
    """Yield the name or topic id of each refused resource, with the error code.

    `message` is a response or a structure in it. `name` is the resource of the enclosing structure,
    and is used if `message` has no name itself. The yielded name is empty if neither has one.
    """
    name = resource_name_of(message) or name
    code = _error_code_of(message)
    if code in ACCESS_DENIED_CODES:
        yield name or "", code
        return
    kind: type = type(message)
    for field in _lists_with_error_codes(kind):
        entries = getattr(message, field) or ()
        # ACLs apply to whole topics, so all partitions of a refused topic have the same error, and
        # it is enough to inspect the first.
        for entry in paced(entries[:1] if "partition" in field else entries):
            yield from refused_resources(entry, name)


def first_error(message: Any) -> int:
    """Return the first error code in a response or in a part of it; 0 if there is none."""
    code = _error_code_of(message)
    if code:
        return code
    kind: type = type(message)
    for field in _lists_with_error_codes(kind):
        for entry in paced(getattr(message, field) or ()):
            if code := first_error(entry):
                return code
    return 0


def resource_name_of(message: Any) -> str | bytes | None:
    """Return the name or topic id of the resource that a message or a part of it describes.

    `message` may be a plain string, since some requests list only names.
    """
    if isinstance(message, str):
        return message
    for field in _NAME_FIELDS:
        value: str | bytes | None = getattr(message, field, None)
        if value:
            return value
    return None


def _error_code_of(message: Any) -> int:
    for field in _ERROR_CODE_FIELDS:
        code: int = getattr(message, field, 0)
        if code:
            return code
    return 0


@cache
def _lists_with_error_codes(kind: type) -> tuple[str, ...]:
    """Return the lists of a message whose entries have error codes, at any depth."""
    return tuple(
        field
        for field, hint in get_type_hints(kind).items()
        for entry in _entry_types(hint)
        if any(hasattr(entry, code) for code in _ERROR_CODE_FIELDS)
        or _lists_with_error_codes(entry)
    )


def _entry_types(hint: Any) -> Iterator[type]:
    """Yield the message types in a field of the type ``list[X]`` or ``list[X] | None``."""
    for argument in get_args(hint):
        if isinstance(argument, type) and is_dataclass(argument):
            yield argument
        else:
            yield from _entry_types(argument)
