"""Finds the client's address and URL for an HTTP request that a reverse proxy has forwarded.

Forwarding headers are used only if they come from a proxy in `http.trusted.proxies`. Each proxy
appends the address of its peer to X-Forwarded-For, so the client is the last address that is not a
trusted proxy. Earlier entries are ignored, because the client may have forged them.

The `Forwarded` header (RFC 7239) is ignored, because most proxies pass on whatever the client has
put into it. This module does no I/O.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from starlette.datastructures import Headers

from broker.http.site.problems import Problem
from broker.settings.node import Network

_FORWARDED_FOR: Final = "x-forwarded-for"
_FORWARDED_PROTO: Final = "x-forwarded-proto"
_FORWARDED_HOST: Final = "x-forwarded-host"
_PROXY_HEADERS: Final = (
    _FORWARDED_FOR,
    _FORWARDED_PROTO,
    _FORWARDED_HOST,
    "forwarded",
    "x-real-ip",
)
_ADDRESS_WITH_PORT_PATTERN: Final = re.compile(
    r"\[(?P<ipv6>[^\]]+)\](?::\d+)?|(?P<ipv4>[\d.]+):\d+"
)
_URL_AUTHORITY_PATTERN: Final = re.compile(r"(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::\d{1,5})?", re.ASCII)


@dataclass(frozen=True, slots=True)
class RequestClient:
    """The client of a request, and the scheme and host that the client used."""

    address: str
    """The client's IP address."""
    scheme: str
    authority: str
    """The host and the port in the client's URL."""
    is_forwarded: bool = False
    """Whether the request came with the forwarding headers of a trusted proxy."""

    def origin(self) -> str:
        """Return the client's origin. Raises Problem 400 if the authority is not a host name."""
        if not _URL_AUTHORITY_PATTERN.fullmatch(self.authority):
            raise Problem(400, f"the Host header '{self.authority}' is no host name")
        return f"{self.scheme}://{self.authority}"


def resolve_request_client(
    peer: str, scheme: str, headers: Headers, trusted: Sequence[Network]
) -> RequestClient:
    """Return the request's sender, using the headers of a trusted proxy if there is one.

    Raises Problem 400 if those headers are invalid, because rights may depend on the address.
    """
    authority = headers.get("host", "")
    if not (trusted and has_proxy_headers(headers) and _is_in_networks(peer, trusted)):
        return RequestClient(peer, scheme, authority)
    address = peer
    for text in reversed(_header_values(headers, _FORWARDED_FOR)):
        address = _forwarded_address(text)
        if not _is_in_networks(address, trusted):
            break
    scheme = next(iter(_header_values(headers, _FORWARDED_PROTO)), scheme).lower()
    if scheme not in ("http", "https"):
        raise Problem(400, f"the proxy's X-Forwarded-Proto is '{scheme}'; send http or https")
    return RequestClient(
        address, scheme, next(iter(_header_values(headers, _FORWARDED_HOST)), authority), True
    )


def proxy_misconfiguration(
    peer: str, headers: Headers, trusted: Sequence[Network], origin: str
) -> str | None:
    """Return a proxy misconfiguration that could make `origin` wrong, or None if there is none.

    `origin` is the scheme and host that the broker believes the browser has used.
    """
    referer = headers.get("referer")
    if referer is not None and referer.startswith(origin + "/"):
        return None
    if not _is_in_networks(peer, trusted):
        is_proxy = has_proxy_headers(headers)
        return f"the proxy at {peer} is not in http.trusted.proxies" if is_proxy else None
    faults = []
    if _FORWARDED_PROTO not in headers:
        faults.append("sends no X-Forwarded-Proto")
    authority = origin.partition("://")[2]
    if _FORWARDED_HOST not in headers and referer is not None and f"://{authority}/" not in referer:
        faults.append("sends neither the browser's Host header nor X-Forwarded-Host")
    return f"the proxy at {peer} {' and '.join(faults)}" if faults else None


def has_proxy_headers(headers: Headers) -> bool:
    return any(name in headers for name in _PROXY_HEADERS)


def _header_values(headers: Headers, name: str) -> list[str]:
    """Return the comma-separated values of a header, from all of its lines."""
    return [value.strip() for value in ",".join(headers.getlist(name)).split(",") if value.strip()]


def _forwarded_address(text: str) -> str:
    """Return the IP address in an X-Forwarded-For entry, without the port that some proxies add."""
    host = text
    if with_port := _ADDRESS_WITH_PORT_PATTERN.fullmatch(text):
        host = with_port["ipv6"] or with_port["ipv4"]
    try:
        return str(_parse_ip(host))
    except ValueError:
        raise Problem(400, f"X-Forwarded-For has '{text}', which is no IP address") from None


def _parse_ip(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    address = ipaddress.ip_address(text.partition("%")[0])
    return getattr(address, "ipv4_mapped", None) or address


def _is_in_networks(address: str, networks: Sequence[Network]) -> bool:
    return bool(address) and any(_parse_ip(address) in network for network in networks)
