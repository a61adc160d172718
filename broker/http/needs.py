"""Which HTTP routes need a confirmation that the broker is current. site/site.py applies this.

A route needs one if it reads the metadata, which has the topics, users and rights. The Kafka
requests that it causes also pass the gate of their broker (api/network/gate.py), and the leader of
the schemas topic confirms its own role (schemas/store.py).

The table names *sections*: the first segment of a path, or two in the console and the API.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from broker.http.routes import API, CONSOLE

_SECTIONS_WITHOUT_METADATA: Final = """
    /health /metrics /openapi.json /console/static /console/logout"""
_SECTIONS_WITH_METADATA: Final = """
    /console /console/login /console/password /console/users /console/rights /console/quotas
    /console/topics /console/dead-letters /console/schemas /console/schema /console/groups
    /console/group /console/transactions /console/brokers /console/reassignments /console/mirrors
    /console/audit
    /v1/topics /v1/groups
    / /v1/metadata /subjects /schemas /compatibility /config /mode /contexts"""
NEEDS_CONFIRMATION: Final[Mapping[str, bool]] = {
    **dict.fromkeys(_SECTIONS_WITHOUT_METADATA.split(), False),
    **dict.fromkeys(_SECTIONS_WITH_METADATA.split(), True),
}


def section_of(path: str) -> str:
    """Return the section of `path`, which must not include the base path."""
    segments = path.strip("/").split("/", 2)
    return "/" + "/".join(segments[: 2 if f"/{segments[0]}" in (CONSOLE, API) else 1])


def needs_confirmation(path: str) -> bool:
    """Whether a request for `path` needs a confirmation that the broker is current.

    An unknown path needs one, since its login is checked before the path is looked up.
    """
    return NEEDS_CONFIRMATION.get(section_of(path), True)
