"""Parses and validates Avro schemas (specification 1.12), and implements `Schema` for them. Pure.

The `avro_*` modules beside this one contain the types, the encoder, the decoder and the
compatibility rules.

A `Type` is one parsed Avro type. Its `parts` are the branches of a union or the item type of an
array or a map, and its `source` is the JSON that defines it.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ottla.schemas import avro_compatibility, avro_decoding
from ottla.schemas.avro_encoding import Encoder
from ottla.schemas.avro_types import PRIMITIVES, Field, Type, resolve, text_of
from ottla.schemas.formats import Incompatibility, InvalidSchema, InvalidValue, Schema
from ottla.schemas.json_source import dump, excerpt, load

_VALID_NAME_PATTERN: Final = re.compile(r"[^\W\d]\w*")
"""A valid name.

Avro's library for Java accepts the letters of all scripts, and so do the registries.
"""


def parse(text: str, references: Mapping[str, str]) -> AvroSchema:
    return AvroSchema(*resolve(text, references.values()), text)


class AvroSchema(Schema):
    """A parsed Avro schema.

    If the whole schema is `bytes`, a payload has no length prefix, as in Confluent's serializers.
    """

    kind = "AVRO"

    def __init__(self, root: Type, defined: list[Type], misplaced: list[str], source: str) -> None:
        # An attribute is misplaced if it stands beside a nested or named type, where it has no
        # effect.
        self._misplaced_attribute_errors = misplaced[:1]
        self._source = source
        self._root = root
        self._defined_types = defined
        self.reader = avro_decoding.compile_reader(root)

    def text(self, normalize: bool = False) -> str:
        if self._misplaced_attribute_errors:  # the canonical text would lack these attributes
            return dump(load(self._source, comments=True), sort=normalize)
        return text_of(self._root, self._defined_types, normalize=normalize)

    def identity(self) -> str:
        return text_of(self._root, (), normalize=True, resolved=True)

    def resolved(self) -> str:
        return text_of(self._root, (), normalize=False, resolved=True)

    def check(self, *, defaults: bool = True) -> None:
        _reject_duplicates((named.full_name for named in self._defined_types), "the schema defines")
        _check_unions(self._root, "the schema")
        encoder = Encoder() if defaults else None
        for named in self._defined_types:
            _reject_duplicates((field.name for field in named.fields), f"{named} has the field")
            _check_definition(named)
            for field in named.fields:
                _check_field(field, f"{named.name}.{field.name[:200]}", encoder)
        if defaults:
            self._check_portability()

    def _check_portability(self) -> None:
        """Reject what some Avro libraries accept and others do not."""
        if self._misplaced_attribute_errors:
            raise InvalidSchema(self._misplaced_attribute_errors[0])
        _check_decimals(self._root, "the schema")
        for named in self._defined_types:
            for part in named.full_name.split(".")[:-1]:
                if not _VALID_NAME_PATTERN.fullmatch(part):
                    raise _invalid_name_error(part, f"the namespace of {named}")
            for field in named.fields:
                _check_decimals(field.type, f"{named.name}.{field.name[:200]}")

    def incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        if not isinstance(writer, AvroSchema):
            return self._format_mismatch(writer)
        return avro_compatibility.incompatibilities(self._root, writer._root)

    def version_incompatibilities(
        self, old: AvroSchema, latest: Schema, *, forward: bool, lenient: bool
    ) -> list[Incompatibility]:
        """Compare this schema, as the version after `latest`, with the version `old`.

        `avro_compatibility.version_incompatibilities` describes the rules.
        """
        latest_root = latest._root if isinstance(latest, AvroSchema) else old._root
        return avro_compatibility.version_incompatibilities(
            self._root, old._root, latest_root, forward=forward, lenient=lenient
        )

    def encode(self, value: Any) -> bytes:
        data = Encoder().encode(self._root, value, self._root.name or "the value")
        if self._root.kind == "bytes":
            # Remove the length prefix, a varint that ends with the first byte below 0x80.
            return data[next(at for at, byte in enumerate(data) if byte < 0x80) + 1 :]
        return data

    def decode(self, payload: bytes) -> str:
        return avro_decoding.decode(self._with_length_prefix(payload), self.reader)

    def validate(self, payload: bytes) -> None:
        avro_decoding.validate(self._with_length_prefix(payload), self.reader)

    def _with_length_prefix(self, payload: bytes) -> bytes:
        if self._root.kind == "bytes":
            return Encoder().encode(Type("long", {}), len(payload), "") + payload
        return bytes(payload)


def _check_definition(named: Type) -> None:
    """Check a named type, without the types of its fields."""
    if not _VALID_NAME_PATTERN.fullmatch(named.name):
        raise _invalid_name_error(named.name, "the schema")
    for symbol in named.symbols:
        if not _VALID_NAME_PATTERN.fullmatch(symbol):
            raise _invalid_name_error(symbol, str(named))
    default = named.source.get("default")
    if named.kind == "enum" and default is not None and str(default) not in named.symbols:
        raise InvalidSchema(f"{named}: the default {excerpt(default)} is not one of its symbols")
    if problem := _apache_parser_error(named):
        raise InvalidSchema(f"{named}: {problem[:200]}")


def _apache_parser_error(named: Type) -> str | None:
    """Return why Apache Avro's parser rejects the type, in the words of that parser, or None."""
    if named.kind == "fixed" and named.source["size"] < 0:
        return "Fixed Schema requires a valid positive integer for size property."
    if named.kind == "enum" and len(named.symbols) < len(named.source["symbols"]):
        return f"Duplicate symbol: {named.source['symbols']}"
    if named.name in PRIMITIVES:
        return f"{named.name} is a reserved type name."
    for field in named.fields:
        if not field.name:
            return "Fields must have a non-empty name."
        if field.source.get("order") not in (None, "ascending", "descending", "ignore"):
            return f"The order property {field.source['order']} is not valid."
    return None


def _check_field(field: Field, where: str, encoder: Encoder | None) -> None:
    if not _VALID_NAME_PATTERN.fullmatch(field.name):
        raise _invalid_name_error(field.name, where)
    _check_unions(field.type, where)
    if encoder is not None and "default" in field.source:
        default = field.source["default"]
        try:
            encoder.encode(field.type, default, where, is_default=True)
        except InvalidValue as error:
            remedy = 'make the type a union with "null"' if default is None else "change its type"
            raise InvalidSchema(
                f"invalid default of {error}; change the default, or {remedy}"
            ) from None


def _check_unions(node: Type, where: str) -> None:
    if node.kind == "union":
        if any(branch.kind == "union" for branch in node.parts):
            raise InvalidSchema(f"{where}: a union contains a union; list all branches in one")
        names = (branch.full_name or branch.kind for branch in node.parts)
        _reject_duplicates(names, f"{where}: the union has")
    for part in node.parts:
        _check_unions(part, where)


def _check_decimals(node: Type, where: str) -> None:
    """Raise InvalidSchema for an invalid decimal.

    Java ignores such a decimal and returns its bytes, but fastavro rejects the schema.
    """
    for part in node.parts:
        _check_decimals(part, where)
    if node.source.get("logicalType") != "decimal" or node.kind not in ("bytes", "fixed"):
        return
    precision, scale = node.source.get("precision"), node.source.get("scale", 0)
    if type(precision) is not int or precision < 1:
        raise InvalidSchema(f'{where}: a decimal needs a positive integer as its "precision"')
    if type(scale) is not int or not 0 <= scale <= precision:
        raise InvalidSchema(f'{where}: a decimal needs a "scale" from 0 to its precision')
    if node.kind == "fixed":
        digits = int((8 * min(max(node.source["size"], 0), 2**31) - 1) * math.log10(2))
        if precision > digits:
            raise InvalidSchema(f'{where}: {node} fits only {digits} digits; raise its "size"')


def _reject_duplicates(names: Iterable[str], start: str) -> None:
    for name, count in Counter(names).most_common(1):
        if count > 1:
            raise InvalidSchema(f"{start} {excerpt(name)} more than once")


def _invalid_name_error(name: str, where: str) -> InvalidSchema:
    return InvalidSchema(
        f"{where}: {excerpt(name)} is not a valid name; "
        "use letters, digits and underscores, and do not start with a digit"
    )
