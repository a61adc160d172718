"""Checks whether data written with one Avro type (the *writer*) can be read with another (the
*reader*). The rules are those of "Schema Resolution" in the specification. Pure.

As in Confluent's registry, logical types are ignored, and names are compared without their
namespace.

The `parts` of a `Type` are the branches of a union, or the item type of an array or a map.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from ottla.schemas.avro_types import Field, Type
from ottla.schemas.formats import INCOMPATIBILITIES_MAX, TOO_COMPLEX, Incompatibility

STEPS_MAX: Final = 500_000
"""The most work in one comparison. Beyond it, the result is `TOO_COMPLEX`."""
_PROMOTIONS: Final = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}


def incompatibilities(reader: Type, writer: Type) -> list[Incompatibility]:
    try:
        problems = _Comparison().compare(reader, writer)
    except (RecursionError, OverflowError):
        return [TOO_COMPLEX]
    return [problem.inside(reader.name or reader.kind) for problem in problems]


class _Comparison:
    """Compares pairs of a reader's and a writer's type.

    The field paths in a result are relative to the pair, so that the result can be cached and
    reused wherever the same pair occurs.
    """

    def __init__(self) -> None:
        self._results: dict[tuple[Type, Type], list[Incompatibility]] = {}
        # For each union of the reader, its branches by their names and aliases.
        self._branches: dict[Type, dict[str, list[Type]]] = {}
        self._steps = 0

    def compare(self, reader: Type, writer: Type) -> list[Incompatibility]:
        pair = reader, writer
        if pair not in self._results:
            # Assume that the pair is compatible while it is compared, so that a recursive type does
            # not recurse for ever.
            self._results[pair] = []
            self._results[pair] = list(
                islice(self._find_incompatibilities(reader, writer), INCOMPATIBILITIES_MAX)
            )
        sizes = len(reader.fields) + len(writer.fields) + len(writer.symbols) + len(writer.parts)
        self._steps += 1 + len(self._results[pair]) + sizes // 100
        if self._steps > STEPS_MAX:
            raise OverflowError
        return self._results[pair]

    def _find_incompatibilities(self, reader: Type, writer: Type) -> Iterator[Incompatibility]:
        if writer.kind == "union":
            for branch in writer.parts:
                yield from self.compare(reader, branch)
        elif reader.kind == "union":
            yield from self._compare_union(reader, writer)
        elif reader.kind != writer.kind:
            if reader.kind not in _PROMOTIONS.get(writer.kind, ()):
                yield Incompatibility(
                    "",
                    f"the reader's schema has {reader}, which cannot read {writer} "
                    "of the writer's schema",
                    f"keep {writer}, or use a union that includes it",
                    "TYPE_MISMATCH",
                    f"keep {reader}, and put {writer} into a new field with a default",
                )
        elif reader.parts:
            yield from self._compare_nested("[]", reader.parts[0], writer.parts[0])
        elif reader.full_name:
            yield from self._compare_named_types(reader, writer)

    def _compare_nested(self, step: str, reader: Type, writer: Type) -> Iterator[Incompatibility]:
        return (problem.inside(step) for problem in self.compare(reader, writer))

    def _compare_union(self, reader: Type, writer: Type) -> list[Incompatibility]:
        """Compare a writer that is no union with the matching branches of the reader's union."""
        if reader not in self._branches:
            self._branches[reader] = {}
            for part in reader.parts:
                for key in (str(part), *part.aliases):
                    self._branches[reader].setdefault(key, []).append(part)
        keys = (str(writer), writer.full_name, *_PROMOTIONS.get(writer.kind, ()))
        first_problems = None
        for key in keys:
            for branch in self._branches[reader].get(key, ()):
                if not (problems := self.compare(branch, writer)):
                    return []
                first_problems = first_problems or problems
        return first_problems or [
            Incompatibility(
                "",
                f"the union {reader} of the reader's schema lacks {writer} of the writer's schema",
                f"add {writer} to the union",
                "MISSING_UNION_BRANCH",
                f"put {writer} into a new field with a default",
            )
        ]

    def _compare_named_types(self, reader: Type, writer: Type) -> Iterator[Incompatibility]:
        if reader.name != writer.name and writer.full_name not in reader.aliases:
            yield Incompatibility(
                "",
                f"the {reader.kind} is named {reader.full_name} in the reader's schema, "
                f"but {writer.full_name} in the writer's schema",
                f'keep the name, or add "aliases": ["{_as_alias(writer, reader)}"]',
                "NAME_MISMATCH",
                f"keep the name {reader.name}",
            )
        if reader.kind == "fixed" and reader.source["size"] != writer.source["size"]:
            yield Incompatibility(
                "",
                f"{reader} has {reader.source['size']} bytes in the reader's schema, "
                f"but {writer.source['size']} in the writer's schema",
                "keep the size, or add a new field with a default",
                "FIXED_SIZE_MISMATCH",
            )
        missing_symbols = [symbol for symbol in writer.symbols if symbol not in reader.symbols]
        default = reader.source.get("default")
        if missing_symbols and not (isinstance(default, str) and default in reader.symbols):
            lacking = ", ".join(missing_symbols[:10])[:300] + ", …" * (len(missing_symbols) > 10)
            yield Incompatibility(
                "",
                f"{reader} of the reader's schema lacks {lacking} of the writer's schema",
                f'keep {lacking}, or give the enum a "default"',
                "MISSING_ENUM_SYMBOLS",
                f'first register a version in which the enum has a "default", then add {lacking}',
            )
        self._steps += len(writer.fields) + len(reader.fields) + len(writer.symbols) // 10
        writer_fields = {field.name: field for field in writer.fields}
        for field in reader.fields:
            names = [name for name in (field.name, *field.aliases) if name in writer_fields]
            if names:
                yield from self._compare_nested(
                    f".{field.name[:200]}", field.type, writer_fields[names[0]].type
                )
            elif "default" not in field.source:
                yield _missing_default_problem(field)


def _as_alias(writer: Type, reader: Type) -> str:
    """Return the writer's name as an alias for the reader's type.

    A name without a namespace gets a leading dot. Otherwise Avro would resolve the alias in the
    reader's namespace.
    """
    needs_dot = "." in reader.full_name and "." not in writer.full_name
    return "." * needs_dot + writer.full_name


def _missing_default_problem(field: Field) -> Incompatibility:
    return Incompatibility(
        f".{field.name[:200]}",
        "the field has no default in the reader's schema, and the writer's schema lacks it",
        'give the field a "default", or list its earlier name in "aliases"',
        "READER_FIELD_MISSING_DEFAULT_VALUE",
        'keep the field, or first register a version in which it has a "default"',
    )
