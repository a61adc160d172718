"""Parses and validates the node and client names that users pass to `ottla certs`. Pure.

A node is ``[ID=]NAME[,NAME…]``: its `node.id`, and the DNS names and IP addresses at which others
connect to it. Without ``ID=``, the number at the end of the first name is the id: ``broker-1`` or
``broker-1.example.com`` is node 1.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

NODE_AUTHORITY: Final = "ca"
CLIENT_AUTHORITY: Final = "clients-ca"
"""The file names of the two authorities, without their endings."""
REVOKED: Final = "revoked.crl"
"""The file with the revocation lists of both authorities."""

NAME_CHARACTERS_MAX: Final = 64
"""Maximum length of the common name in a certificate (RFC 5280), inclusive."""

_DNS_LABEL: Final = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?"
_DNS_NAME: Final = re.compile(rf"{_DNS_LABEL}(?:\.{_DNS_LABEL})*", re.IGNORECASE)
_CLIENT_NAME_PATTERN: Final = re.compile(r"[a-z0-9][a-z0-9._@-]*", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class NodeNames:
    """The id and the host names of one node. The first of `names` also names its files."""

    node_id: int
    names: tuple[str, ...]

    @property
    def certificate_names(self) -> tuple[str, ...]:
        """All names that the certificate contains: the host names, and `node-ID`, by which other
        nodes identify this node.
        """
        return tuple(dict.fromkeys((*self.names, identity(self.node_id))))


def identity(node_id: int) -> str:
    """Return the name in a certificate that proves which node owns it."""
    return f"node-{node_id}"


def parse_node(text: str) -> NodeNames:
    """Parse ``[ID=]NAME[,NAME…]``. Raises a ValueError that explains what is wrong."""
    id_text, equals, rest = text.rpartition("=")
    names = tuple(name.strip() for name in rest.split(","))
    for name in names:
        if not is_address(name) and not is_dns_name(name):
            raise ValueError(f"'{name}' is neither a DNS name nor an IP address")
    _check_name_length(names[0])
    if equals:
        node_id = id_text.strip()
        if not re.fullmatch(r"[0-9]+", node_id):
            raise ValueError(f"'{node_id}' is not a node.id; expected a number, as in 1={rest}")
        return NodeNames(int(node_id), names)
    first_label, _, _ = names[0].partition(".")
    number = None if is_address(names[0]) else re.search(r"[0-9]+$", first_label)
    if number is None:
        raise ValueError(
            f"the name {names[0]} does not end with a node.id; write the id before it, "
            f"as in 1={text}"
        )
    return NodeNames(int(number[0]), names)


def parse_client(text: str) -> str:
    """Parse the name of a client. Raises a ValueError that explains what is wrong."""
    name = text.strip()
    if not _CLIENT_NAME_PATTERN.fullmatch(name):
        raise ValueError(f"'{name}' is not a name of letters, digits and the characters . _ @ -")
    _check_name_length(name)
    return name


def first_duplicate(names: Sequence[str]) -> str | None:
    """Return the first name that occurs twice, or None.

    Case is ignored, as in some file systems.
    """
    seen: set[str] = set()
    for name in names:
        if name.lower() in seen:
            return name
        seen.add(name.lower())
    return None


def is_dns_name(name: str) -> bool:
    return _DNS_NAME.fullmatch(name) is not None


def is_address(name: str) -> bool:
    """Return whether a name is an IP address."""
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def _check_name_length(name: str) -> None:
    if name.lower() in (NODE_AUTHORITY, CLIENT_AUTHORITY):
        raise ValueError(f"the files of the authority are called {name}; choose another name")
    if len(name) > NAME_CHARACTERS_MAX:
        raise ValueError(f"'{name}' has more than {NAME_CHARACTERS_MAX} characters")
