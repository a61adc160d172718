"""Runs the program of stranger.py in the network of a Compose stack."""

from __future__ import annotations

import json
from pathlib import Path

from tests.compose.stack import Stack
from tests.support.security import stranger
from tests.support.security.node_calls import Call


def results(stack: Stack, calls: list[Call], **pem: str) -> list[str]:
    """What a container gets that runs only Python and grpc."""
    program = Path(stranger.__file__).read_text("utf-8")
    where = ("--network", stack.network, "--entrypoint", "python")
    asked = json.dumps({"calls": [call.as_json() for call in calls], **pem})
    command = ("run", "--rm", "-i", *where, stack.image, "-c", program)
    found: list[str] = json.loads(stack.docker(*command, stdin=asked, seconds_max=120))
    return found
