"""Keeps a running node on the release with which it started.

A node loads most features at their first use, and starts child processes at any time. By then, pip
or git may have replaced its files. So the node copies Ottla's packages into one unnamed file when
it starts, and its children inherit that file:

    the content of each file | JSON: the index of the files, and the entries of each library folder

A module whose file is unchanged is imported as usual, with its cached bytecode. Otherwise it is
compiled from the copy. Libraries are too large to copy. If another version has replaced a library,
importing a module of it that is not loaded yet raises `FilesReplaced`.

Children run this module's source before they can import Ottla. At its top level, it must therefore
import only the standard library.
"""

from __future__ import annotations

import io
import json
import os
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader, all_suffixes
from importlib.util import find_spec, spec_from_file_location
from types import CodeType
from typing import IO, Final, NamedTuple

_BUFFER_BYTES: Final = 256 * 1024
_SKIPPED_SUFFIXES: Final = ("__pycache__", ".md", ".pyi", ".schema")
_MODULE_SUFFIXES: Final = sorted(
    all_suffixes(), key=lambda suffix: (suffix == ".pyc", suffix == ".py")
)
"""The suffixes of modules in Python's order of preference: extensions, source, bytecode."""

Stamp = list[int]
"""A file's size, and the other values of its status that change when it is written or replaced."""


class FilesReplaced(ModuleNotFoundError):
    """A module cannot be imported, because the version that belongs to this process is gone."""

    def __init__(self, name: str) -> None:
        super().__init__(_replaced_message(name), name=name)


class _SnapshotIndex(NamedTuple):
    packages: dict[str, str]
    """The folder of each copied package, by its name."""
    files: dict[str, tuple[int, int, Stamp]]
    """The position and size in the copy, and the stamp of the original, by absolute path."""
    libraries: dict[str, list[str]]
    """The entries of each folder of the module path that contains installed distributions."""
    interpreter: str
    """The real path of `sys.executable`, which is usually outside the virtual environment."""


class InstalledFiles:
    """The files with which this process started. It is a finder for `sys.meta_path`.

    `copy` is a file descriptor, or the bytes themselves. Any thread may call the methods.
    """

    def __init__(self, copy: int | bytes, index_position: int, index_size: int) -> None:
        self._copy = copy
        self._index_range = index_position, index_size
        self._index = _SnapshotIndex(*json.loads(self._read(index_position, index_size)))
        self._replaced_library: str | None = None

    @property
    def descriptors(self) -> tuple[int, ...]:
        """The file descriptors that a child process must inherit."""
        return (self._copy,) if isinstance(self._copy, int) else ()

    def read(self, path: str) -> bytes:
        """Return the content that a file had at the start. Raises KeyError if it was not copied."""
        position, size, _ = self._index.files[path]
        return self._read(position, size)

    def paths(self) -> Iterable[str]:
        return self._index.files.keys()

    def is_unchanged(self, path: str) -> bool:
        """Return whether a copied file still has the content that it had at the start.

        Raises OSError if that cannot be determined.
        """
        if self._is_stamp_unchanged(path):
            return True
        try:
            stamp, content = _read_with_stamp(path)
        except (FileNotFoundError, NotADirectoryError, IsADirectoryError):
            return False  # other errors, such as a lack of descriptors, prove no change
        if content != self.read(path):
            return False
        position, size, _ = self._index.files[path]
        self._index.files[path] = position, size, stamp
        return True

    def _is_stamp_unchanged(self, path: str) -> bool:
        return _file_stamp(path) == self._index.files[path][2]

    def first_replaced_file(self, *, is_thorough: bool) -> str | None:
        """Return the name of a file or library that was replaced or removed, or None.

        Without `is_thorough`, this first checks only the top `__init__.py` of each package, which
        pip rewrites in every installation. The other files are checked only if one of those has
        changed. Raises OSError.
        """
        if not os.path.exists(sys.executable):
            return sys.executable
        init_files = {
            os.path.join(folder, "__init__.py") for folder in self._index.packages.values()
        }
        if not is_thorough and all(
            map(self._is_stamp_unchanged, init_files & self._index.files.keys())
        ):
            return self._replaced_library
        return next(
            (path for path in self.paths() if not self.is_unchanged(path)), self._replaced_library
        )

    def interpreter(self) -> str:
        """Return the Python for a child process. Raises OSError if it is gone."""
        if not os.path.exists(self._index.interpreter):
            raise OSError(_replaced_message(self._index.interpreter))
        is_same = os.path.realpath(sys.executable) == self._index.interpreter
        return sys.executable if is_same else self._index.interpreter

    def child_bootstrap_code(self) -> str:
        """Return the statements that make a child process use the same files as this process.

        If the child cannot inherit the copy, it uses the installed files. This method then raises
        OSError if they were replaced.
        """
        source = os.path.join(os.path.dirname(os.path.abspath(__file__)), "installed_files.py")
        if isinstance(self._copy, bytes) or source not in self._index.files:
            if replaced := self.first_replaced_file(is_thorough=True):
                raise OSError(_replaced_message(replaced))
            return ""
        position, size, _ = self._index.files[source]
        return (
            f"import os; files = sys.modules[{__name__!r}] = type(sys)({__name__!r}); "
            f"files.__file__ = {source!a}; "
            f"exec(os.pread({self._copy}, {size}, {position}), vars(files)); "
            f"files.InstalledFiles({self._copy}, *{self._index_range}).activate(); "
        )

    def activate(self) -> None:
        """Apply these files to all later imports of this process."""
        global _active_installed_files
        _active_installed_files = self
        sys.meta_path.insert(sys.meta_path.index(PathFinder), self)

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: object = None
    ) -> ModuleSpec | None:
        """Find a module as it was at the start. Raises FilesReplaced if that version is gone."""
        package, *inner = name.split(".")
        if package not in self._index.packages:
            self._check_library_unchanged(name, path)
            return None
        base = os.path.join(self._index.packages[package], *inner)
        was_installed = False
        for stem in (os.path.join(base, "__init__"), base):
            for file in (stem + suffix for suffix in _MODULE_SUFFIXES):
                if file not in self._index.files:
                    continue
                if file.endswith(".py"):
                    return spec_from_file_location(
                        name, file, loader=_SnapshotLoader(name, file, self)
                    )
                if self.is_unchanged(file):  # Python loads compiled modules only from their files
                    return spec_from_file_location(name, file)
                was_installed = True
        if was_installed or PathFinder.find_spec(name, path) is not None:
            raise FilesReplaced(name)
        return None

    def _check_library_unchanged(self, name: str, path: Sequence[str] | None) -> None:
        """Raise FilesReplaced if the module's library was removed, or has another version."""
        package = name.partition(".")[0]
        for folder, entries in self._index.libraries.items():
            if package not in entries and f"{package}.py" not in entries:
                continue
            unchanged_paths = _unchanged_library_paths(
                folder, tuple(entries), tuple(_file_stamp(folder))
            )
            if unchanged_paths is None:
                continue
            spec = PathFinder.find_spec(name, path)
            if spec is None:
                is_replaced = not any(place.split("/")[0] == package for place in unchanged_paths)
            else:
                origin = spec.origin or ""
                file = origin.removeprefix(folder + os.sep)
                is_replaced = file != origin and _library_path(file) not in unchanged_paths
            if is_replaced:
                self._replaced_library = f"the library {package}"
                raise FilesReplaced(name)

    def _read(self, position: int, size: int) -> bytes:
        if isinstance(self._copy, bytes):
            return self._copy[position : position + size]
        if not hasattr(os, "pread"):
            raise OSError("Windows runs no node")
        data: bytes = os.pread(self._copy, size, position)
        return data


class _SnapshotLoader(SourceFileLoader):
    """Loads a module from its file if that is unchanged, and otherwise from the copy."""

    def __init__(self, name: str, path: str, files: InstalledFiles) -> None:
        super().__init__(name, path)
        self._files = files

    def get_code(self, fullname: str) -> CodeType | None:
        # Load first, and check the file afterwards. In the other order, an installation could
        # replace the file between the check and the load.
        with suppress(OSError, SyntaxError, ValueError, EOFError):
            code = super().get_code(fullname)
            if self._files.is_unchanged(self.path):
                return code
        return compile(self._files.read(self.path), self.path, "exec", dont_inherit=True)


_active_installed_files: InstalledFiles | None = None


def active_files_snapshot() -> InstalledFiles | None:
    """Return this process's snapshot of the installed files, or None outside a node."""
    return _active_installed_files


def keep_installed_files(packages: Iterable[str]) -> None:
    """Copy these top-level packages, and use the copy whenever one of their files has changed.

    The copy is in the folder for temporary files. If that is full or read-only, it is in memory.
    """
    import tempfile

    from ottla.core.system.operating_system import memory_file

    folders = {
        name: os.path.abspath(folder)
        for name in packages
        if (spec := find_spec(name))
        for folder in spec.submodule_search_locations or ()
        if os.path.isdir(folder)
    }
    new_files: list[Callable[[], IO[bytes]]] = [
        lambda: tempfile.TemporaryFile(buffering=_BUFFER_BYTES),  # noqa: SIM115
        lambda: io.BufferedRandom(memory_file()),
        io.BytesIO,
    ]
    for new_file in new_files:
        with suppress(OSError), new_file() as file:
            index_range = _write_snapshot(file, folders)
            file.flush()
            copy = file.getvalue() if isinstance(file, io.BytesIO) else os.dup(file.fileno())
            InstalledFiles(copy, *index_range).activate()
            return


def read_package_file(path: os.PathLike[str]) -> bytes:
    """Return the content of a file in one of Ottla's packages, as it was when the node started."""
    if _active_installed_files is not None:
        with suppress(KeyError):
            return _active_installed_files.read(os.path.abspath(path))
    with open(path, "rb") as file:
        return file.read()


def list_package_folder(folder: os.PathLike[str]) -> list[str]:
    """Return the names of the files in a package's folder, as they were when the node started."""
    wanted, paths = (
        os.path.abspath(folder),
        () if _active_installed_files is None else _active_installed_files.paths(),
    )
    names = [name for parent, name in map(os.path.split, paths) if parent == wanted]
    return names or os.listdir(folder)


def _write_snapshot(copy: IO[bytes], packages: dict[str, str]) -> tuple[int, int]:
    """Write the files and their index. Returns the position and the size of the index."""
    index, position = _SnapshotIndex(packages, {}, {}, os.path.realpath(sys.executable)), 0
    for path in _files_in(packages.values()):
        try:
            stamp, content = _read_with_stamp(path)
        except OSError:  # an import of this file would fail too
            continue
        index.files[path] = position, len(content), stamp
        position += copy.write(content)
    for folder in map(os.path.abspath, sys.path):
        if _dist_info_names(entries := _list_folder(folder)):
            index.libraries[folder] = entries
    return position, copy.write(json.dumps(index).encode())


def _read_with_stamp(path: str) -> tuple[Stamp, bytes]:
    descriptor = os.open(path, os.O_RDONLY)  # half the system calls of `open`
    try:
        stamp = _file_stamp(descriptor)
        return stamp, os.read(descriptor, stamp[0] if stamp else 0)
    finally:
        os.close(descriptor)


def _files_in(folders: Iterable[str]) -> Iterator[str]:
    for folder in folders:
        with suppress(OSError):
            for entry in list(os.scandir(folder)):
                if not (entry.name.startswith(".") or entry.name.endswith(_SKIPPED_SUFFIXES)):
                    if entry.is_dir():
                        yield from _files_in([entry.path])
                    elif entry.is_file():
                        yield entry.path


@lru_cache(maxsize=8)
def _unchanged_library_paths(
    folder: str, entries: Sequence[str], stamp: object
) -> frozenset[str] | None:
    """Return the paths of the libraries in a folder whose version has not changed since the start.

    Returns None if no library has changed. `entries` are the folder's entries at the start, and
    `stamp` invalidates the cached result. The name of a `.dist-info` folder includes the version,
    and its RECORD lists the library's files.
    """
    at_start, present = _dist_info_names(entries), _dist_info_names(_list_folder(folder))
    if at_start <= present:
        return None
    paths: set[str] = set()
    for distribution in at_start & present:
        with suppress(OSError), open(os.path.join(folder, distribution, "RECORD"), "rb") as record:
            paths.update(_library_path(os.fsdecode(line.partition(b",")[0])) for line in record)
    return frozenset(paths)


def _library_path(file: str) -> str:
    """Return the folder of a library's file, or the file itself if it is at the top level."""
    return os.path.dirname(file) or file


def _dist_info_names(entries: Iterable[str]) -> set[str]:
    return {entry for entry in entries if entry.endswith(".dist-info")}


def _list_folder(folder: str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []


def _file_stamp(file: str | int) -> Stamp:
    try:
        status = os.stat(file)
    except OSError:
        return []
    return [status.st_size, status.st_ino, status.st_mtime_ns, status.st_ctime_ns]


def _replaced_message(name: str) -> str:
    return f"{name} was replaced or removed after this node started; restart the node"
