"""Checks whether one Protobuf schema (the *reader*) can read data written with another (the
*writer*). Pure.

The rules are those of "Updating A Message Type" in Protobuf's language guide, with the additions
and the rule names of Confluent's registry. Fields are matched by number, and messages by name.
Imported messages are compared if a field uses them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor, FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto

from ottla.schemas.formats import Incompatibility
from ottla.schemas.protobuf_text import type_word

_INTERCHANGEABLE_TYPES: Final = (
    ("int32", "int64", "uint32", "uint64", "bool", "enum"),
    ("sint32", "sint64"),
    ("fixed32", "sfixed32"),
    ("fixed64", "sfixed64"),
    ("string", "bytes"),
    ("float",),
    ("double",),
)
_NEW_FIELD_ADVICE: Final = "or reserve the number and add a field with a new one"
_Pairs = list[tuple[Descriptor, Descriptor]]


def incompatibilities(reader: FileDescriptor, writer: FileDescriptor) -> Iterator[Incompatibility]:
    if reader.package != writer.package:
        yield Incompatibility(
            "package",
            f"the package is {reader.package!r} in the reader's schema, "
            f"but {writer.package!r} in the writer's schema",
            "keep the package, since it is part of each message's name",
            "PACKAGE_CHANGED",
        )
        return
    pairs: _Pairs = []
    reader_messages = {
        message.full_name: message for message in messages(reader.message_types_by_name.values())
    }
    for writer_message in messages(writer.message_types_by_name.values()):
        if reader_message := reader_messages.get(writer_message.full_name):
            pairs.append((reader_message, writer_message))
        elif (
            not writer_message.containing_type
            or writer_message.containing_type.full_name in reader_messages
        ):
            yield Incompatibility(
                _element_path(writer_message),
                "the writer's schema has this message, but the reader's schema does not",
                "keep the message, since records may be of this type",
                "MESSAGE_REMOVED",
                "define the new message in another file, and import it as a reference",
            )
    compared_names = set()
    for (
        reader_message,
        writer_message,
    ) in pairs:  # `_compare_fields` appends the message types of fields to `pairs`.
        if (names := (reader_message.full_name, writer_message.full_name)) not in compared_names:
            compared_names.add(names)
            yield from _compare_fields(reader_message, writer_message, pairs)
            yield from _compare_oneofs(reader_message, writer_message)


def messages(outermost: Iterable[Descriptor]) -> Iterator[Descriptor]:
    """Yield these messages and their nested messages, without the hidden messages of maps."""
    for message in outermost:
        if not is_map_entry(message):
            yield message
            yield from messages(message.nested_types)


def is_map_entry(message: Descriptor | None) -> bool:
    return message is not None and message.GetOptions().map_entry


def _compare_fields(
    reader: Descriptor, writer: Descriptor, pairs: _Pairs
) -> Iterator[Incompatibility]:
    moved = []
    for reader_field in reader.fields:
        writer_field = writer.fields_by_number.get(reader_field.number)
        if writer_field and (problem := _compare_field_types(reader_field, writer_field, pairs)):
            yield problem
        if reader_field.is_required and not (writer_field and writer_field.is_required):
            yield Incompatibility(
                _element_path(reader_field),
                "the reader's schema requires this field, but the writer's schema does not",
                "make the field optional",
                "REQUIRED_FIELD_ADDED",
                "keep the field, and keep it required",
            )
        if (
            namesake := writer.fields_by_name.get(reader_field.name)
        ) and namesake.number != reader_field.number:
            moved.append((reader_field, namesake))
    if moved:
        yield from _check_renumbered_fields(
            moved, _reserved_ranges(reader), _reserved_ranges(writer)
        )
    for writer_field in writer.fields:
        if writer_field.is_required and writer_field.number not in reader.fields_by_number:
            yield Incompatibility(
                _element_path(writer_field),
                "the writer's schema requires this field, but the reader's schema does not have it",
                "keep the field; it may become optional",
                "REQUIRED_FIELD_REMOVED",
                "make the field optional",
            )


def _check_renumbered_fields(
    moved: list[tuple[FieldDescriptor, FieldDescriptor]],
    reserved_by_reader: list[range],
    reserved_by_writer: list[range],
) -> Iterator[Incompatibility]:
    """Report the fields whose number has changed, since such a field loses its data.

    A reserved number shows that the change is intended.

    `moved` has pairs of the reader's and the writer's field. The other arguments are the numbers
    that each side has reserved.
    """
    for reader_field, writer_field in moved:
        if not (
            any(writer_field.number in numbers for numbers in reserved_by_reader)
            or any(reader_field.number in numbers for numbers in reserved_by_writer)
        ):
            remedy = "keep the number {0}, or add `reserved {0};` to give up the field's data"
            yield Incompatibility(
                _element_path(reader_field),
                f"the field has the number {reader_field.number} in the reader's schema, "
                f"but {writer_field.number} in the writer's schema",
                remedy.format(writer_field.number),
                "FIELD_NUMBER_CHANGED",
                remedy.format(reader_field.number),
            )


def _reserved_ranges(message: Descriptor) -> list[range]:
    proto = DescriptorProto()
    message.CopyToProto(proto)
    return [range(numbers.start, numbers.end) for numbers in proto.reserved_range]


def _compare_field_types(
    reader_field: FieldDescriptor, writer_field: FieldDescriptor, pairs: _Pairs
) -> Incompatibility | None:
    """Return the incompatibility of two fields' types, or None.

    If both are messages that must be compared, they are appended to `pairs`.
    """
    reader_message, writer_message = reader_field.message_type, writer_field.message_type
    if reader_message and writer_message and reader_field.type == writer_field.type:
        if is_map_entry(reader_message) or is_map_entry(writer_message):
            code = (
                ""
                if reader_field.is_repeated and writer_field.is_repeated
                else "FIELD_KIND_CHANGED"
            )
        else:
            code = (
                ""
                if reader_message.full_name == writer_message.full_name
                else "FIELD_NAMED_TYPE_CHANGED"
            )
        if not code:
            pairs.append((reader_message, writer_message))
            return None
    elif reader_message or writer_message:
        code = "FIELD_KIND_CHANGED"
    elif _compatible_types(reader_field) != _compatible_types(writer_field):
        code = "FIELD_SCALAR_KIND_CHANGED"
    elif reader_field.is_repeated != writer_field.is_repeated and "string" not in _compatible_types(
        reader_field
    ):
        code = "FIELD_NUMERIC_LABEL_CHANGED"  # Repeated numbers may be packed.
    else:
        return None
    return Incompatibility(
        _element_path(reader_field),
        f"field {reader_field.number} is {_declared_type(reader_field)} in the reader's schema, "
        f"but {_declared_type(writer_field)} in the writer's schema",
        f"keep the type {_declared_type(writer_field)}, {_NEW_FIELD_ADVICE}",
        code,
        f"keep the type {_declared_type(reader_field)}, {_NEW_FIELD_ADVICE}",
    )


def _compare_oneofs(reader: Descriptor, writer: Descriptor) -> Iterator[Incompatibility]:
    reader_oneofs, writer_oneofs = _oneof_names(reader), _oneof_names(writer)
    reader_names, writer_names = set(reader_oneofs.values()), set(writer_oneofs.values())
    for number, name in writer_oneofs.items():
        if name in reader_names and reader_oneofs.get(number) != name:
            yield Incompatibility(
                _element_path(writer.fields_by_number[number]),
                f"the oneof {name} has this field in the writer's schema, "
                "but not in the reader's schema",
                "keep the field in the oneof",
                "ONEOF_FIELD_REMOVED",
                "declare the field outside the oneof",
            )
    for oneof in reader.oneofs:
        # Group the oneof's fields by their oneof in the writer, where a plain field is its own
        # group. The writer can set one field of each group at once, but the reader keeps only one.
        groups = {
            writer_oneofs.get(field.number, field.number): field.name
            for field in oneof.fields
            if field.number in writer.fields_by_number
        }
        if len(groups) > 1:
            first, second, *_ = groups.values()
            yield Incompatibility(
                f"{_element_path(reader)}.{oneof.name}",
                f"the writer's schema allows {first} and {second} together, "
                "but this oneof of the reader's schema keeps only one of them",
                "leave the existing fields where they are; a new oneof may take one of them",
                "FIELD_MOVED_TO_EXISTING_ONEOF"
                if oneof.name in writer_names
                else "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                "keep the fields in the oneof",
            )


def _oneof_names(message: Descriptor) -> dict[int, str]:
    """Return the name of each field's oneof, by field number.

    The result omits the hidden oneofs of proto3's `optional`, which are named after their field.
    """
    return {
        field.number: oneof.name
        for oneof in message.oneofs
        for field in oneof.fields
        if len(oneof.fields) > 1 or oneof.name.lstrip("X") != f"_{field.name.removeprefix('_')}"
    }


def _compatible_types(field: FieldDescriptor) -> tuple[str, ...]:
    word = type_word(field.type)
    return next(family for family in _INTERCHANGEABLE_TYPES if word in family)


def _declared_type(field: FieldDescriptor) -> str:
    if field.message_type and is_map_entry(field.message_type):
        return f"map<{', '.join(map(_declared_type, field.message_type.fields))}>"
    named = field.message_type or field.enum_type
    prefix = "repeated " * field.is_repeated + "group " * (field.type == field.TYPE_GROUP)
    return prefix + (named.full_name if named else type_word(field.type))


def _element_path(element: Descriptor | FieldDescriptor) -> str:
    """Return an element's name without the package.

    The key and the value of a map follow the map's name.
    """
    if not (parent := element.containing_type):
        return str(element.name)
    if is_map_entry(parent) and parent.containing_type:
        for field in parent.containing_type.fields:
            if field.message_type == parent:
                return f"{_element_path(field)}.{element.name}"
    return f"{_element_path(parent)}.{element.name}"
