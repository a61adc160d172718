"""Generates the source of the functions that encode a message and its nested structures.

The writer of a message takes that message. The writer of a nested structure takes a sequence, so
that a whole array costs one call. Every generated loop runs through the `Pacer` (message.py), so
that a broker can pause the encoding.

One `struct` call packs adjacent fields of fixed size. A flexible structure without tagged fields
ends with a zero byte, their count. The last `struct` call writes that byte as padding (code "x").
"""

from __future__ import annotations

from ottla.protocol.generation.code import (
    Code,
    branch_heads,
    condition_of,
    default_literal,
    function_name,
    mode_versions,
    runs_of,
)
from ottla.protocol.generation.schema import (
    FIXED_CODES,
    Field,
    MessageSchema,
    Structure,
)


def carries_parts(message: MessageSchema, structure: Structure) -> bool:
    """Return whether `structure` or a nested structure can contain a `RecordsSource` (parts.py).

    Only responses can. Their writers take an extra argument, `parts`.
    """
    return message.kind == "response" and any(
        field.type == "records"
        or (field.structure and carries_parts(message, message.structures[field.type]))
        for field in structure.fields
    )


def emit_writer(code: Code, message: MessageSchema, structure: Structure, flexible: bool) -> None:
    """Append the writer of `structure` for its flexible or its classic versions."""
    _WriterCodeGenerator(code, message, structure, flexible).emit()


class _WriterCodeGenerator:
    """Emits the writer of one structure, for either its flexible or its classic versions."""

    def __init__(
        self, code: Code, message: MessageSchema, structure: Structure, flexible: bool
    ) -> None:
        self.code = code
        self.message = message
        self.structure = structure
        self.flexible = flexible
        self.versions = mode_versions(message, structure, flexible)
        in_mode = [field for field in structure.fields if field.versions & self.versions]
        self.tagged_fields = sorted(
            (field for field in in_mode if field.tag is not None), key=lambda field: field.tag or 0
        )
        self.untagged_fields = [field for field in in_mode if field.tag is None]
        self.absent_fields = [field for field in structure.fields if field not in in_mode]

    def emit(self) -> None:
        code, structure = self.code, self.structure
        name = function_name("write", structure, self.flexible)
        parts = ", parts: list[Part] | None" if carries_parts(self.message, structure) else ""
        is_message = structure is self.message.root
        source = f"item: {structure.name}" if is_message else f"items: Sequence[{structure.name}]"
        with code.block(
            f"def {name}(out: bytearray, {source}, version: int{parts}, pacer: Pacer | None)"
            " -> None:"
        ):
            if is_message:
                self._emit_fields()
            else:
                with code.block("for item in items if pacer is None else pacer.writing(items):"):
                    self._emit_fields()
        code.add()
        code.add()

    def _emit_fields(self) -> None:
        lines_before = len(self.code.lines)
        for field in self.absent_fields:
            self._emit_unsupported_field_check(field)
        self._emit_body()
        if len(self.code.lines) == lines_before:  # these versions have no field
            self.code.add("pass")

    def _emit_body(self) -> None:
        fixed_fields: list[Field] = []
        for field in self.untagged_fields:
            if field.fixed:
                fixed_fields.append(field)
                continue
            self._emit_fixed_fields(fixed_fields, [])
            fixed_fields = []
            condition = condition_of(field.versions, self.versions)
            with self.code.when(condition):
                self._emit_value(field, f"item.{field.attribute}", "out")
            if condition is not None and not field.ignorable:
                with self.code.block(f"elif {_is_set_expression(field)}:"):
                    self.code.add(f'raise absent_fault("{self._field_label(field)}", version)')
        self._emit_fixed_fields(
            fixed_fields, ["x"] if self.flexible and not self.tagged_fields else []
        )
        if self.tagged_fields:
            self._emit_tagged_fields()

    def _emit_fixed_fields(self, fields: list[Field], tail: list[str]) -> None:
        """Emit code that packs adjacent fixed-size fields. `tail` has further struct codes."""
        for branch_line, run in branch_heads(runs_of(fields, None, self.versions)):
            if branch_line is None:
                self._emit_version_branch(run.present, run.absent, tail)
                continue
            lines_before = len(self.code.lines)
            with self.code.block(branch_line):
                self._emit_version_branch(run.present, run.absent, tail)
                if len(self.code.lines) == lines_before + 1 and branch_line != "else:":
                    self.code.add("pass")
            # Remove an `else:` whose block is empty.
            if len(self.code.lines) == lines_before + 1:
                self.code.lines.pop()

    def _emit_version_branch(
        self, present: tuple[Field, ...], absent: tuple[Field, ...], tail: list[str]
    ) -> None:
        code = self.code
        for field in absent:
            self._emit_unsupported_field_check(field)
        codes = [FIXED_CODES[field.type] for field in present] + tail
        if not codes:
            return
        if codes == ["x"]:
            code.add("out.append(0)")
            return
        values = ", ".join(f"item.{field.attribute}" for field in present)
        code.add(f"out += {code.packer(codes)}({values})")

    def _emit_unsupported_field_check(self, field: Field) -> None:
        """Emit code that raises ValueError if a field is set although these versions cannot carry
        it.
        """
        if field.ignorable:
            return
        with self.code.block(f"if {_is_set_expression(field)}:"):
            self.code.add(f'raise absent_fault("{self._field_label(field)}", version)')

    def _field_label(self, field: Field) -> str:
        return f"{self.structure.name}.{field.attribute}"

    def _emit_value(self, field: Field, source: str, out: str) -> None:
        """Emit code that writes the length and the content of a field of variable size.

        `source` is the expression of the value, and `out` is the name of the target buffer.
        """
        code = self.code
        compact = self.flexible and field.flexible
        if field.structure and not field.array:
            self._emit_nested_structure(field, source, out)
            return
        # A tagged field whose default is None is written only if it has a value.
        is_never_none = field.tag is not None and default_literal(field) == "None"
        if not field.nullable or is_never_none:
            self._emit_content(field, source, out, compact)
            return
        local = f"values_{field.attribute}"
        code.add(f"{local} = {source}")
        with code.block(f"if {local} is None:"):
            # A field may allow null in only some of its versions.
            nullable_condition = condition_of(field.nullable, field.versions & self.versions)
            if nullable_condition is not None:
                with code.block(f"if not ({nullable_condition}):"):
                    code.add(f'raise null_value_fault("{self._field_label(field)}", version)')
            self._emit_null(field, out, compact)
        with code.block("else:"):
            self._emit_content(field, local, out, compact)

    def _emit_null(self, field: Field, out: str, compact: bool) -> None:
        if compact:
            self.code.add(f"{out}.append(0)")
        elif field.type == "string" and not field.array:
            self.code.add(f'{out} += b"\\xff\\xff"')
        else:
            self.code.add(f'{out} += b"\\xff\\xff\\xff\\xff"')

    def _emit_content(self, field: Field, local: str, out: str, compact: bool) -> None:
        code = self.code
        if field.type == "records":
            writer = "write_compact_records" if compact else "write_records"
            parts = "parts" if carries_parts(self.message, self.structure) else "None"
            code.add(f"{writer}({out}, {local}, {parts})")
            return
        content = local
        if field.type == "string" and not field.array:
            code.add(f"raw = {local}.encode()")
            content = "raw"
        self._emit_length(field, f"len({content})", out, compact)
        if not field.array:
            code.add(f"{out} += {content}")
            return
        with code.block(f"if {content}:"):
            if field.structure:
                writer = function_name("write", field.type, self.flexible)
                parts = (
                    ", parts"
                    if carries_parts(self.message, self.message.structures[field.type])
                    else ""
                )
                code.add(f"{writer}({out}, {content}, version{parts}, pacer)")
            else:
                element_kind = (
                    "compact_string" if field.type == "string" and compact else field.type
                )
                # One call of `struct` packs all numbers of an array, which needs no pause.
                pacer = ", pacer" if field.type in ("string", "uuid") else ""
                code.add(f"write_{element_kind}_array({out}, {content}{pacer})")

    def _emit_length(self, field: Field, length: str, out: str, compact: bool) -> None:
        code = self.code
        if not compact:
            packer = code.packer(["h" if field.type == "string" and not field.array else "i"])
            code.add(f"{out} += {packer}({length})")
            return
        code.add(f"n = {length} + 1")
        with code.block("if n < 128:"):
            code.add(f"{out}.append(n)")
        with code.block("else:"):
            code.add(f"write_uvarint({out}, n)")

    def _emit_nested_structure(self, field: Field, source: str, out: str) -> None:
        code = self.code
        writer = function_name("write", field.type, self.flexible)
        nested = self.message.structures[field.type]
        parts = ", parts" if carries_parts(self.message, nested) else ""
        if not field.nullable:
            code.add(f"{writer}({out}, ({source},), version{parts}, pacer)")
            return
        # A nullable structure begins with one byte: -1 (255) for null, and otherwise 1.
        with code.block(f"if {source} is None:"):
            code.add(f"{out}.append(255)")
        with code.block("else:"):
            code.add(f"{out}.append(1)")
            code.add(f"{writer}({out}, ({source},), version{parts}, pacer)")

    def _emit_tagged_fields(self) -> None:
        code = self.code
        for field in self.tagged_fields:
            condition = condition_of(field.versions, self.versions)
            if condition is not None and not field.ignorable:
                with code.block(f"if not ({condition}) and {_is_set_expression(field)}:"):
                    code.add(f'raise absent_fault("{self._field_label(field)}", version)')
        if len(self.tagged_fields) == 1:
            with code.block(f"if {self._tag_condition(self.tagged_fields[0])}:"):
                code.add("out.append(1)")
                self._emit_tagged_value(self.tagged_fields[0])
            with code.block("else:"):
                code.add("out.append(0)")
            return
        code.add("tags = 0")
        for field in self.tagged_fields:
            with code.block(f"if {self._tag_condition(field)}:"):
                code.add("tags += 1")
        code.add("out.append(tags)")
        with code.block("if tags:"):
            for field in self.tagged_fields:
                with code.block(f"if {self._tag_condition(field)}:"):
                    self._emit_tagged_value(field)

    def _emit_tagged_value(self, field: Field) -> None:
        code = self.code
        if field.fixed:
            packer = code.packer([FIXED_CODES[field.type]])
            code.add(f"write_tagged(out, {field.tag}, {packer}(item.{field.attribute}))")
            return
        code.add("content = bytearray()")
        self._emit_value(field, f"item.{field.attribute}", "content")
        code.add(f"write_tagged(out, {field.tag}, content)")

    def _tag_condition(self, field: Field) -> str:
        """Return the expression that tests whether a tagged field must be written."""
        condition = condition_of(field.versions, self.versions)
        return (f"{condition} and " if condition else "") + _is_set_expression(field)


def _is_set_expression(field: Field) -> str:
    """Return the expression that tests whether a field differs from its default."""
    value = f"item.{field.attribute}"
    default = default_literal(field)
    if default == "None":
        return f"{value} is not None"
    if default == "False":
        return value
    if default == "True":
        return f"not {value}"
    # A nullable tagged field must be compared with its default. A test of truth would omit None,
    # and the reader would decode the absent tag as the empty default.
    if default in ("[]", '""', 'b""') and not (field.nullable and field.tag is not None):
        return value
    return f"{value} != {default}"
