"""Generates the source of the functions that decode a message and its nested structures.

The reader of a message returns that message. The reader of a nested structure takes a count and
returns a list, so that a whole array costs one call. Generated code calls the `Pacer` (message.py)
in every loop and before every string, so that a broker can pause or limit the decoding.

One `struct` call unpacks adjacent fields of fixed size, together with the length prefix that
follows them. If versions differ in these fields, each range of versions gets a branch with its own
call. In generated code, `n` is the last length prefix, and `tags` is the number of tagged fields.
"""

from __future__ import annotations

from ottla.protocol.generation.code import (
    Code,
    branch_heads,
    condition_of,
    default_literal,
    function_name,
    length_code,
    local_name,
    mode_versions,
    python_type,
    runs_of,
    size_min,
)
from ottla.protocol.generation.schema import (
    FIXED_CODES,
    FIXED_SIZES,
    Field,
    MessageSchema,
    SchemaError,
    Structure,
)

_BYTES_BY_STRUCT_CODE = {"b": 1, "B": 1, "h": 2, "i": 4}


def emit_reader(code: Code, message: MessageSchema, structure: Structure, flexible: bool) -> None:
    """Append the reader of `structure` for its flexible or its classic versions."""
    _ReaderCodeGenerator(code, message, structure, flexible).emit()


class _ReaderCodeGenerator:
    """Emits the reader of one structure, for either its flexible or its classic versions."""

    def __init__(
        self, code: Code, message: MessageSchema, structure: Structure, flexible: bool
    ) -> None:
        self.code = code
        self.message = message
        self.structure = structure
        self.flexible = flexible
        self.versions = mode_versions(message, structure, flexible)
        in_mode = [field for field in structure.fields if field.versions & self.versions]
        self.tagged_fields = [field for field in in_mode if field.tag is not None]
        self.untagged_fields = [field for field in in_mode if field.tag is None]
        self.absent_fields = [field for field in structure.fields if field not in in_mode]

    def emit(self) -> None:
        if self.structure is self.message.root:
            self._emit_message_reader()
        else:
            self._emit_array_reader()
        self.code.add()
        self.code.add()

    def _emit_message_reader(self) -> None:
        name = function_name("read", self.structure, self.flexible)
        with self.code.block(
            f"def {name}(data: Buffer, position: int, version: int, pacer: Pacer | None)"
            f" -> tuple[{self.structure.name}, int]:"
        ):
            self._declare_locals()
            self._emit_body()
            self.code.add(f"return {self._constructor_call()}, position")

    def _emit_array_reader(self) -> None:
        code, structure = self.code, self.structure
        name = function_name("read", structure, self.flexible)
        size = size_min(self.message, structure, self.flexible)
        if size == 0:
            raise SchemaError(f"{self.message.name}: {structure.name} can be empty")
        bytes_min_expression = "count" if size == 1 else f"count * {size}"
        with code.block(
            f"def {name}(data: Buffer, position: int, count: int, version: int,"
            f" pacer: Pacer | None) -> tuple[list[{structure.name}], int]:"
        ):
            with code.block(f"if position + {bytes_min_expression} > len(data):"):
                code.add(f'raise count_fault("{structure.name}", count)')
            code.add(f"items: list[{structure.name}] = []")
            self._declare_locals()
            with code.block(
                "for _ in range(count) if pacer is None else pacer.reading(items, count):"
            ):
                self._emit_body()
                code.add(f"items.append({self._constructor_call()})")
            code.add("return items, position")

    def _declare_locals(self) -> None:
        for field in self.untagged_fields + self.tagged_fields:
            if not field.fixed:
                self.code.add(f"{local_name(field)}: {python_type(field, response=False)}")

    def _constructor_call(self) -> str:
        """Return the expression that creates the structure from the fields that were read."""
        arguments = ", ".join(
            default_literal(field) if field in self.absent_fields else local_name(field)
            for field in self.structure.arguments
        )
        return f"{self.structure.name}({arguments})"

    def _emit_body(self) -> None:
        fixed_fields: list[Field] = []
        for field in self.untagged_fields:
            if field.fixed:
                fixed_fields.append(field)
                continue
            prefix_code = length_code(field, self.flexible)
            if fixed_fields:
                self._emit_fixed_fields(fixed_fields, field, prefix_code)
                prefix_code = ""
            fixed_fields = []
            self._emit_variable_field(field, prefix_code)
        # In a flexible version, the last unpack also reads the first byte of the number of tags.
        self._emit_fixed_fields(fixed_fields, None, "B" if self.flexible else "")
        if self.flexible:
            self._emit_tagged_fields()

    def _emit_fixed_fields(
        self, fields: list[Field], next_field: Field | None, prefix_code: str
    ) -> None:
        """Emit code that unpacks `fields`, and the length prefix of the field that follows them."""
        target = "tags" if next_field is None else "n"
        for branch_line, run in branch_heads(runs_of(fields, next_field, self.versions)):
            # `run.follows` is whether the versions of this branch carry `next_field`.
            branch_prefix_code = prefix_code if run.follows or next_field is None else ""
            if branch_line is None:
                self._emit_version_branch(run.present, run.absent, branch_prefix_code, target)
                continue
            with self.code.block(branch_line):
                self._emit_version_branch(run.present, run.absent, branch_prefix_code, target)

    def _emit_version_branch(
        self,
        present: tuple[Field, ...],
        absent: tuple[Field, ...],
        prefix_code: str,
        target: str,
    ) -> None:
        self._emit_unpack(list(present), prefix_code, target)
        for field in absent:
            self.code.add(f"{local_name(field)} = {default_literal(field)}")

    def _emit_unpack(self, fields: list[Field], prefix_code: str, target: str) -> None:
        """Emit one read of fixed-size `fields`, and of a prefix into the variable `target`."""
        code = self.code
        codes = [FIXED_CODES[field.type] for field in fields]
        names = [local_name(field) for field in fields]
        size = sum(FIXED_SIZES[field.type] for field in fields)
        if prefix_code:
            codes.append(prefix_code)
            names.append(target)
            size += _BYTES_BY_STRUCT_CODE[prefix_code]
        if not codes:
            return
        if codes == ["B"]:
            code.add(f"{names[0]} = data[position]")
            code.add("position += 1")
            return
        targets = ", ".join(names) if len(names) > 1 else f"({names[0]},)"
        code.add(f"{targets} = {code.unpacker(codes)}(data, position)")
        code.add(f"position += {size}")

    def _emit_variable_field(self, field: Field, prefix_code: str) -> None:
        """Emit code that reads a field of variable size.

        `prefix_code` is the struct code of the field's length prefix. It is empty if the field has
        no prefix, or if the prefix was read with the preceding fields.
        """
        condition = condition_of(field.versions, self.versions)
        with self.code.when(condition):
            if prefix_code:
                self._emit_unpack([], prefix_code, "n")
            self._emit_value(field, local_name(field))
        if condition is not None:
            with self.code.block("else:"):
                self.code.add(f"{local_name(field)} = {default_literal(field)}")

    def _emit_value(self, field: Field, name: str) -> None:
        """Emit code that reads the content of a variable-size field, whose length is in `n`."""
        code = self.code
        if field.structure and not field.array:
            self._emit_nested_structure(field, name)
            return
        compact = self.flexible and field.flexible
        label = f"{self.structure.name}.{field.attribute}"
        if field.nullable:
            if compact:
                with code.block("if n > 127:"):
                    code.add("n, position = long_uvarint(data, position, n)")
            with code.block("if n == 0:" if compact else "if n < 0:"):
                # A field may allow null in only some of its versions.
                nullable_condition = condition_of(field.nullable, field.versions & self.versions)
                if nullable_condition is not None:
                    with code.block(f"if not ({nullable_condition}):"):
                        code.add(f'raise null_fault("{label}")')
                code.add(f"{name} = None")
            with code.block("else:"):
                self._emit_content(field, name, compact)
        else:
            if compact:
                with code.block("if not 0 < n < 128:"):
                    code.add(f'n, position = long_length(data, position, n, "{label}")')
            else:
                with code.block("if n < 0:"):
                    code.add(f'raise null_fault("{label}")')
            self._emit_content(field, name, compact)

    def _emit_content(self, field: Field, name: str, compact: bool) -> None:
        """Emit code that reads a value that is not null. A `compact` length is the size plus 1."""
        code = self.code
        count = "n - 1" if compact else "n"
        if field.array:
            if field.structure:
                reader = function_name("read", field.type, self.flexible)
                code.add(f"{name}, position = {reader}(data, position, {count}, version, pacer)")
                return
            element_kind = "compact_string" if field.type == "string" and compact else field.type
            code.add(
                f"{name}, position = read_{element_kind}_array(data, position, {count}, pacer)"
            )
            return
        code.add(f"end = position + {count}")
        slice_expression = "data[position:end]"
        if field.type == "string":
            with code.block("if pacer is not None:"):
                code.add("pacer.before_text(end - position)")
            code.add(f'{name} = str({slice_expression}, "utf-8")')
        elif field.type == "bytes":
            code.add(f"{name} = bytes({slice_expression})")
        else:
            code.add(f"{name} = memoryview(data)[position:end]")
        code.add("position = end")

    def _emit_nested_structure(self, field: Field, name: str) -> None:
        code = self.code
        reader = function_name("read", field.type, self.flexible)
        call = f"({name},), position = {reader}(data, position, 1, version, pacer)"
        if not field.nullable:
            code.add(call)
            return
        with code.block("if n < 0:"):
            code.add(f"{name} = None")
        with code.block("else:"):
            code.add(call)

    def _emit_tagged_fields(self) -> None:
        code = self.code
        if not self.tagged_fields:
            with code.block("if tags:"):
                code.add("position = skip_tags(data, position, tags, pacer)")
            return
        for field in self.tagged_fields:
            code.add(f"{local_name(field)} = {default_literal(field)}")
        with code.block("if tags:"):
            with code.block("if tags > 127:"):
                code.add("tags, position = long_uvarint(data, position, tags)")
            with code.block("for _ in range(tags) if pacer is None else pacer.tags(tags):"):
                code.add("tag, position, tag_end = read_tag(data, position)")
                word = "if"
                for field in self.tagged_fields:
                    condition = condition_of(field.versions, self.versions)
                    test = f"tag == {field.tag}" + (f" and {condition}" if condition else "")
                    with code.block(f"{word} {test}:"):
                        self._emit_tagged_value(field)
                    word = "elif"
                with code.block("else:"):
                    code.add("position = tag_end")
                with code.block("if position != tag_end:"):
                    code.add(f'raise tag_fault("{self.structure.name}", tag)')

    def _emit_tagged_value(self, field: Field) -> None:
        if field.fixed:
            self._emit_unpack([field], "", "")
            return
        prefix_code = length_code(field, self.flexible)
        if prefix_code:
            self._emit_unpack([], prefix_code, "n")
        self._emit_value(field, local_name(field))
