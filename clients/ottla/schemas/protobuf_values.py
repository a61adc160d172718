"""Converts between Protobuf payloads and JSON.

A payload starts with the position of its message in the schema, in zigzag varints:

    count | index of the outermost message | … | index of the innermost message | the message

A count of 0 stands for the first message of the file. The JSON is Protobuf's own mapping, so 64-bit
integers are strings and bytes are base64. Fields have their names from the schema, and a field
without presence is output even when it has its default value. If the message is not the first of
the file, the JSON has its name in the key "@type".
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, Final, cast

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, EncodeError, Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.wrappers_pb2 import BytesValue

from ottla.schemas.formats import (
    InvalidValue,
)
from ottla.schemas.protobuf_compatibility import is_map_entry, messages
from ottla.schemas.protobuf_input import prepare_message

DECODED_FIELDS_MAX: Final = 1_000_000
"""The most decoded fields in one record, inclusive.

The payload's size is no bound: an empty message takes two bytes, but its JSON may have thousands of
fields with default values.
"""
_MESSAGE_INDEXES_MAX: Final = 32
_ANY_TYPE: Final = "google.protobuf.Any"
_JSON_ERRORS: Final = (json_format.Error, DecodeError, ArithmeticError, TypeError, ValueError)


class ProtobufValues:
    """Encodes, decodes and validates the values of one schema.

    `Schema` describes the public methods.
    """

    def __init__(self, pool: DescriptorPool, root: FileDescriptorProto) -> None:
        self._file: FileDescriptor = pool.FindFileByName(root.name)
        self._top_level_messages = [
            self._file.message_types_by_name[message.name] for message in root.message_type
        ]
        self._any_types = _AnyTypes(pool)
        self._classes: dict[str, type[Message]] = {}

    def encode(self, value: Any) -> bytes:
        """Encode a value as the schema's first message, or the message that its "@type" names."""
        if not self._top_level_messages:
            raise InvalidValue("the schema defines no message")
        kind, hint = self._top_level_messages[0], ""
        if isinstance(value, dict) and "@type" in value:
            value = dict(value)
            kind = self._find_message(str(value.pop("@type")))
        elif len(self._top_level_messages) > 1:
            hint = f'; for a message other than {kind.name}, add "@type": "NAME"'
        if not isinstance(value, dict) and self._file.package != "google.protobuf":
            raise InvalidValue(f"a value of {kind.full_name} must be a JSON object")
        message = self._new_message(kind)
        try:
            value = prepare_message(value, kind, kind.name, self._any_types.FindMessageTypeByName)
            json_format.ParseDict(value, message, descriptor_pool=self._any_types.as_pool())
            if self._uses_any_type:
                self._unwrap_any_of_unknown_type(message)
            data = message.SerializeToString()
        except (*_JSON_ERRORS, EncodeError, AttributeError, LookupError, RecursionError) as error:
            reason = " ".join(str(error).split())[:400].rstrip(".")
            raise InvalidValue(f"{reason}{hint}") from None
        indexes = self._message_indexes(kind)
        numbers = [0] if indexes == [0] else [len(indexes), *indexes]
        return b"".join(map(_encode_varint, numbers)) + data

    def decode(self, payload: bytes) -> str:
        """Return the payload as JSON text.

        Fields that the schema does not define are left out, as in every Protobuf reader.
        """
        message = self._parse_payload(payload)
        try:
            if (
                self._uses_any_type
                or len(payload) * self._fields_per_message_max > DECODED_FIELDS_MAX
            ):
                self._prepare_for_json(message, [DECODED_FIELDS_MAX])
            value = json_format.MessageToDict(
                message,
                always_print_fields_with_no_presence=True,
                preserving_proto_field_name=True,
                descriptor_pool=self._any_types.as_pool(),
            )
            if message.DESCRIPTOR is not self._top_level_messages[0] and isinstance(value, dict):
                value = {"@type": message.DESCRIPTOR.full_name, **value}
            return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
        except (*_JSON_ERRORS, RecursionError) as error:
            raise InvalidValue(f"the record cannot be shown as JSON: {str(error)[:300]}") from None

    def validate(self, payload: bytes) -> None:
        message = self._parse_payload(payload)
        name = message.DESCRIPTOR.full_name
        if not message.IsInitialized():
            missing = ", ".join(cast(Any, message).FindInitializationErrors()[:5])
            raise InvalidValue(f"{name} lacks required fields: {missing}")
        # The parser treats a field of the wrong type as an unknown field. Reject unknown fields, or
        # most byte strings would be accepted as valid.
        size = message.ByteSize()
        message.DiscardUnknownFields()
        if message.ByteSize() != size:
            raise InvalidValue(f"the record has a field whose number or type is not in {name}")

    def _parse_payload(self, payload: bytes) -> Message:
        count, position = _read_varint(payload, 0)
        if count > _MESSAGE_INDEXES_MAX:
            raise InvalidValue("the record does not start with valid message indexes")
        indexes = []
        for _ in range(count):
            index, position = _read_varint(payload, position)
            indexes.append(index)
        message = self._new_message(self._message_at_indexes(indexes or [0]))
        try:
            message.ParseFromString(bytes(payload[position:]))
        except DecodeError:
            raise InvalidValue(f"the record is no valid {message.DESCRIPTOR.full_name}") from None
        return message

    def _new_message(self, kind: Descriptor) -> Message:
        if kind.full_name not in self._classes:
            self._classes[kind.full_name] = GetMessageClass(kind)
        return self._classes[kind.full_name]()

    def _message_at_indexes(self, indexes: list[int]) -> Descriptor:
        choices: Sequence[Descriptor] = self._top_level_messages
        for index in indexes:
            if index < len(choices) and is_map_entry(choices[index]):
                # The index points to the implicit message of a map field, which is never a record's
                # type. The producer must have counted only the messages in the .proto text, so
                # count likewise.
                choices = [choice for choice in choices if not is_map_entry(choice)]
            if index >= len(choices):
                raise InvalidValue(f"the schema has no message with the indexes {indexes}")
            kind = choices[index]
            choices = kind.nested_types
        return kind

    def _message_indexes(self, kind: Descriptor) -> list[int]:
        if parent := kind.containing_type:
            return [*self._message_indexes(parent), list(parent.nested_types).index(kind)]
        return [self._top_level_messages.index(kind)]

    def _find_message(self, name: str) -> Descriptor:
        name = name.rpartition("/")[2].removeprefix(".")
        kinds = list(messages(self._top_level_messages))
        for kind in kinds:
            if kind.full_name in (name, f"{self._file.package}.{name}"):
                return kind
        message_names = ", ".join(kind.full_name for kind in kinds[:20])
        raise InvalidValue(f"the schema has no message {name[:200]!r}; it has {message_names}")

    @cached_property
    def _all_messages(self) -> list[Descriptor]:
        files = [self._file]
        for file in files:  # The loop also visits the files that it appends.
            files += [dependency for dependency in file.dependencies if dependency not in files]
        return [
            message for file in files for message in messages(file.message_types_by_name.values())
        ]

    @cached_property
    def _uses_any_type(self) -> bool:
        return any(message.full_name == _ANY_TYPE for message in self._all_messages)

    @cached_property
    def _fields_per_message_max(self) -> int:
        return max(len(message.fields) for message in self._all_messages)

    def _prepare_for_json(self, message: Message, fields_left: list[int]) -> None:
        """Check the size of the JSON, and wrap the content of each Any of an unknown type.

        The content is wrapped in a BytesValue, so that its JSON is its bytes. `fields_left` has one
        number, which the recursive calls count down.
        """
        for inner in _walk_messages(message):
            fields_left[0] -= len(inner.DESCRIPTOR.fields)
            if fields_left[0] < 0:
                raise InvalidValue(f"it has more than {DECODED_FIELDS_MAX:,} fields")
            if inner.DESCRIPTOR.full_name == _ANY_TYPE and inner.type_url:
                if kind := self._any_types.find(inner.type_url):
                    fields_left[0] -= len(inner.value) // 16  # Each level copies its content.
                    content = self._new_message(kind).FromString(inner.value)
                    self._prepare_for_json(content, fields_left)
                else:
                    content = BytesValue(value=inner.value)
                inner.value = content.SerializePartialToString()

    def _unwrap_any_of_unknown_type(self, message: Message) -> None:
        """Replace the BytesValue in each Any of an unknown type with the bytes that it wraps."""
        for inner in _walk_messages(message):
            if inner.DESCRIPTOR.full_name == _ANY_TYPE and inner.type_url:
                if kind := self._any_types.find(inner.type_url):
                    self._unwrap_any_of_unknown_type(
                        content := self._new_message(kind).FromString(inner.value)
                    )
                    inner.value = content.SerializeToString()
                else:
                    inner.value = BytesValue.FromString(inner.value).value


class _AnyTypes:
    """The types that an Any may contain. The JSON of any other type is its bytes, as "value"."""

    def __init__(self, pool: DescriptorPool) -> None:
        self._pool = pool

    def find(self, type_url: str) -> Descriptor | None:
        try:
            return self._pool.FindMessageTypeByName(type_url.rpartition("/")[2])
        except KeyError:
            return None

    def FindMessageTypeByName(self, name: str) -> Descriptor:  # noqa: N802
        return self.find(name) or BytesValue.DESCRIPTOR

    def as_pool(self) -> DescriptorPool:
        """Return this object in place of a pool, so that `json_format` looks up types here."""
        return cast(DescriptorPool, self)


def _walk_messages(message: Message) -> Iterator[Any]:
    """Yield the message, and all messages inside it."""
    yield message
    for field, value in message.ListFields():
        if field.message_type:
            if is_map_entry(field.message_type):
                value = value.values()
            for item in value if field.is_repeated else [value]:
                if isinstance(item, Message):
                    yield from _walk_messages(item)


def _encode_varint(number: int) -> bytes:
    number <<= 1
    data = bytearray()
    while number > 0x7F:
        data.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*data, number])


def _read_varint(payload: bytes, start: int) -> tuple[int, int]:
    """Return a number that is not negative, and the position after it."""
    number = 0
    for length, byte in enumerate(payload[start : start + 5]):
        number |= (byte & 0x7F) << 7 * length
        # In zigzag encoding, the lowest bit marks a negative number.
        if number & 1:
            break
        if byte < 0x80:
            return number >> 1, start + length + 1
    raise InvalidValue("the record does not start with valid message indexes")
