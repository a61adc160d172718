"""Compiles the text of one Protobuf file to its descriptor, with Google's protoc.

protoc writes its errors to the process's standard error, cannot be interrupted, and aborts on some
input. So it runs in a child process, which starts at first use and ends when it is idle.

protoc sees a folder with one file, and gets all imports as descriptors. An import in a schema
therefore cannot make protoc read another file.
"""

from __future__ import annotations

import atexit
import importlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from google.protobuf.message import DecodeError

from ottla.core.system.child_process import ChildProcess
from ottla.core.system.operating_system import after_fork_in_child
from ottla.schemas.formats import InvalidSchema, Undecided

FILE_NAME: Final = "ottla-schema.proto"
COMPILE_SECONDS_MAX: Final = 10
TOO_LARGE: Final = "the schema is too large with its full type names; move some types to references"
_RESULT_BYTES_MAX: Final = 4_000_000
_PROTOC_ARGUMENTS: Final = (
    "--proto_path=source",
    "--descriptor_set_in=imports",
    "--descriptor_set_out=result",
    "--retain_options",
    "--experimental_editions",  # edition 2024 in protoc 31
    FILE_NAME,
)
_PROTOC_WARNING_PATTERN: Final = re.compile(r"\S* warning: |WARNING: |W\d{4} ")
_ERRORS_MAX: Final = 100
"""The most errors that are read. protoc continues after an error, and may take long to report all
errors.
"""


def compile_file(text: str, imports: tuple[bytes, ...]) -> FileDescriptorProto:
    """Compile a Protobuf file, and return its descriptor.

    Raises InvalidSchema. `imports` are the descriptors of all direct and indirect imports.
    """
    import_set = FileDescriptorSet(file=map(FileDescriptorProto.FromString, imports))
    try:
        with tempfile.TemporaryDirectory(prefix="ottla-", ignore_cleanup_errors=True) as name:
            folder = Path(name)
            (folder / "source").mkdir()
            (folder / "source" / FILE_NAME).write_bytes(text.encode(errors="replace"))
            (folder / "imports").write_bytes(import_set.SerializeToString())
            if errors := _worker.run(folder):
                if errors[0].startswith(("result: ", "imports: ")):  # such as a full disk
                    raise OSError(errors[0])
                raise InvalidSchema("; ".join(map(_format_error, errors[:3])))
            if (folder / "result").stat().st_size > _RESULT_BYTES_MAX:
                raise InvalidSchema(TOO_LARGE)
            return FileDescriptorSet.FromString((folder / "result").read_bytes()).file[0]
    except DecodeError:
        raise InvalidSchema(
            "the schema is nested too deeply, or has text that is not UTF-8"
        ) from None
    except OSError as error:
        raise Undecided(f"the Protobuf compiler cannot run: {error}") from None


def _format_error(error: str) -> str:
    error = re.sub(rf"^\S*{FILE_NAME}:(\d+):(\d+):", r"line \1, column \2:", error)
    return error[:300].rstrip(".").replace(FILE_NAME, "this schema")


class _ProtocProcess:
    """The child process. It compiles one file at a time."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._process: ChildProcess | None = None

    def run(self, folder: Path) -> list[str]:
        """Run protoc in `folder`, and return its errors, which are empty after a success.

        Raises Undecided if protoc does not start or finish.
        """
        with self._lock:
            # An earlier process may have ended because it was idle.
            errors = self._send_request(self._process, folder) if self._process else None
            if errors is None:
                self._process = self._start()
                errors = self._send_request(self._process, folder)
        if errors is None:
            raise Undecided("the Protobuf compiler did not start")
        return errors

    def _send_request(self, process: ChildProcess, folder: Path) -> list[str] | None:
        """Send one request to the process, and return protoc's errors.

        Returns None if the process did not begin to compile. The process is stopped unless its
        response is complete.
        """
        errors: list[str] = []
        started = complete = False
        try:
            with suppress(OSError):
                process.send([str(folder), *_PROTOC_ARGUMENTS])
            for data in process.stdout:
                line = data.decode(errors="replace").strip()
                if not started:
                    started = line == "started"
                elif complete := line in ("exit 0", "exit 1"):
                    return [] if line == "exit 0" else errors or ["the schema is not valid"]
                elif not _PROTOC_WARNING_PATTERN.match(line):
                    errors.append(line)
                    if len(errors) == _ERRORS_MAX:
                        return errors
        finally:
            if not complete:
                self.stop()
        if not started:
            return None
        if -process.returncode in (signal.SIGABRT, signal.SIGSEGV):
            return ["the Protobuf compiler fails on this schema"]
        raise Undecided(
            f"the Protobuf compiler was stopped, or took more than {COMPILE_SECONDS_MAX} seconds"
        )

    def stop(self) -> None:
        process, self._process = self._process, None
        if process:
            process.stop()

    def forget(self) -> None:
        """Forget the process without stopping it.

        After a fork, the process belongs to the parent.
        """
        self._lock = threading.Lock()
        self._process = None

    def _start(self) -> ChildProcess:
        libraries = Path(importlib.import_module("grpc_tools").__path__[0]).parent
        program = Path(__file__).with_name("protobuf_worker.py").read_text("utf-8")
        arguments = map(str, (program, libraries, COMPILE_SECONDS_MAX))
        return ChildProcess(
            [sys.executable, "-I", "-S", "-c", *arguments], stderr=subprocess.STDOUT
        )


_worker: Final = _ProtocProcess()
atexit.register(_worker.stop)
after_fork_in_child(_worker.forget)
