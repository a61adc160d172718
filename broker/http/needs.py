"""Lists the HTTP paths that a broker may serve only while its metadata is known to be current.

A broker that has lost contact with the cluster may have old topics, users and ACLs. Before it
serves a path that reads those, it needs a *confirmation*: other nodes vouch that the broker has not
been replaced. site/site.py applies this rule.

Two further checks are independent of this table. Each Kafka request that a path causes is checked
by the broker that serves it (api/network/gate.py). The leader of the schemas topic checks that it
still leads (schemas/store.py).

The table is keyed by *section*: the first segment of a path, or the first two segments under
`/console` and `/v1`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from broker.http.routes import API_PATH, CONSOLE_PATH

_METADATA_FREE_PATH_SECTIONS: Final = """
    /health /metrics /openapi.json /console/static /console/logout"""
_METADATA_READING_PATH_SECTIONS: Final = """
    /console /console/login /console/password /console/users /console/rights /console/quotas
    /console/topics /console/dead-letters /console/schemas /console/schema /console/groups
    /console/group /console/transactions /console/brokers /console/reassignments /console/mirrors
    /console/consoles /console/audit /console/clients /console/deleted-topics
    /v1/topics /v1/groups
    / /v1/metadata /subjects /schemas /compatibility /config /mode /contexts"""
NEEDS_CURRENT_METADATA_BY_SECTION: Final[Mapping[str, bool]] = {
    **dict.fromkeys(_METADATA_FREE_PATH_SECTIONS.split(), False),
    **dict.fromkeys(_METADATA_READING_PATH_SECTIONS.split(), True),
}


def path_section(path: str) -> str:
    """Return the section of `path`, which must not include the base path."""
    segments = path.strip("/").split("/", 2)
    return "/" + "/".join(segments[: 2 if f"/{segments[0]}" in (CONSOLE_PATH, API_PATH) else 1])


def path_needs_current_metadata(path: str) -> bool:
    """Whether a request for `path` needs a confirmation that the broker is current.

    An unknown path needs one, since its login is checked before the path is looked up.
    """
    return NEEDS_CURRENT_METADATA_BY_SECTION.get(path_section(path), True)
