"""Prints a Protobuf file descriptor as the text of a .proto file. Pure.

The text has no comments, and the names of types are fully qualified. A Kafka record identifies its
message type by the type's index in the file, so messages are never reordered, even in normalized
text. A map field and a proto2 group each declare an implicit message, whose index depends on where
the field is printed.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, Final

from google.protobuf import text_encoding, text_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    Edition,
    EnumDescriptorProto,
    FileDescriptorProto,
    ServiceDescriptorProto,
)
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from ottla.schemas.formats import InvalidSchema

_FIELD_NUMBER_MAX: Final = 2**29 - 1
_ENUM_NUMBER_MAX: Final = 2**31 - 1
_VISIBILITY: Final = ("", "local ", "export ")
_MessagesByFullName = dict[str, DescriptorProto]
"""The messages that one scope declares, by their full names with a leading dot."""


def to_text(file: FileDescriptorProto, pool: DescriptorPool, *, normalize: bool = False) -> str:
    """Return the text of a file descriptor.

    Raises InvalidSchema. `pool` contains the file, and defines its custom options.
    """
    try:
        return "\n".join(_Printer(file, pool, normalize).file()) + "\n"
    except (DecodeError, LookupError, TypeError, ValueError) as error:
        raise InvalidSchema(f"the file descriptor is damaged: {str(error)[:200]}") from None


def type_word(field_type: int) -> str:
    return Field.Type.Name(field_type).removeprefix("TYPE_").lower()  # type: ignore[arg-type]


class _Printer:
    """Prints one file. Each method returns the lines of one element, without indentation."""

    def __init__(self, file: FileDescriptorProto, pool: DescriptorPool, normalize: bool) -> None:
        self._file = file
        self._pool = pool
        self._normalize = normalize
        self._syntax = file.syntax or "proto2"

    def file(self) -> list[str]:
        file = self._file
        head = [f"syntax = {_quote(self._syntax)};"]
        if self._syntax == "editions":
            head = [f'edition = "{Edition.Name(file.edition).removeprefix("EDITION_")}";']
        if file.package:
            head.append(f"package {file.package};")
        kinds = dict.fromkeys(file.weak_dependency, "weak ")
        kinds |= dict.fromkeys(file.public_dependency, "public ")
        imports = [
            f"import {kinds.get(index, '')}{_quote(name)};"
            for index, name in enumerate(file.dependency)
        ]
        for_options = [f"import option {_quote(name)};" for name in file.option_dependency]
        scope = f".{file.package}" if file.package else ""
        return _join_paragraphs(
            head,
            self._sort_if_normalizing(imports) + self._sort_if_normalizing(for_options),
            self._option_statements(file.options),
            self._scope_lines(scope, file.message_type, file, ()),
            [
                line
                for service in self._sort_if_normalizing(file.service, "name")
                for line in self._service_lines(service)
            ],
        )

    def _scope_lines(
        self,
        scope: str,
        messages: Sequence[DescriptorProto],
        parent: FileDescriptorProto | DescriptorProto,
        fields: Sequence[Field],
    ) -> list[str]:
        """Return the lines of the fields, extensions, messages and enums of a file or a message."""
        types = {f"{scope}.{message.name}": message for message in messages}
        # The implicit messages of maps and groups, which are printed as part of their field.
        inline = {
            field.type_name: types[field.type_name]
            for field in (*fields, *parent.extension)
            if field.type_name in types
            and (self._is_group(field) or types[field.type_name].options.map_entry)
        }
        # The messages that are not printed yet. The next one is at the end.
        unprinted = list(reversed(types))

        # Prints the messages that precede the members' implicit messages, so that each message
        # keeps its index.
        def messages_before(members: Sequence[Field]) -> Iterator[str]:
            for member in members:
                while member.type_name in inline and unprinted:
                    if (name := unprinted.pop()) in inline:
                        break
                    yield from self._message_lines(name, types[name])

        extensions = list(parent.extension)
        if self._normalize and not any(map(self._is_group, (*fields, *extensions))):
            fields = self._sort_if_normalizing(fields, "number")
            extensions.sort(key=lambda extension: (extension.extendee, extension.number))
        # Each unit is printed as a whole: all fields of a oneof, or one plain field.
        units: dict[tuple[bool, int], list[Field]] = {}
        for field in fields:
            key = (True, field.oneof_index) if _in_oneof(field) else (False, field.number)
            units.setdefault(key, []).append(field)
        lines: list[str] = []
        for (is_oneof, index), members in units.items():
            lines += messages_before(members)
            body = [line for member in members for line in self._field_lines(member, inline)]
            if is_oneof and isinstance(parent, DescriptorProto):
                oneof = parent.oneof_decl[index]
                body = _braced_block(
                    f"oneof {oneof.name}", self._option_statements(oneof.options) + body
                )
            lines += body
        for extendee, group in groupby(extensions, lambda extension: extension.extendee):
            lines += messages_before(members := list(group))
            body = [line for member in members for line in self._field_lines(member, inline)]
            lines += _braced_block(f"extend {extendee}", body)
        rest = [
            line for name in reversed(unprinted) for line in self._message_lines(name, types[name])
        ]
        for enum in self._sort_if_normalizing(parent.enum_type, "name"):
            rest += self._enum_lines(enum)
        return _join_paragraphs(lines, rest)

    def _message_lines(self, name: str, message: DescriptorProto, head: str = "") -> list[str]:
        ranges = [(numbers.start, numbers.end - 1) for numbers in message.reserved_range]
        extensions = [
            f"extensions {_format_range(numbers.start, numbers.end - 1, _FIELD_NUMBER_MAX)}"
            f"{_bracket_options(self._format_options(numbers.options))};"
            for numbers in self._sort_if_normalizing(message.extension_range, "start")
        ]
        body = _join_paragraphs(
            self._reserved_lines(ranges, _FIELD_NUMBER_MAX, message.reserved_name),
            self._option_statements(message.options),
            self._scope_lines(name, message.nested_type, message, message.field),
            extensions,
        )
        return _braced_block(
            head or f"{_VISIBILITY[message.visibility]}message {message.name}", body
        )

    def _field_lines(self, field: Field, inline: _MessagesByFullName) -> list[str]:
        options = self._format_options(field.options)
        default_json_name = re.sub(r"_+(.?)", lambda match: match[1].upper(), field.name)
        if field.HasField("json_name") and field.json_name != default_json_name:
            options.insert(0, f"json_name = {_quote(field.json_name)}")
        if field.HasField("default_value"):
            default = field.default_value
            if field.type == Field.TYPE_STRING:
                default = _quote(default)
            elif field.type == Field.TYPE_BYTES:
                default = _quote(text_encoding.CUnescape(default))
            elif not re.fullmatch(r"[-+.\w]+", default):
                raise ValueError(f"the default of {field.name} is no number or name")
            options.insert(0, f"default = {default}")
        tail = f"= {field.number}{_bracket_options(options)}"
        label = self._label(field)
        if (message := inline.get(field.type_name)) is None:
            return [f"{label}{_type_name(field)} {field.name} {tail};"]
        if self._is_group(field):
            return self._message_lines(
                field.type_name, message, f"{label}group {message.name} {tail}"
            )
        key, value = sorted(message.field, key=lambda entry_field: entry_field.number)
        return [f"map<{_type_name(key)}, {_type_name(value)}> {field.name} {tail};"]

    def _is_group(self, field: Field) -> bool:
        return field.type == Field.TYPE_GROUP and self._syntax == "proto2"

    def _label(self, field: Field) -> str:
        if field.label == Field.LABEL_REPEATED:
            return "repeated "
        if field.label == Field.LABEL_REQUIRED:
            return "required "
        explicit = field.proto3_optional or (self._syntax == "proto2" and not _in_oneof(field))
        return "optional " if explicit else ""

    def _enum_lines(self, enum: EnumDescriptorProto) -> list[str]:
        ranges = [(numbers.start, numbers.end) for numbers in enum.reserved_range]
        # The first value is the default.
        values = [*enum.value[:1], *self._sort_if_normalizing(enum.value[1:], "number")]
        body = _join_paragraphs(
            self._reserved_lines(ranges, _ENUM_NUMBER_MAX, enum.reserved_name),
            self._option_statements(enum.options),
            [
                f"{value.name} = {value.number}"
                f"{_bracket_options(self._format_options(value.options))};"
                for value in values
            ],
        )
        return _braced_block(f"{_VISIBILITY[enum.visibility]}enum {enum.name}", body)

    def _service_lines(self, service: ServiceDescriptorProto) -> list[str]:
        body = self._option_statements(service.options)
        for method in self._sort_if_normalizing(service.method, "name"):
            request = "stream " * method.client_streaming + method.input_type
            response = "stream " * method.server_streaming + method.output_type
            head = f"rpc {method.name} ({request}) returns ({response})"
            options = self._option_statements(method.options)
            body += _braced_block(head, options) if options else [f"{head};"]
        return _braced_block(f"service {service.name}", body)

    def _reserved_lines(
        self, ranges: list[tuple[int, int]], top: int, names: Iterable[str]
    ) -> list[str]:
        numbers = [
            _format_range(first, last, top) for first, last in self._sort_if_normalizing(ranges)
        ]
        words = [
            name if self._syntax == "editions" else _quote(name)
            for name in self._sort_if_normalizing(names)
        ]
        return [f"reserved {', '.join(items)};" for items in (numbers, words) if items]

    def _option_statements(self, options: Message) -> list[str]:
        return [f"option {option};" for option in self._format_options(options)]

    def _format_options(self, options: Message) -> list[str]:
        if not (data := options.SerializeToString()):
            return []
        try:  # Only the schema's own pool knows its custom options.
            kind = self._pool.FindMessageTypeByName(options.DESCRIPTOR.full_name)
        except KeyError:
            pass
        else:
            options = GetMessageClass(kind).FromString(data)
        return list(self._option_assignments(options, ""))

    def _option_assignments(self, options: Message, prefix: str) -> Iterator[str]:
        fields = options.ListFields()
        for field, value in sorted(
            fields, key=lambda entry: (entry[0].is_extension, entry[0].full_name)
        ):
            name = prefix + (f"({field.full_name})" if field.is_extension else field.name)
            if name == "features":
                yield from self._option_assignments(value, "features.")
            elif name != "uninterpreted_option":
                for item in value if field.is_repeated else [value]:
                    yield f"{name} = {self._format_value(field, item)}"

    def _format_value(self, field: FieldDescriptor, value: Any) -> str:
        if isinstance(value, Message):
            text = text_format.MessageToString(
                value, as_one_line=True, as_utf8=True, descriptor_pool=self._pool
            )
            return f"{{ {text} }}" if text else "{}"
        if isinstance(value, str | bytes):
            return _quote(value)
        if field.enum_type:
            return str(field.enum_type.values_by_number[value].name)
        return str(value).lower()

    def _sort_if_normalizing(self, items: Iterable[Any], attribute: str = "") -> list[Any]:
        if not self._normalize:
            return list(items)
        return sorted(items, key=lambda item: getattr(item, attribute) if attribute else item)


def _in_oneof(field: Field) -> bool:
    return field.HasField("oneof_index") and not field.proto3_optional


def _type_name(field: Field) -> str:
    return field.type_name or type_word(field.type)


def _quote(value: str | bytes) -> str:
    escaped = text_encoding.CEscape(value, as_utf8=isinstance(value, str))  # type: ignore[arg-type]
    return f'"{escaped}"'


def _format_range(first: int, last: int, top: int) -> str:
    if first == last:
        return str(first)
    return f"{first} to max" if last >= top else f"{first} to {last}"


def _bracket_options(options: list[str]) -> str:
    return f" [{', '.join(options)}]" if options else ""


def _braced_block(head: str, body: list[str]) -> list[str]:
    if not body:
        return [f"{head} {{}}"]
    return [f"{head} {{", *(line and f"  {line}" for line in body), "}"]


def _join_paragraphs(*paragraphs: list[str]) -> list[str]:
    return [line for lines in paragraphs if lines for line in ("", *lines)][1:]
