"""Generates the source of whole modules: one for each message, and the tables of APIs.

generator.py formats and writes this source. Each message module has the dataclasses, and the
readers and writers from reading.py and writing.py.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence

from ottla.protocol import wire
from ottla.protocol.generation.code import (
    Code,
    default_literal,
    function_name,
    mode_versions,
    python_type,
)
from ottla.protocol.generation.reading import emit_reader
from ottla.protocol.generation.schema import MessageSchema, Structure, Versions, snake_case
from ottla.protocol.generation.writing import carries_parts, emit_writer


def _import_sort_key(name: str) -> list[str | int]:
    """Return the sort key of a name in an import list: constants first, and numbers by value."""
    return [int(part) if part.isdigit() else part for part in re.split(r"(\d+)", name)]


_WIRE_MODULE_IMPORTS = sorted(
    (
        name
        for name, value in vars(wire).items()
        if name == "MALFORMED" or getattr(value, "__module__", "") == wire.__name__
    ),
    key=_import_sort_key,
)
"""What a module may import from `wire`, in the order of a sorted import."""


def message_module(message: MessageSchema) -> str:
    """Return the source of one message's module, not yet formatted."""
    code = Code()
    structures = list(message.structures.values())
    for name in dict.fromkeys(_definition_order(message, reversed(structures))):
        _emit_class(code, message, message.structures[name])
    for flexible in (True, False):
        for structure in structures:
            if mode_versions(message, structure, flexible):
                emit_reader(code, message, structure, flexible)
                emit_writer(code, message, structure, flexible)
    return "\n".join([*_module_header(message, code), *code.lines]) + "\n"


def _definition_order(message: MessageSchema, structures: Iterable[Structure]) -> Iterator[str]:
    """Yield the names of `structures`, each after the structures that its defaults create.

    Names may repeat.
    """
    for structure in structures:
        default_structures = (
            field.type for field in structure.fields if default_literal(field).endswith("()")
        )
        yield from _definition_order(
            message, (message.structures[name] for name in default_structures)
        )
        yield structure.name


def _module_header(message: MessageSchema, code: Code) -> list[str]:
    """Return the lines before the classes: the docstring, the needed imports and the constants."""
    body = "\n".join(code.lines)
    flexible = (
        "none is flexible"
        if message.flexible_from is None
        else f"flexible from {message.flexible_from}"
    )
    lines = [
        f'"""{message.name}, versions {_format_versions(message.versions)} ({flexible}).',
        "",
        *textwrap.wrap(
            f"Generated from {message.source} by ottla.protocol.generator; do not edit.", 100
        ),
        '"""',
        "",
        "from __future__ import annotations",
        "",
    ]
    if code.constants:
        lines.append("import struct")
    if "Sequence[" in body:
        lines.append("from collections.abc import Sequence")
    field_import = ", field" if "field(" in body else ""
    lines += [f"from dataclasses import dataclass{field_import}", "from typing import ClassVar", ""]
    if "NIL_UUID" in body:
        lines.append("from ottla.core.identifiers import NIL_UUID")
    lines.append("from ottla.protocol.message import Buffer, Message, Pacer")
    part_imports = [name for name in ("Part", "RecordsSource") if _uses_name(body, name)]
    if part_imports:
        lines.append(f"from ottla.protocol.parts import {', '.join(part_imports)}")
    lines.append("from ottla.protocol.wire import (")
    lines += [f"    {name}," for name in _WIRE_MODULE_IMPORTS if _uses_name(body, name)]
    lines += [")", ""]
    lines += [f"{name} = {value}" for name, value in sorted(code.constants.items())]
    return [*lines, "", ""]


def _uses_name(body: str, name: str) -> bool:
    """Return whether the source `body` contains `name` as a whole word."""
    return any(
        before + name + after in body
        for before in (" ", "(", "[", "{")
        for after in ("(", "]", " ", ":", ")", ",")
    )


def _format_versions(versions: Versions) -> str:
    if versions.low == versions.high:
        return str(versions.low)
    return f"{versions.low}–{versions.high}"


def _emit_class(code: Code, message: MessageSchema, structure: Structure) -> None:
    is_root = structure is message.root
    code.add("@dataclass(slots=True)")
    with code.block(f"class {structure.name}{'(Message)' if is_root else ''}:"):
        for field in structure.arguments:
            annotation = python_type(field, message.kind == "response")
            code.add(f"{field.attribute}: {annotation} = {_field_default(default_literal(field))}")
        if not structure.fields and not is_root:
            code.add("pass")
        if is_root:
            if structure.fields:
                code.add()
            _emit_methods(code, message)
    code.add()
    code.add()


def _field_default(literal: str) -> str:
    if literal == "[]":
        return "field(default_factory=list)"
    if literal.endswith("()"):
        return f"field(default_factory={literal[:-2]})"
    return literal


def _emit_methods(code: Code, message: MessageSchema) -> None:
    name = message.name
    code.add(f"MIN_VERSION: ClassVar[int] = {message.versions.low}")
    code.add(f"MAX_VERSION: ClassVar[int] = {message.versions.high}")
    code.add(f"FLEXIBLE_VERSION: ClassVar[int | None] = {message.flexible_from}")
    # Whether the message can refer to stored records that are sent without a copy.
    has_parts = carries_parts(message, message.root)
    if has_parts:
        code.add("CARRIES_SOURCES: ClassVar[bool] = True")
    code.add()
    code.add("@classmethod")
    with code.block(f"def decode(cls, data: Buffer, version: int, offset: int = 0) -> {name}:"):
        code.add("return cls.decode_from(data, offset, version)[0]")
    code.add()
    code.add("@classmethod")
    with code.block(
        "def decode_from(cls, data: Buffer, offset: int, version: int, pacer: Pacer | None = None)"
        f" -> tuple[{name}, int]:"
    ):
        with code.block("try:"):
            for word, test, flexible in _version_branches(message):
                reader = function_name("read", message.root, flexible)
                with code.block(f"{word} {test}:"):
                    code.add(f"message, end = {reader}(data, offset, version, pacer)")
            with code.block("else:"):
                code.add(f'raise unknown_version("{name}", version)')
        with code.block("except MALFORMED as error:"):
            code.add(f'raise malformed("{name}", version, error) from error')
        with code.block("if end > len(data):"):
            code.add(f'raise malformed("{name}", version, IndexError())')
        code.add("return message, end")
    code.add()
    with code.block("def _write(self, out: bytearray, version: int, pacer: Pacer | None) -> None:"):
        _emit_version_dispatch(code, message, ", None" if has_parts else "")
    if has_parts:
        code.add()
        with code.block(
            "def encode_parts(self, version: int, pacer: Pacer | None = None) -> list[Part]:"
        ):
            code.add("out = bytearray()")
            code.add("parts: list[Part] = []")
            _emit_version_dispatch(code, message, ", parts")
            with code.block("if out:"):
                code.add("parts.append(bytes(out))")
            code.add("return parts")


def _emit_version_dispatch(code: Code, message: MessageSchema, parts: str) -> None:
    """Emit the call of the writer for each version. `parts` is the source of an extra argument."""
    for word, test, flexible in _version_branches(message):
        writer = function_name("write", message.root, flexible)
        with code.block(f"{word} {test}:"):
            code.add(f"{writer}(out, self, version{parts}, pacer)")
    with code.block("else:"):
        code.add(f'raise ValueError(f"{message.name} has no version {{version}}")')


def _version_branches(message: MessageSchema) -> Iterable[tuple[str, str, bool]]:
    """Yield the branches over a message's versions, the flexible one first.

    Each is the keyword `if` or `elif`, the test of the version, and whether the branch is flexible.
    """
    word = "if"
    for flexible in (True, False):
        versions = mode_versions(message, message.root, flexible)
        if versions:
            if versions.low == versions.high:
                test = f"version == {versions.low}"
            else:
                test = f"{versions.low} <= version <= {versions.high}"
            yield word, test, flexible
            word = "elif"


def table_module(messages: Sequence[MessageSchema]) -> str:
    """Return the source of `table.py`: key, name, versions and first flexible version of
    each API.
    """
    requests = sorted(
        (message for message in messages if message.kind == "request"),
        key=lambda message: message.key or 0,
    )
    lines = [
        '"""The APIs that have schemas. Generated by `python -m ottla.protocol.generator`."""',
        "",
        "from __future__ import annotations",
        "",
        "ROWS: tuple[tuple[int, str, str, int, int, int | None], ...] = (",
        "    # key, name, name in snake case, lowest and highest version, first flexible version",
    ]
    for message in requests:
        name = message.name.removesuffix("Request")
        versions = message.versions
        lines.append(
            f'    ({message.key}, "{name}", "{snake_case(name)}", {versions.low}, {versions.high},'
            f" {message.flexible_from}),"
        )
    lines += [")", ""]
    return "\n".join(lines)


def entity_table_module(messages: Sequence[MessageSchema]) -> str:
    """Return the source of `entity_table.py`: where each request names topics, groups and
    the like.
    """
    lines = [
        '"""Where requests name entities. Generated by `python -m ottla.protocol.generator`."""',
        "",
        "from __future__ import annotations",
        "",
        "PATHS: dict[str, tuple[tuple[str, tuple[str, ...], int, int], ...]] = {",
        "    # request: (type, attributes from the request down, lowest and highest version)",
    ]
    for message in messages:
        rows = list(_entity_rows(message, message.root, (), message.versions))
        if message.kind == "request" and rows:
            lines.append(f'    "{message.name}": (')
            lines += [f"        {row}," for row in rows]
            lines.append("    ),")
    lines += ["}", ""]
    return "\n".join(lines)


def _entity_rows(
    message: MessageSchema, structure: Structure, above: tuple[str, ...], versions: Versions
) -> Iterator[tuple[str, tuple[str, ...], int, int]]:
    """Yield the entity type, attribute path and version range of each field that names an entity.

    An *entity* is a topic, group, transactional id, producer or broker. `above` is the attribute
    path of `structure`.
    """
    for field in structure.fields:
        path = (*above, field.attribute)
        carrying_versions = field.versions & versions
        # Kafka's definitions mark topic names as entities, but not topic ids. Recognize the ids by
        # their type and field name.
        entity = "topicId" if (field.type, field.name) == ("uuid", "TopicId") else field.entity
        if entity is not None and carrying_versions:
            yield entity, path, carrying_versions.low, carrying_versions.high
        elif field.structure and carrying_versions:
            yield from _entity_rows(
                message, message.structures[field.type], path, carrying_versions
            )
