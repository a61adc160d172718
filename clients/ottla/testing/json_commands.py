"""Lets tests in other languages call the methods of `Cluster` as lines of JSON.

    request    {"command": "advance", "days": 8, "id": 1}
    response   {"id": 1, "result": null}   or   {"id": 1, "error": "a sentence"}

Arguments have their Python names. "id" is optional. A fault is returned as {"fault": number}, which
the commands `undo`, `hits` and `wait` accept. Bytes are written as {"base64": text} in both
directions.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import inspect
import itertools
import json
import math
from collections.abc import Callable, Iterator
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final, NoReturn

from ottla.core.errors import OttlaError
from ottla.testing.cluster import Cluster
from ottla.testing.faults import Fault, RequestFault
from ottla.testing.records import Record

LINE_BYTES_MAX: Final = 1 << 20
HANDLES_MAX: Final = 10_000
"""How many fault numbers are remembered. The numbers of older faults are forgotten."""


class JsonCommands:
    """Runs JSON commands on a cluster.

    Every public method and property of `Cluster` is a command.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._faults: dict[int, Fault] = {}
        self._numbers = itertools.count(1)
        self._is_closed = False
        self._commands: dict[str, Callable[..., object]] = {
            name: partial(getattr(member, "fget", member), cluster)
            for name, member in inspect.getmembers(Cluster)
            if not name.startswith("_") and name not in ("aio", "security")
        }
        self._commands |= {
            "undo": self._undo,
            "hits": self._hits,
            "wait": self._wait,
            "close": self._close,
        }

    def description(self) -> dict[str, Any]:
        """Return what a client needs to connect."""
        cluster = self._cluster
        return {
            "bootstrap": cluster.bootstrap,
            "client_config": cluster.client_config,
            "schema_registry_url": self._schema_registry_url(),
            "directory": str(cluster.directory),
            "nodes": [
                {"id": n, "address": cluster.address(n), "http_address": cluster.http_address(n)}
                for n in cluster.node_ids
            ],
        }

    def responses(self, requests: BinaryIO) -> Iterator[dict[str, Any]]:
        """Yield a response for each line that is not blank, until `close` or the input's end."""
        while not self._is_closed and (line := requests.readline(LINE_BYTES_MAX + 1)):
            if len(line) > LINE_BYTES_MAX:
                while line and not line.endswith(b"\n"):
                    line = requests.readline(LINE_BYTES_MAX)
                yield {"error": f"a line may have at most {LINE_BYTES_MAX} bytes"}
            elif line.strip():
                yield self._respond(line)

    def _schema_registry_url(self) -> str | None:
        try:
            return self._cluster.schema_registry_url
        except OttlaError:
            return None

    def _respond(self, line: bytes) -> dict[str, Any]:
        try:
            request = json.loads(
                line, parse_constant=_refuse_constant, object_hook=_decode_bytes_object
            )
        except (ValueError, RecursionError) as error:
            return {"error": f"the line is not JSON: {error}"}
        if not isinstance(request, dict):
            return {"error": 'send an object, such as {"command": "reset"}'}
        response = {"id": request.pop("id")} if "id" in request else {}
        name = request.pop("command", None)
        if not isinstance(name, str) or name not in self._commands:
            known = ", ".join(sorted(self._commands))
            return response | {"error": f"there is no command {name!r}; use one of: {known}"}
        command = self._commands[name]
        try:
            return response | {"result": self._to_json_value(command(**request))}
        except (OttlaError, OSError, AssertionError) as error:
            return response | {"error": str(error)}
        except Exception as error:  # a value of the wrong type must not end the cluster
            usage = f"{name}({', '.join(inspect.signature(command).parameters)})"
            return response | {"error": f"{error}; check the arguments of {usage}"}

    def _to_json_value(self, result: object) -> object:
        if isinstance(result, Fault):
            number = next(self._numbers)
            self._faults[number] = result
            self._faults.pop(number - HANDLES_MAX, None)
            return {"fault": number}
        if isinstance(result, Record):
            return self._to_json_value(dataclasses.asdict(result))
        if isinstance(result, dict):
            return {name: self._to_json_value(part) for name, part in result.items()}
        if isinstance(result, list):
            return [self._to_json_value(part) for part in result]
        if isinstance(result, bytes):
            return {"base64": base64.b64encode(result).decode()}
        if isinstance(result, float) and not math.isfinite(result):
            return json.dumps(result)  # as text: JSON has no such number
        if isinstance(result, datetime):
            return result.isoformat(timespec="milliseconds")
        return str(result) if isinstance(result, Path) else result

    def _undo(self, fault: int) -> None:
        self._fault(fault).undo()

    def _hits(self, fault: int) -> int:
        return self._request_fault(fault).hits

    def _wait(self, fault: int, hits: int = 1, seconds_max: float = 30.0) -> None:
        self._request_fault(fault).wait(hits, seconds_max)

    def _close(self) -> None:
        self._is_closed = True
        self._cluster.close()

    def _fault(self, number: int) -> Fault:
        if number not in self._faults:
            raise OttlaError(f"there is no fault {number!r}")
        return self._faults[number]

    def _request_fault(self, number: int) -> RequestFault:
        fault = self._fault(number)
        if not isinstance(fault, RequestFault):
            raise OttlaError("only the faults of 'fail' and 'delay' count their hits")
        return fault


def _decode_bytes_object(fields: dict[str, Any]) -> object:
    if list(fields) == ["base64"] and isinstance(fields["base64"], str):
        return base64.b64decode(fields["base64"], validate=True)
    if list(fields) == ["type", "data"] and fields["type"] == "Buffer":  # a Node.js Buffer
        with contextlib.suppress(TypeError, ValueError):
            return bytes(list(fields["data"]))
    return fields


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is no number")
