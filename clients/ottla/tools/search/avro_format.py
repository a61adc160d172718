"""Decodes Avro values with a schema that the user has supplied, for the search for records.

This is a thin wrapper around `ottla.schemas` that converts its errors to FormatError. It does no
I/O.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ottla.schemas import avro_decoding, formats
from ottla.schemas.avro import AvroSchema
from ottla.tools.search.shown import FormatError

SCHEMA_CHARACTERS_MAX: Final = formats.SCHEMA_CHARACTERS_MAX
VALUES_MAX: Final = avro_decoding.VALUES_MAX
NAMES_CHARACTERS_MAX: Final = avro_decoding.NAMES_CHARACTERS_MAX
DECIMAL_BYTES_MAX: Final = avro_decoding.DECIMAL_BYTES_MAX

Schema = avro_decoding.Reader


def parse_schema(text: str, referenced: Iterable[str] = ()) -> Schema:
    """Compile a schema that may use the types of `referenced`. Raises FormatError if invalid."""
    references = {str(index): schema_text for index, schema_text in enumerate(referenced)}
    try:
        schema = formats.parse("AVRO", text.strip(), references)
    except formats.InvalidSchema as error:
        raise FormatError(f"the Avro schema is not valid: {str(error)[:200]}") from None
    assert isinstance(schema, AvroSchema)
    return schema.reader


def decode(data: bytes, schema: Schema) -> str:
    """Return an Avro value as JSON. Raises FormatError if it does not fit the schema."""
    try:
        return avro_decoding.decode(data, schema)
    except formats.InvalidValue as error:
        raise FormatError(str(error)) from None
