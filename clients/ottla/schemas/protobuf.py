"""Implements `Schema` for Protobuf: parsing, canonical text, compatibility and values.

Other registries accept some schemas that protoc rejects. Such a schema is *repaired* before it is
compiled (protobuf_repair.py), and `_fault` keeps protoc's original error.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from itertools import islice
from typing import Any

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from ottla.schemas.formats import (
    INCOMPATIBILITIES_MAX,
    SCHEMA_CHARACTERS_MAX,
    Incompatibility,
    InvalidSchema,
    Schema,
)
from ottla.schemas.protobuf_compatibility import incompatibilities, version_incompatibilities
from ottla.schemas.protobuf_compiler import TOO_LARGE
from ottla.schemas.protobuf_files import Files
from ottla.schemas.protobuf_repair import compact
from ottla.schemas.protobuf_text import to_text
from ottla.schemas.protobuf_values import ProtobufValues


def parse(text: str, references: Mapping[str, str]) -> ProtobufSchema:
    return ProtobufSchema(Files(text, references), text)


class ProtobufSchema(Schema):
    kind = "PROTOBUF"

    def __init__(self, files: Files, source: str) -> None:
        self._pool = files.pool
        self._proto = files.root
        self._fault = files.faults.get(files.root.name)
        described = files.file_with_messages()
        self._file: FileDescriptor = files.pool.FindFileByName(described.name)
        self._values = ProtobufValues(files.pool, described)
        self._text = source if self._fault else to_text(self._proto, self._pool)
        if len(self._text) > SCHEMA_CHARACTERS_MAX:  # A registry could not parse it again.
            raise InvalidSchema(TOO_LARGE)

    def text(self, normalize: bool = False) -> str:
        """Return the canonical text.

        For a schema that needed a repair, the original source is returned. Text printed from its
        descriptor would lack what the repair removed.
        """
        if self._fault or not normalize:
            return self._text
        return to_text(self._proto, self._pool, normalize=True)

    def identity(self) -> str:
        return compact(self._text) if self._fault else self.text(True)

    def check(self, *, defaults: bool = True) -> None:
        if defaults and self._fault:
            raise InvalidSchema(self._fault)

    def serialized(self) -> str:
        file = FileDescriptorProto()
        file.CopyFrom(self._proto)
        file.name = "default"  # A schema has no name, and clients expect "default".
        return base64.b64encode(file.SerializeToString()).decode()

    def incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        if not isinstance(writer, ProtobufSchema):
            return self._format_mismatch(writer)
        return list(islice(incompatibilities(self._file, writer._file), INCOMPATIBILITIES_MAX))

    def version_incompatibilities(
        self, old: ProtobufSchema, latest: Schema, *, forward: bool, lenient: bool
    ) -> list[Incompatibility]:
        """Compare this schema, as the version after `latest`, with the version `old`.

        `protobuf_compatibility.version_incompatibilities` describes the rules.
        """
        latest_file = latest._file if isinstance(latest, ProtobufSchema) else old._file
        problems = version_incompatibilities(
            self._file, old._file, latest_file, forward=forward, lenient=lenient
        )
        return list(islice(problems, INCOMPATIBILITIES_MAX))

    def encode(self, value: Any) -> bytes:
        return self._values.encode(value)

    def decode(self, payload: bytes) -> str:
        return self._values.decode(payload)

    def validate(self, payload: bytes) -> None:
        self._values.validate(payload)
