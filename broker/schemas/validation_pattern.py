"""Extracts the schema ids from a batch's records with a regular expression.

This is the fast path of schema validation, twice as fast as the loop in validation_records.py. One
match covers a *run*: consecutive records with the same schema id. If a record does not match, for
example because it is large, the caller falls back to the loop.

A regular expression cannot read a length and then skip that many bytes, so the pattern has one
branch for each possible length. For example, `\\x06.{3}` is a field of three bytes, since lengths
are zig-zag varints. The engine skips `.{n}` without reading the bytes.

The pattern checks neither the number of records nor the total length of each record. The broker
trusts the producer with these, as it does for topics without a schema. If they are wrong, consumers
report the batch as damaged.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from ottla.record.compression import Buffer

_VARINT_PATTERN: Final = rb"[\x80-\xff]{0,9}+[\0-\x7f]"
_SHORT_VARINT_PATTERN: Final = rb"[\x80-\xff]?+[\0-\x7f]"
_NULL_FIELD_PATTERN: Final = rb"\x01"
_SCHEMA_ID_PREFIX_BYTES: Final = 5
_HEADERS_MAX: Final = 4
_ONE_BYTE_VARINT_LENGTH_LIMIT: Final = 64
"""A zig-zag varint of one byte encodes the lengths below this."""
_VARINT_CONTINUATION_BIT: Final = 0x80
_RECORDS_MATCHED_PER_MICROSECOND: Final = 3
BYTES_PER_REGEX_MATCH: Final = 32 << 10
"""How many bytes one match reads. A match takes under a millisecond, even with the smallest
records.
"""


def _short_field_pattern(first: int = 0) -> bytes:
    """Return the pattern's branches for fields of `first` to 63 bytes."""
    return b"|".join(
        rb"\x%02x.{%d}" % (2 * length, length)
        for length in range(first, _ONE_BYTE_VARINT_LENGTH_LIMIT)
    )


def _long_field_pattern() -> bytes:
    """Return the pattern's branches for fields of 64 to 4,095 bytes.

    A loop is fast enough for longer fields.
    """
    branches = []
    for low in range(_ONE_BYTE_VARINT_LENGTH_LIMIT):
        first_byte = _VARINT_CONTINUATION_BIT + 2 * low
        by_second_byte = b"|".join(
            rb"\x%02x.{%d}" % (high, _ONE_BYTE_VARINT_LENGTH_LIMIT * high + low)
            for high in range(1, 64)
        )
        branches.append(rb"\x%02x(?:%s)" % (first_byte, by_second_byte))
    return b"|".join(branches)


def compile_same_id_pattern(part: str) -> re.Pattern[bytes]:
    """Compile a pattern for consecutive records whose `part` starts with the same schema id.

    `part` is "key" or "value". Group 1 captures the id. Compiling takes about 0.1 s.
    """
    # The record's length, attributes, timestamp delta and offset delta.
    record_prefix = _VARINT_PATTERN + b"." + _VARINT_PATTERN + _VARINT_PATTERN
    small = rb"(?:%s|%s)" % (_NULL_FIELD_PATTERN, _short_field_pattern())
    # A record with a schema id in a header must not match.
    header = rb"(?!.__(?:key|value)_schema_id)(?:%s)%s" % (_short_field_pattern(), small)
    headers = b"|".join(
        rb"\x%02x(?:%s){%d}" % (2 * count, header, count) for count in range(1, _HEADERS_MAX + 1)
    )
    same_id = rb"(?=%s\1)" % _SHORT_VARINT_PATTERN
    if part == "key":
        before = record_prefix
        fields = rb"%s(?:%s)(?:%s|%s)" % (
            same_id,
            _short_field_pattern(_SCHEMA_ID_PREFIX_BYTES),
            _long_field_pattern(),
            small,
        )
    else:
        before = record_prefix + small
        fields = rb"%s(?:%s(?:%s|%s)|%s)" % (
            small,
            same_id,
            _long_field_pattern(),
            _short_field_pattern(_SCHEMA_ID_PREFIX_BYTES),
            _NULL_FIELD_PATTERN,
        )
    # The first record's part must not be null. Otherwise the bytes that follow it, such as the
    # header count and the next record, would be mistaken for an id.
    first_id = rb"(?=%s(?!%s)%s(\0....))" % (before, _NULL_FIELD_PATTERN, _SHORT_VARINT_PATTERN)
    return re.compile(
        rb"%s(?>%s%s(?:\0|%s))+" % (first_id, record_prefix, fields, headers), re.DOTALL
    )


def match_schema_ids(
    run: re.Pattern[bytes], data: Buffer, count: int, step: Callable[[int], None], most: int
) -> set[int | str | None] | None:
    """Return the schema ids in `count` decompressed records.

    Returns None if a record does not match the pattern, or if there may be more than `most` ids.

    `step` is called after each match with the estimated work in microseconds, and may pause.

    `run` is the pattern from `compile_same_id_pattern`.
    """
    schema_ids: set[int | str | None] = set()
    position, size = 0, len(data)
    while position < size:
        matched = run.match(data, position, position + BYTES_PER_REGEX_MATCH)
        if matched is None or len(schema_ids) == most:
            return None
        schema_ids.add(int.from_bytes(matched[1]))
        end = matched.end()
        estimated_records = (end - position) * count // size
        step(1 + estimated_records // _RECORDS_MATCHED_PER_MICROSECOND)
        position = end
    return schema_ids
