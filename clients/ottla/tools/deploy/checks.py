"""The checks of `ottla deploy install` that an administrator can skip with `--ignore NAME`."""

from __future__ import annotations

from enum import StrEnum


class Check(StrEnum):
    HOST = "host"
    ARCHIVE = "archive"
    AGE = "age"
    DISK = "disk"
    EDITS = "edits"
    MEMORY = "memory"
    PORTS = "ports"
    OK_TO_STOP = "ok-to-stop"

    def refusal(self, reason: str) -> str:
        return f"{reason} (--ignore {self} skips this check)"
