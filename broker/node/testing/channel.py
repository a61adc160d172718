"""The node's end of the Unix socket on which a test sends commands (`--test-control`).

ottla/tools/local/control.py describes the protocol. A *persistent* command, such as an injected
fault, is stored in a file (`KEPT_FILE`), so that the node applies it again after a restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
import logging
import os
from collections.abc import AsyncIterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from broker.node.roles.parts import SharedNodeComponents
from broker.node.testing import network
from broker.node.testing.controlled import ControlledNode
from broker.node.testing.disk import FaultyDisk
from ottla.core.errors import ConfigError, OttlaError
from ottla.tools.local.control import KEPT_FILE, LINE_BYTES_MAX, SECONDS_MAX, socket_path

logger = logging.getLogger(__name__)

COMMANDS: Final = {
    "identify": "channel:identify",
    "request_faults": "request_faults:request_faults",
    "partitions": "network:partitions",
    "slow_disks": "disk:slow_disks",
    "full_disks": "disk:full_disks",
    "status": "settling:status",
    "set_clock": "time_jumps:set_clock",
    "expire": "time_jumps:expire",
    "age_logs": "time_jumps:age_logs",
    "end_offsets": "consumers:end_offsets",
    "recent_fetches": "consumers:recent_fetches",
    "complete_transactions": "consumers:complete_transactions",
    "wait_replicated": "consumers:wait_replicated",
    "fingerprint": "consumers:fingerprint",
    "fetching_clients": "consumers:fetching_clients",
    "connected_members": "consumers:connected_members",
    "topics_in_use": "consumers:topics_in_use",
    "hold_clients": "clearing:hold_clients",
    "renew_topics": "clearing:renew_topics",
    "read_users": "clearing:read_users",
    "clear_metadata": "clearing:clear_metadata",
    "clear_coordinators": "clearing:clear_coordinators",
}
"""The commands that a test can send: their module in this package, and their function.

A command is a function or a coroutine function. It runs on the node's loop, receives the
`ControlledNode` and the test's keyword arguments, and returns a JSON value. Its module is loaded
when the command is first used."""


async def run_command(node: ControlledNode, name: str, arguments: Mapping[str, Any]) -> Any:
    """Run a command and return its result. Raises OttlaError if COMMANDS does not have it."""
    if name not in COMMANDS:
        raise OttlaError(
            f"there is no command {name!r}; install the same version of ottla and ottla-server"
        )
    module, function = COMMANDS[name].split(":")
    result = getattr(import_module(f"broker.node.testing.{module}"), function)(node, **arguments)
    return await result if inspect.isawaitable(result) else result


def identify(node: ControlledNode) -> int:
    """Return the id of the node."""
    return node.parts.settings.node_id


@contextlib.asynccontextmanager
async def serve_test_control(parts: SharedNodeComponents, folder: Path) -> AsyncIterator[None]:
    """Apply the test's persistent commands, and serve its other commands until the block ends.

    Raises ConfigError if `folder` is missing, or if other users have access to it.
    """
    node = ControlledNode(parts, folder)
    channel = _ControlCommandServer(node)
    try:
        _check_folder_is_private(folder)
        server = await asyncio.start_unix_server(
            channel.serve, socket_path(folder, parts.settings.node_id), limit=LINE_BYTES_MAX
        )
    except OSError as error:
        raise ConfigError(f"--test-control: cannot listen in {folder} ({error})") from None
    with contextlib.closing(server):
        logger.info("a test controls this node through %s", folder)
        # Creating the `FaultyDisk` installs it as the node's file system.
        node.state(FaultyDisk)
        network.install(node)
        await channel.apply_persistent_commands()
        yield


def _check_folder_is_private(folder: Path) -> None:
    status = folder.stat()
    if status.st_uid != os.geteuid() or status.st_mode & 0o077:
        raise ConfigError(f"--test-control: {folder} must belong to this user and have mode 0700")


class _ControlCommandServer:
    """Serves the test's connections. Each has one JSON request and one JSON response."""

    def __init__(self, node: ControlledNode) -> None:
        self._node = node
        self._applied: dict[str, Any] = {}
        self._applying = asyncio.Lock()

    async def apply_persistent_commands(self) -> None:
        """Run each persistent command in KEPT_FILE whose arguments have changed."""
        async with self._applying:
            commands = json.loads((self._node.folder / KEPT_FILE).read_bytes())
            for name, arguments in commands.items():
                if self._applied.get(name) != arguments:
                    logger.info("the test orders %s: %.500s", name, json.dumps(arguments))
                    await run_command(self._node, name, arguments)
                    self._applied[name] = arguments

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            try:
                response = json.dumps({"result": await self._run_request(reader)})
            except OttlaError as error:
                response = json.dumps({"error": str(error)})
            except Exception as error:
                logger.exception("a command of the test failed")
                response = json.dumps({"error": repr(error)})
            if not writer.is_closing():
                writer.write(response.encode() + b"\n")

    async def _run_request(self, reader: asyncio.StreamReader) -> Any:
        async with asyncio.timeout(SECONDS_MAX):
            request = json.loads(await reader.readline())
        await self.apply_persistent_commands()
        if "command" not in request:
            return None
        return await run_command(self._node, request["command"], request["arguments"])
