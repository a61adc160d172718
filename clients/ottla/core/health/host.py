"""Facts about a node's host that `ottla doctor` checks, and that the settings do not show."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final

from ottla.core.errors import DecodeError
from ottla.core.text.typed_json import from_json

HOST_SETTING: Final = "ottla.host"
"""A broker returns its `HostReport` as JSON to a DescribeConfigs that asks for this name alone."""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Revocations:
    """A summary of a node's `internal.ssl.crl.location`. That of a newer file sorts later."""

    timestamp_ms: int
    """The date of the newest list in the file."""
    certificates: int
    """How many certificates the node refuses."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostReport:
    """A node's report about its platform, its data folders and its own settings file."""

    platform: str
    volatile_directories: tuple[str, ...]
    """Data folders in memory, or in the writable layer of a container."""
    initializes: bool
    """Whether the process was started with --initialize."""
    min_insync_replicas: int
    unclean_election: bool
    """The node's `unclean.leader.election.enable`.

    This field and `min_insync_replicas` come from the node's own settings file. An ordinary
    DescribeConfigs reports the values of the active controller instead.
    """
    revocations: Revocations | None = None
    """None if the node has no revocation list."""

    def encode(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, text: str) -> HostReport | None:
        try:
            return from_json(cls, json.loads(text))
        except ValueError, DecodeError:
            return None
