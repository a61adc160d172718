"""Converts between the bytes of records and the types that handlers name in their annotations.

No function of a codec blocks. One that needs the schema registry raises `SchemaPending`.
"""

from ottla.app.codecs.choice import Codec, check_annotation, codec_for, encode
from ottla.app.codecs.errors import EncodeError, UndecodableError
from ottla.app.codecs.formats import Avro, Format, JsonSchema, Protobuf
from ottla.app.codecs.registry import SchemaPending, SchemaRegistry

__all__ = [
    "Avro",
    "Codec",
    "EncodeError",
    "Format",
    "JsonSchema",
    "Protobuf",
    "SchemaPending",
    "SchemaRegistry",
    "UndecodableError",
    "check_annotation",
    "codec_for",
    "encode",
]
