"""Turns a Protobuf schema and its references into descriptors.

A schema is the text of a .proto file, or its FileDescriptorProto in base64. The second form is
printed and compiled like the first, so both get the same checks and the same canonical text.

Other registries accept some files that protoc rejects. A *repair* (protobuf_repair.py) edits such a
file, for example by removing an unknown option, and the file is compiled again.
"""

from __future__ import annotations

import base64
import importlib
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Final

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError

from ottla.schemas.formats import InvalidSchema, Undecided
from ottla.schemas.protobuf_compiler import FILE_NAME, compile_file
from ottla.schemas.protobuf_repair import repair
from ottla.schemas.protobuf_text import to_text
from ottla.schemas.protobuf_well_known import GOOGLE, TEXTS

# All limits are inclusive. protoc itself allows 31 levels of messages.
IMPORT_DEPTH_MAX: Final = 100
BRACKET_DEPTH_MAX: Final = 64
NAME_CHARACTERS_MAX: Final = 255
REPAIRS_MAX: Final = 50
"""The most repairs for a schema with all its references. Each repair costs a compilation."""
_CACHED_CHARACTERS_MAX: Final = 20_000

_BASE64_PATTERN: Final = re.compile(r"[A-Za-z0-9+/\r\n]++={0,2}")
_TOKEN_PATTERN: Final = re.compile(
    r"""//[^\n]*+ | /\*.*?(?:\*/|\Z)
    | (?P<string> "(?:[^"\\\n]|\\.)*+"? | '(?:[^'\\\n]|\\.)*+'? )
    | (?P<entry> option\s++map_entry\s*+=\s*+true )
    | (?P<meta> \(\s*+\.?confluent\.\w+_meta )
    | (?P<open> [{\[<] ) | (?P<close> [}\]>] ) | (?P<word> \w++ | ; )""",
    re.S | re.X,
)
# Other registries spell a map as a message with `option map_entry = true`, which protoc refuses.
# `_preprocess` replaces the option with this reserved field number, and `_compile` restores the
# option afterwards.
_MAP_ENTRY_MARK: Final = 536_870_001


class Files:
    """A pool with one schema, `root`, and the files that it imports."""

    def __init__(self, text: str, references: Mapping[str, str]) -> None:
        self.pool = DescriptorPool()
        self._references = references
        self._descriptors_by_file: dict[str, dict[str, bytes]] = {}
        """For each file in the pool, its descriptor and those of all that it imports."""
        self._repairs_left = REPAIRS_MAX
        self.faults: dict[str, str] = {}
        """The first error of each file that needed a repair, by file name."""
        self.root = self._load(text, (FILE_NAME,))

    def file_with_messages(self) -> FileDescriptorProto:
        """Return `root`, or the file that it re-exports if it has only an `import public`."""
        file = self.root
        while len(file.public_dependency) == 1 and not (file.message_type or file.enum_type):
            name = file.dependency[file.public_dependency[0]]
            file = FileDescriptorProto.FromString(self._descriptors_by_file[name][name])
        return file

    def _load(self, text: str, path: tuple[str, ...]) -> FileDescriptorProto:
        """Load a file, and repair it if needed.

        `path` is the chain of imports that ends with this file.
        """
        while True:
            try:
                return self._load_without_repair(text, path)
            except Undecided:
                raise
            except InvalidSchema as error:
                fault = self.faults.setdefault(path[-1], str(error))
                repaired = repair(text, str(error)) if self._repairs_left else None
                if repaired is None:
                    # Allow no more repairs, because editing a file that imports this one cannot
                    # help.
                    self._repairs_left = 0
                    raise InvalidSchema(fault) from None
                self._repairs_left -= 1
                text = repaired

    def _load_without_repair(self, text: str, path: tuple[str, ...]) -> FileDescriptorProto:
        descriptor = _from_base64(text)
        if descriptor is None:
            text, names = _preprocess(text, path)
        else:
            names = [*descriptor.dependency, *descriptor.option_dependency]
        imported = self._load_imports(names, path)
        try:
            if descriptor is not None:
                descriptor.name = FILE_NAME
                text = to_text(
                    descriptor, _pool_of(*imported.values(), descriptor.SerializeToString())
                )
            compiler = _compile_cached if len(text) <= _CACHED_CHARACTERS_MAX else _compile
            file = FileDescriptorProto.FromString(compiler(text, tuple(imported.values())))
            file.name = path[-1]
            self._add(file.name, file.SerializeToString(), imported)
        except InvalidSchema as error:
            raise type(error)(f"{_error_prefix(path)}{error}") from None
        return file

    def _load_imports(self, names: list[str], path: tuple[str, ...]) -> dict[str, bytes]:
        imported: dict[str, bytes] = {}
        for name in dict.fromkeys(names):
            if name in path:
                circle = " -> ".join((*path[path.index(name) :], name))
                raise InvalidSchema(f"the imports form a circle: {circle[:500]}")
            if len(path) > IMPORT_DEPTH_MAX:
                raise InvalidSchema(f"the imports are more than {IMPORT_DEPTH_MAX} files deep")
            if name not in self._descriptors_by_file:
                self._load_import(name, (*path, name))
            imported |= self._descriptors_by_file[name]
        return imported

    def _load_import(self, name: str, path: tuple[str, ...]) -> None:
        # The pattern matches Google's well-known files. Group 1 is set for those in
        # google/protobuf/.
        google = GOOGLE.fullmatch(name)
        # A user's own copy of a file in google/protobuf/ is ignored, because the JSON mapping of
        # these types depends on their real fields.
        if google and (google[1] or name not in self._references):
            module = name.removesuffix(".proto").replace("/", ".") + "_pb2"
            file = importlib.import_module(module).DESCRIPTOR
            imported = self._load_imports(
                [dependency.name for dependency in file.dependencies], path
            )
            self._add(name, file.serialized_pb, imported)
        elif name in self._references:
            self._load(self._references[name], path)
        # `TEXTS` has the other files that need no reference, such as Confluent's.
        elif name in TEXTS:
            self._load(TEXTS[name], path)
        else:
            raise InvalidSchema(
                f"{_error_prefix(path[:-1])}the import {name[:200]!r} is not among the references; "
                "register that file, and add a reference with this name"
            )

    def _add(self, name: str, descriptor: bytes, imported: dict[str, bytes]) -> None:
        _add_to_pool(self.pool, descriptor)
        self._descriptors_by_file[name] = {**imported, name: descriptor}


def _error_prefix(path: tuple[str, ...]) -> str:
    return f"in the reference {path[-1][:200]!r}: " if len(path) > 1 else ""


def _pool_of(*descriptors: bytes) -> DescriptorPool:
    pool = DescriptorPool()
    for descriptor in descriptors:
        _add_to_pool(pool, descriptor)
    return pool


def _add_to_pool(pool: DescriptorPool, descriptor: bytes) -> None:
    try:
        pool.AddSerializedFile(descriptor)
    except (TypeError, ValueError) as error:
        reason = str(error).removeprefix("Couldn't build proto file into descriptor pool: ")
        raise InvalidSchema(reason[:300].replace(FILE_NAME, "this schema")) from None


def _from_base64(text: str) -> FileDescriptorProto | None:
    if not _BASE64_PATTERN.fullmatch(text.strip()):
        return None
    try:
        file = FileDescriptorProto.FromString(base64.b64decode(text))
        names: list[object] = [*file.dependency, *file.option_dependency]
        if file.ListFields() and all(isinstance(name, str) for name in names):
            return file
    except ValueError, DecodeError:
        pass
    raise InvalidSchema("the schema is neither a .proto file nor a file descriptor in base64")


def _preprocess(text: str, path: tuple[str, ...]) -> tuple[str, list[str]]:
    """Return the text for protoc, with the same line numbers, and the names of its imports."""
    import_names, pieces = [], []
    depth = copied_end = 0
    importing = uses_meta = False
    for token in _TOKEN_PATTERN.finditer(text):
        match token.lastgroup:
            case "word" if len(token[0]) > NAME_CHARACTERS_MAX:
                raise InvalidSchema(
                    f"{_error_prefix(path)}the name {token[0][:40]}… has more than "
                    f"{NAME_CHARACTERS_MAX} characters"
                )
            case "word" if depth == 0 and token[0] not in ("public", "weak", "option"):
                importing = token[0] == "import"
            case "string" if importing:
                import_names.append(token[0][1:-1])
            case "entry":
                lines = "\n" * token[0].count("\n")
                pieces += [text[copied_end : token.start()], f"reserved {_MAP_ENTRY_MARK}{lines}"]
                copied_end = token.end()
            case "meta":
                uses_meta = True
            case "close":
                depth -= 1
            case "open":
                depth += 1
                if depth > BRACKET_DEPTH_MAX:
                    raise InvalidSchema(
                        f"{_error_prefix(path)}brackets are nested more than {BRACKET_DEPTH_MAX} "
                        "deep"
                    )
    pieces.append(text[copied_end:])
    # Confluent's registry knows these options without an import.
    if uses_meta and "confluent/meta.proto" not in (*import_names, *path):
        import_names.append("confluent/meta.proto")
        pieces.append('\nimport "confluent/meta.proto";')
    return "".join(pieces), import_names


def _compile(text: str, imports: tuple[bytes, ...]) -> bytes:
    file = compile_file(text, imports)
    for message in _all_messages(file):
        if [numbers.start for numbers in message.reserved_range] == [_MAP_ENTRY_MARK]:
            message.ClearField("reserved_range")
            message.options.map_entry = True
    return file.SerializeToString()


_compile_cached: Final = lru_cache(maxsize=512)(_compile)


def _all_messages(parent: FileDescriptorProto | DescriptorProto) -> Iterator[DescriptorProto]:
    nested = parent.nested_type if isinstance(parent, DescriptorProto) else parent.message_type
    for message in nested:
        yield message
        yield from _all_messages(message)
