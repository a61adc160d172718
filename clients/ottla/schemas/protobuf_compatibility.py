"""Checks whether one Protobuf schema (the *reader*) can read data written with another (the
*writer*). Pure.

The rules are those of "Updating A Message Type" in Protobuf's language guide, with the additions
and the rule names of Confluent's registry. Fields are matched by number, and messages by name.
Imported messages are compared if a field uses them.

Unlike there, a reader's number type must hold every value of the writer's. Protobuf would otherwise
cut the number, change its sign, or replace it with an enum's default.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor, FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto

from ottla.schemas.formats import NUMBER_TYPE_NARROWED, Incompatibility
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
_NUMBERS_BY_TYPE: Final = {
    "bool": range(2),
    **dict.fromkeys(("int32", "sint32", "sfixed32", "enum"), range(-(2**31), 2**31)),
    **dict.fromkeys(("int64", "sint64", "sfixed64"), range(-(2**63), 2**63)),
    **dict.fromkeys(("uint32", "fixed32"), range(2**32)),
    **dict.fromkeys(("uint64", "fixed64"), range(2**64)),
}
_NEW_FIELD_ADVICE: Final = "or reserve the number and add a field with a new one"
_Pairs = list[tuple[Descriptor, Descriptor]]
_Tolerance = Callable[[FieldDescriptor, FieldDescriptor], bool]
"""Returns whether to accept a reader's and a writer's field although numbers would change."""


def version_incompatibilities(
    new: FileDescriptor,
    old: FileDescriptor,
    latest: FileDescriptor,
    *,
    forward: bool,
    lenient: bool,
) -> Iterator[Incompatibility]:
    """Compare a subject's new version with an old one. With `forward`, the old one is the reader.

    With `lenient`, a reader's number type may be narrower than the writer's. Otherwise that is
    accepted only for a field in which the version `latest` already differs from `old` in this way.
    """
    changed_fields: set[str] = set()

    def compare(version: FileDescriptor, tolerates: _Tolerance) -> Iterator[Incompatibility]:
        reader, writer = (old, version) if forward else (version, old)
        return incompatibilities(reader, writer, tolerates)

    def old_name(reader: FieldDescriptor, writer: FieldDescriptor) -> str:
        return str((reader if forward else writer).full_name)

    def remember(reader: FieldDescriptor, writer: FieldDescriptor) -> bool:
        changed_fields.add(old_name(reader, writer))
        return True

    if not lenient and latest is not old:
        list(compare(latest, remember))
    return compare(
        new, lambda reader, writer: lenient or old_name(reader, writer) in changed_fields
    )


def incompatibilities(
    reader: FileDescriptor,
    writer: FileDescriptor,
    tolerates: _Tolerance = lambda reader, writer: False,
) -> Iterator[Incompatibility]:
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
            yield from _compare_fields(reader_message, writer_message, pairs, tolerates)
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
    reader: Descriptor, writer: Descriptor, pairs: _Pairs, tolerates: _Tolerance
) -> Iterator[Incompatibility]:
    moved = []
    writer_fields = {field.number: field for field in _fields_and_extensions(writer)}
    for reader_field in _fields_and_extensions(reader):
        writer_field = writer_fields.get(reader_field.number)
        if writer_field and (problem := _compare_field_types(reader_field, writer_field, pairs)):
            is_narrowed = problem.code == NUMBER_TYPE_NARROWED
            if not (is_narrowed and tolerates(reader_field, writer_field)):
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


def _fields_and_extensions(message: Descriptor) -> list[FieldDescriptor]:
    extensions = message.file.pool.FindAllExtensions(message) if message.extension_ranges else ()
    return [*message.fields, *extensions]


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
        return _narrowing_problem(reader_field, writer_field)
    return Incompatibility(
        _element_path(reader_field),
        f"field {reader_field.number} is {_declared_type(reader_field)} in the reader's schema, "
        f"but {_declared_type(writer_field)} in the writer's schema",
        f"keep the type {_declared_type(writer_field)}, {_NEW_FIELD_ADVICE}",
        code,
        f"keep the type {_declared_type(reader_field)}, {_NEW_FIELD_ADVICE}",
    )


def _narrowing_problem(reader: FieldDescriptor, writer: FieldDescriptor) -> Incompatibility | None:
    """Return the problem if the reader's field cannot hold a number of the writer's, or None."""
    readable, written = _numbers(reader), _numbers(writer)
    if isinstance(readable, range) and isinstance(written, range):
        candidates: Iterable[int] = (written[0], written[-1])
    else:
        candidates = written  # One side is a closed enum, whose size bounds the search.
    lost = next((number for number in candidates if number not in readable), None)
    if lost is None:
        return None
    advice = f"{_NEW_FIELD_ADVICE}, or set the subject's compatibilityPolicy to LENIENT"
    return Incompatibility(
        _element_path(reader),
        f"field {reader.number} is {_declared_type(reader)} in the reader's schema, which cannot "
        f"hold the value {lost} of {_declared_type(writer)} in the writer's schema",
        f"keep the type {_declared_type(writer)} with all its values, {advice}",
        NUMBER_TYPE_NARROWED,
        f"keep the type {_declared_type(reader)} without new values, {advice}",
    )


def _numbers(field: FieldDescriptor) -> range | set[int]:
    """Return the integers that a field can hold. The set is empty for other types.

    A closed enum, as in proto2, holds only its declared values. An open enum holds any int32.
    """
    if field.enum_type and field.enum_type.is_closed:
        return {value.number for value in field.enum_type.values}
    return _NUMBERS_BY_TYPE.get(type_word(field.type), set())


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
