"""Checks whether data written with one Avro type (the *writer*) can be read with another (the
*reader*). The rules are those of "Schema Resolution" in the specification. Pure.

As in Confluent's registry, names are compared without their namespace. Unlike there, logical types
count: a reader that applies its own scale or unit to the writer's number gets another value. A
promotion that rounds, such as `long` to `double`, is refused too.

The `parts` of a `Type` are the branches of a union, or the item type of an array or a map.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from ottla.schemas.avro_types import Field, Type
from ottla.schemas.formats import (
    INCOMPATIBILITIES_MAX,
    NUMBER_TYPE_NARROWED,
    TOO_COMPLEX,
    Incompatibility,
)

STEPS_MAX: Final = 500_000
"""The most work in one comparison. Beyond it, the result is `TOO_COMPLEX`."""
_PROMOTIONS: Final = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}
_ROUNDING_PROMOTIONS: Final = {("int", "float"), ("long", "float"), ("long", "double")}
"""The writer's and the reader's kind. A float has 24 significant bits, and a double has 53."""
_TIME_TYPES: Final = (
    "date",
    "time-millis",
    "time-micros",
    *(
        f"{kind}-{unit}"
        for kind in ("timestamp", "local-timestamp")
        for unit in ("millis", "micros", "nanos")
    ),
)
_LOGICAL_TYPES_BY_KIND: Final = {
    "int": _TIME_TYPES,
    "long": _TIME_TYPES,
    "bytes": ("decimal", "big-decimal"),
    "fixed": ("decimal", "duration", "uuid"),
}
"""The logical types that change what the stored data means. Readers ignore unknown ones."""
_LOGICAL_TYPE_MISMATCH: Final = "LOGICAL_TYPE_MISMATCH"
_CHANGED_VALUE_CODES: Final = (_LOGICAL_TYPE_MISMATCH, NUMBER_TYPE_NARROWED)

_Tolerance = Callable[[Type, Type], bool]
"""Returns whether to accept a reader's and a writer's type although values would change."""


def version_incompatibilities(
    new: Type, old: Type, latest: Type, *, forward: bool, lenient: bool
) -> list[Incompatibility]:
    """Compare a subject's new version with an old one. With `forward`, the old one is the reader.

    With `lenient`, logical types and rounding are ignored. Otherwise such a change is accepted only
    if the version `latest` has already made it. No schema could match both sides of such a history.
    """
    earlier_changes: set[tuple[Type, str]] = set()

    def compare(version: Type, tolerates: _Tolerance) -> list[Incompatibility]:
        reader, writer = (old, version) if forward else (version, old)
        return incompatibilities(reader, writer, tolerates)

    def change(reader: Type, writer: Type) -> tuple[Type, str]:
        return (reader, _meaning(writer)) if forward else (writer, _meaning(reader))

    def remember(reader: Type, writer: Type) -> bool:
        earlier_changes.add(change(reader, writer))
        return True

    if not lenient:
        compare(latest, remember)
    return compare(new, lambda reader, writer: lenient or change(reader, writer) in earlier_changes)


def incompatibilities(
    reader: Type, writer: Type, tolerates: _Tolerance = lambda reader, writer: False
) -> list[Incompatibility]:
    try:
        problems = _Comparison(tolerates).compare(reader, writer)
    except RecursionError, OverflowError:
        return [TOO_COMPLEX]
    return [problem.inside(reader.name or reader.kind) for problem in problems]


class _Comparison:
    """Compares pairs of a reader's and a writer's type.

    The field paths in a result are relative to the pair, so that the result can be cached and
    reused wherever the same pair occurs.
    """

    def __init__(self, tolerates: _Tolerance) -> None:
        self._tolerates = tolerates
        self._results: dict[tuple[Type, Type], list[Incompatibility]] = {}
        # For each union of the reader, its branches by their names and aliases, and by the kinds
        # that they promote, as in "from int".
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
        elif reader.kind not in (writer.kind, *_PROMOTIONS.get(writer.kind, ())):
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
        else:
            if reader.full_name:
                yield from self._compare_named_types(reader, writer)
            problem = _rounding_problem(reader, writer) or _logical_type_problem(reader, writer)
            if problem and not self._tolerates(reader, writer):
                yield problem

    def _compare_nested(self, step: str, reader: Type, writer: Type) -> Iterator[Incompatibility]:
        return (problem.inside(step) for problem in self.compare(reader, writer))

    def _compare_union(self, reader: Type, writer: Type) -> list[Incompatibility]:
        """Compare a writer that is no union with the matching branches of the reader's union."""
        if reader not in self._branches:
            self._branches[reader] = {}
            for part in reader.parts:
                promoted = (f"from {kind}" for kind, to in _PROMOTIONS.items() if part.kind in to)
                for key in (str(part), *part.aliases, *promoted):
                    self._branches[reader].setdefault(key, []).append(part)
        first_problems = None
        # A reader prefers the writer's own type, and then its first branch that is a promotion.
        for key in (str(writer), writer.full_name, f"from {writer.kind}"):
            branches = self._branches[reader].get(key, ())
            self._steps += len(branches) // 16
            for branch in sorted(branches, key=lambda part: part.full_name != writer.full_name):
                problems = self.compare(branch, writer)
                # A reader selects its branch without regard to logical types and rounding, so it
                # never reaches a later branch that would fit better.
                if all(problem.code in _CHANGED_VALUE_CODES for problem in problems):
                    return problems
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


def _meaning(node: Type) -> str:
    """Return the logical type with a decimal's scale, or "" if the type has no known one."""
    logical = node.source.get("logicalType")
    if logical not in _LOGICAL_TYPES_BY_KIND.get(node.kind, ()):
        return ""
    if logical == "decimal":
        return f"a decimal with the scale {str(node.source.get('scale', 0))[:20]}"
    return str(logical)


def _rounding_problem(reader: Type, writer: Type) -> Incompatibility | None:
    """Return the problem if the reader rounds some of the writer's numbers, or else None."""
    if (writer.kind, reader.kind) not in _ROUNDING_PROMOTIONS:
        return None
    lenient = "or set the subject's compatibilityPolicy to LENIENT"
    return Incompatibility(
        "",
        f"the reader's schema has {reader}, which rounds large values of {writer} "
        "of the writer's schema",
        f"keep {writer}, or use a union that includes it, {lenient}",
        NUMBER_TYPE_NARROWED,
        f"keep {reader} and put {writer} into a new field with a default, {lenient}",
    )


def _logical_type_problem(reader: Type, writer: Type) -> Incompatibility | None:
    """Return why the reader gets another value than was written, or None if it gets the same."""
    read, written = _meaning(reader), _meaning(writer)
    is_decimal = "decimal" in read or "decimal" in written
    if read == written:
        digits, needed = reader.source.get("precision"), writer.source.get("precision")
        if not (is_decimal and type(digits) is int and type(needed) is int and digits < needed):
            return None
        # Some libraries round to the reader's precision.
        read, written = (f"a decimal with the precision {count}" for count in (digits, needed))
    elif not (read and written) and not is_decimal:
        return None  # A plain number has no unit to contradict, and stays the same number.
    return Incompatibility(
        "",
        f"the reader's schema has {read or reader}, but the writer's schema has "
        f"{written or writer}, so a reader would get other values",
        "keep the type and add a new field with a default, "
        "or set the subject's compatibilityPolicy to LENIENT",
        _LOGICAL_TYPE_MISMATCH,
    )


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
