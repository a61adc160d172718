"""Helpers for emitting codec source: indented lines, struct constants and version conditions.

A message version is *flexible* if it has compact lengths and tagged fields (KIP-482), and otherwise
*classic*. These are the two *modes*, and each structure gets one reader and one writer for each
mode. A *struct code* is a format character of Python's `struct` module.

A parameter named `line` with the type `Field` is one field of a schema, which is one line of its
table.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from ottla.protocol.generation.schema import (
    FIXED_SIZES,
    Field,
    MessageSchema,
    Structure,
    Versions,
    snake_case,
)

_RESERVED_LOCAL_NAMES = frozenset(
    {"data", "position", "count", "version", "items", "n", "end", "tag", "tags", "tag_end"}
    | {"out", "item", "raw", "content", "parts", "len", "range", "struct", "field", "pacer"}
    | {"bool", "int", "str", "bytes", "list", "bytearray", "memoryview"}
)
"""Names that generated functions use themselves."""

_NAME_LETTER_BY_STRUCT_CODE = {"?": "o", "16s": "u", "B": "c", "H": "w", "I": "v"}
"""The lower-case letter that stands for a struct code in the name of a constant."""


class Code:
    """Lines of a module under construction and the constants that they use."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.constants: dict[str, str] = {}
        self._depth = 0

    def add(self, line: str = "") -> None:
        self.lines.append("    " * self._depth + line if line else "")

    @contextmanager
    def block(self, head: str) -> Iterator[None]:
        """Add the line `head`, and indent the lines that are added inside the block."""
        self.add(head)
        self._depth += 1
        yield
        self._depth -= 1

    @contextmanager
    def when(self, condition: str | None) -> Iterator[None]:
        """Open an `if` block, or no block if `condition` is None."""
        if condition is None:
            yield
        else:
            with self.block(f"if {condition}:"):
                yield

    def unpacker(self, codes: Sequence[str]) -> str:
        """Return the name of the module's constant that unpacks `codes`, big-endian."""
        return self._constant("_unpack_", codes, "unpack_from")

    def packer(self, codes: Sequence[str]) -> str:
        """Return the name of the module's constant that packs `codes`, big-endian."""
        return self._constant("_pack_", codes, "pack")

    def _constant(self, prefix: str, codes: Sequence[str], method: str) -> str:
        """Define a module constant for a method of a `struct.Struct`, and return the constant's
        name.
        """
        name = prefix + "".join(_NAME_LETTER_BY_STRUCT_CODE.get(code, code) for code in codes)
        self.constants[name] = f'struct.Struct(">{"".join(codes)}").{method}'
        return name


@dataclass(frozen=True, slots=True)
class Run:
    """A range of versions in which the same adjacent fixed-size fields are on the wire."""

    versions: Versions
    present: tuple[Field, ...]
    """The fixed-size fields that these versions carry. `absent` has the others."""
    absent: tuple[Field, ...]
    follows: bool
    """Whether these versions also carry the variable-size field that follows the fixed-size fields.
    """


def runs_of(fields: Sequence[Field], behind: Field | None, versions: Versions) -> list[Run]:
    """Split `versions` into ranges (*runs*) that carry the same subset of the fixed-size `fields`.

    `behind` is the variable-size field that follows them, or None. A new run also begins where that
    field appears or disappears.
    """
    runs: list[Run] = []
    for version in range(versions.low, versions.high + 1):
        present = tuple(field for field in fields if version in field.versions)
        absent = tuple(field for field in fields if version not in field.versions)
        carries_next_field = behind is not None and version in behind.versions
        if runs and (runs[-1].present, runs[-1].follows) == (present, carries_next_field):
            low = runs.pop().versions.low
        else:
            low = version
        runs.append(Run(Versions(low, version), present, absent, carries_next_field))
    return runs


def branch_heads(runs: Sequence[Run]) -> list[tuple[str | None, Run]]:
    """Return the runs, newest first, each with the `if`, `elif` or `else` line that selects it.

    The line is None if there is only one run.
    """
    if len(runs) == 1:
        return [(None, runs[0])]
    heads: list[tuple[str | None, Run]] = []
    for index, run in enumerate(reversed(runs)):
        if index == len(runs) - 1:
            heads.append(("else:", run))
        else:
            keyword_text = "elif" if index else "if"
            heads.append((f"{keyword_text} version >= {run.versions.low}:", run))
    return heads


def condition_of(part: Versions, whole: Versions) -> str | None:
    """Return the condition that tests whether a `version` within `whole` is in `part`.

    Returns None if that is always true.
    """
    if part.covers(whole):
        return None
    if part.high >= whole.high:
        return f"version >= {part.low}"
    if part.low <= whole.low:
        return f"version <= {part.high}"
    if part.low == part.high:
        return f"version == {part.low}"
    return f"{part.low} <= version <= {part.high}"


def local_name(line: Field) -> str:
    """Return a field's local variable: its attribute, with "_" if generated code uses that name."""
    return line.attribute + "_" if line.attribute in _RESERVED_LOCAL_NAMES else line.attribute


def mode_versions(message: MessageSchema, structure: Structure, flexible: bool) -> Versions:
    """Return the versions of `structure` that are flexible, or those that are not."""
    if message.flexible_from is None:
        # `Versions(1, 0)` is the empty range.
        return Versions(1, 0) if flexible else structure.versions
    if flexible:
        return structure.versions & Versions(message.flexible_from, message.versions.high)
    return structure.versions & Versions(message.versions.low, message.flexible_from - 1)


def function_name(verb: str, structure: Structure | str, flexible: bool) -> str:
    """Return the name of a reader or writer, such as `_read_fetch_topic_flexible`."""
    name = structure if isinstance(structure, str) else structure.name
    return f"_{verb}_{snake_case(name)}_{'flexible' if flexible else 'classic'}"


def length_code(line: Field, flexible: bool) -> str:
    """Return the struct code of the prefix of a variable-size field, or "" if it has no prefix."""
    if line.structure and not line.array:
        # A single structure has no length, but a nullable one has a byte that marks null.
        return "b" if line.nullable else ""
    if flexible and line.flexible:
        return "B"
    return "h" if line.type == "string" and not line.array else "i"


def size_min(message: MessageSchema, structure: Structure, flexible: bool) -> int:
    """Return the fewest bytes that `structure` can take in any of its versions."""
    versions = mode_versions(message, structure, flexible)
    return min(
        _size_min(message, structure, flexible, version)
        for version in range(versions.low, versions.high + 1)
    )


def _size_min(message: MessageSchema, structure: Structure, flexible: bool, version: int) -> int:
    # A flexible structure ends with the number of its tagged fields.
    size = 1 if flexible else 0
    for field in structure.fields:
        if version not in field.versions or field.tag is not None:
            continue
        if field.fixed:
            size += FIXED_SIZES[field.type]
        elif code := length_code(field, flexible):
            size += {"b": 1, "B": 1, "h": 2, "i": 4}[code]
        else:
            size += _size_min(message, message.structures[field.type], flexible, version)
    return size


def python_type(line: Field, response: bool) -> str:
    """Return the type annotation of a field."""
    if line.array:
        base = f"list[{_element_type(line, response)}]"
    else:
        base = _element_type(line, response)
    optional = bool(line.nullable) or default_literal(line) == "None"
    return f"{base} | None" if optional else base


def _element_type(field: Field, response: bool) -> str:
    if field.structure:
        return field.type
    if field.type == "records":
        return "Buffer | RecordsSource" if response else "Buffer"
    return {"string": "str", "bytes": "bytes", "uuid": "bytes", "bool": "bool"}.get(
        field.type, "float" if field.type == "float64" else "int"
    )


def default_literal(line: Field) -> str:
    """Return the field's default as Python source.

    A tagged structure defaults to None, as it is absent on the wire. Otherwise each partition of a
    Fetch response would build three default objects that nobody reads.
    """
    if line.default == "null" or (line.type == "records" and line.nullable):
        return "None"
    if line.array:
        return "[]"
    if line.structure:
        return "None" if line.tag is not None else f"{line.type}()"
    if line.type == "string":
        return repr(line.default or "").replace("'", '"')
    if line.type in ("bytes", "records"):
        return 'b""'
    if line.type == "uuid":
        return "NIL_UUID"
    if line.type == "bool":
        return "True" if line.default == "true" else "False"
    if line.type == "float64":
        return repr(float(line.default or 0))
    return str(int(line.default or "0"))
