"""Reads the file of the audit log, which a thread of the node writes."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.support.waiting import attempts


def events(file: Path, enough: Callable[[list[dict[str, Any]]], bool]) -> list[dict[str, Any]]:
    """All events, as soon as they are `enough`."""
    for _ in attempts(file.read_text):
        found = [json.loads(line) for line in file.read_text("ascii").splitlines()]
        if enough(found):
            break
    return found
