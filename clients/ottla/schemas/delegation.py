"""Encodes and decodes values with the libraries of a server that is installed separately.

Protobuf needs recent versions of protobuf and grpcio, and a project often pins older ones. So a
child process with the server's interpreter does the work: ``python -m ottla.schemas.delegation``.
The child has the time limits of the formats, and ends when its standard input closes.

Each request and each response is a line of JSON, with bytes as Latin-1 text:

    request    [kind, schema text, references, method, argument]
    response   [null, result], or [name of the error, message]
"""

from __future__ import annotations

import atexit
import json
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

from ottla.core.system.child_process import ChildProcess
from ottla.core.system.operating_system import after_fork_in_child
from ottla.core.system.separate_server import python_with_libraries
from ottla.schemas import formats
from ottla.schemas.formats import Codec

_CACHED_SCHEMAS_MAX: Final = 100
_DECIMAL_KEY: Final = "\0decimal"
"""A Decimal is sent as an object with only this key, because `json` cannot write a Decimal as a
number.
"""
_ERROR_CLASS_BY_NAME: Final[Mapping[str, type[ValueError]]] = {
    error.__name__: error
    for error in (  # subclasses first
        formats.UndecidedValue,
        formats.Undecided,
        formats.MissingLibrary,
        formats.InvalidSchema,
        formats.InvalidValue,
    )
}


def parse_codec(kind: str, text: str, references: Mapping[str, str]) -> Codec:
    """Parse a schema as `formats.parse` does, for a caller that only encodes and decodes.

    Raises InvalidSchema.
    """
    python = None if kind == "AVRO" else python_with_libraries()
    if python is None:
        return formats.parse(kind, text, references)
    return _ChildProcessCodec(python, kind, text, references)


class _ChildProcessCodec:
    def __init__(self, python: str, kind: str, text: str, references: Mapping[str, str]) -> None:
        self.kind = kind
        self._python = python
        self._schema = [kind, text, list(references.items())]
        self._call("parse", "")

    def encode(self, value: Any) -> bytes:
        argument = json.dumps(value, default=lambda number: {_DECIMAL_KEY: str(number)})
        return self._call("encode", argument).encode("latin-1")

    def decode(self, payload: bytes) -> str:
        return self._call("decode", str(payload, "latin-1"))

    def validate(self, payload: bytes) -> None:
        self._call("validate", str(payload, "latin-1"))

    def _call(self, method: str, argument: str) -> str:
        error, result = _child.ask(self._python, [*self._schema, method, argument])
        if error is not None:
            raise _ERROR_CLASS_BY_NAME[error](result)
        return str(result)


class _Child:
    """The child process. It starts at the first request, and serves one request at a time."""

    _process: ChildProcess | None

    def __init__(self) -> None:
        self.forget()

    def ask(self, python: str, request: object) -> Any:
        """Send a request, and return the response.

        Raises UndecidedValue if the child has ended. The next request then starts another child.
        """
        with self._lock:
            response = b""
            try:
                with suppress(OSError):
                    if self._process is None:
                        command = [python, "-I", "-m", __name__]
                        self._process = ChildProcess(command, stderr=subprocess.DEVNULL)
                    self._process.send(request)
                    response = self._process.stdout.readline()
            # Stop a child whose response was not read completely, as after Ctrl-C. Otherwise the
            # next request would receive that response.
            finally:
                if not response.endswith(b"\n"):
                    self.stop()
        if not response.endswith(b"\n"):
            raise formats.UndecidedValue(f"the process {python} with the libraries has ended")
        return json.loads(response)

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


@lru_cache(_CACHED_SCHEMAS_MAX)
def _parse_cached(kind: str, text: str, references: tuple[tuple[str, str], ...]) -> Codec:
    return formats.parse(kind, text, dict(references))


def _respond(kind: str, text: str, references: list[list[str]], method: str, argument: str) -> str:
    codec = _parse_cached(kind, text, tuple((name, source) for name, source in references))
    match method:
        case "encode":
            return codec.encode(json.loads(argument, object_hook=_decode_decimal)).decode("latin-1")
        case "decode":
            return codec.decode(argument.encode("latin-1"))
        case "validate":
            codec.validate(argument.encode("latin-1"))
    return ""


def _decode_decimal(fields: dict[str, Any]) -> object:
    return Decimal(fields[_DECIMAL_KEY]) if fields.keys() == {_DECIMAL_KEY} else fields


def _serve() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the parent
    for line in sys.stdin.buffer:
        try:
            response = [None, _respond(*json.loads(line))]
        except (formats.InvalidSchema, formats.InvalidValue) as error:
            name = next(
                name for name, kind in _ERROR_CLASS_BY_NAME.items() if isinstance(error, kind)
            )
            response = [name, str(error)]
        sys.stdout.write(json.dumps(response) + "\n")
        sys.stdout.flush()


_child: Final = _Child()
atexit.register(_child.stop)
after_fork_in_child(_child.forget)

if __name__ == "__main__":
    _serve()
