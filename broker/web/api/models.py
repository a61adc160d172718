"""The types that several operations of the HTTP API use. Their texts appear in OpenAPI."""

from __future__ import annotations

from itertools import combinations
from typing import Annotated, Final, Literal

from msgspec import UNSET, Meta, Raw, Struct, UnsetType

INT32_MAX: Final = 2**31 - 1
RECORDS_MAX: Final = 1_000
WAIT_SECONDS_MAX: Final = 10
NAME_CHARACTERS_MAX: Final = 1_000

Name = Annotated[str, Meta(min_length=1, max_length=NAME_CHARACTERS_MAX)]
Index = Annotated[int, Meta(ge=0, le=INT32_MAX)]
Offset = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Limit = Annotated[int, Meta(ge=1, le=RECORDS_MAX, description="The most items to return.")]
After = Annotated[str, Meta(description="Continue after this name: `next` of the last response.")]
Wait = Annotated[
    float, Meta(ge=0, le=WAIT_SECONDS_MAX, description="Seconds to wait if there is no record.")
]
Format = Annotated[
    Literal["text", "json", "base64"],
    Meta(
        description="`text` returns `value`. `json` returns `value_json` for values that are JSON. "
        "Bytes that are not UTF-8 are always returned in base64."
    ),
]
Isolation = Annotated[
    Literal["read_committed", "read_uncommitted"],
    Meta(description="`read_committed` leaves out aborted and open transactions."),
]
Base64 = Annotated[
    str,
    Meta(extra_json_schema={"pattern": "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?$"}),
]
Decoded = Annotated[
    Raw | UnsetType, Meta(description="With `decode`: what the bytes mean, if they are encoded.")
]


def mutually_exclusive(*groups: tuple[str, ...]) -> Meta:
    """Declare for OpenAPI that an object has at most one field of each group.

    The handlers enforce this rule.
    """
    pairs = [{"required": [*pair]} for group in groups for pair in combinations(group, 2)]
    return Meta(extra_json_schema={"not": {"anyOf": pairs}})


class Request(Struct, forbid_unknown_fields=True, gc=False):
    """The base of what clients send. A misspelled field is an error."""


class ProblemDetails(Struct, omit_defaults=True):
    """An error (RFC 9457)."""

    title: str
    status: int
    detail: Annotated[str, Meta(description="What is wrong, and what to do.")]
    code: Annotated[str | None, Meta(description="Kafka's name of the error.")] = None


class Header(Request):
    """A header of a record. It has one of the two values, or none if it is null."""

    name: Annotated[str, Meta(max_length=NAME_CHARACTERS_MAX)]
    value: str | UnsetType | None = UNSET
    value_base64: Base64 | UnsetType = UNSET


class StoredHeader(Struct):
    """A header of a record. It has one of the two values."""

    name: str
    value: str | UnsetType | None = UNSET
    value_base64: str | UnsetType = UNSET
    value_decoded: Decoded = UNSET


class Record(Struct, kw_only=True):
    """A record. It has one field for its key, and one for its value."""

    topic: str
    partition: int
    offset: int
    timestamp: Annotated[int, Meta(description="Milliseconds since 1970.")]
    key: str | UnsetType | None = UNSET
    key_base64: str | UnsetType = UNSET
    value: str | UnsetType | None = UNSET
    value_json: Raw | UnsetType = UNSET
    value_base64: str | UnsetType = UNSET
    key_decoded: Decoded = UNSET
    value_decoded: Decoded = UNSET
    headers: list[StoredHeader]
