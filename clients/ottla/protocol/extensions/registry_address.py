"""How a broker reports the address of its schema registry, and which address a client may use.

DescribeConfigs of the broker with the reserved name `REGISTRY` needs no right. It has two entries:

    schema.registry.url     the URLs of the broker that responds, with commas, the preferred first
    schema.registry.login   "true" if the registry asks for the client's password or token
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit

from ottla.core.addresses import Address

REGISTRY: Final = "/registry/"
URLS: Final = "schema.registry.url"
LOGIN: Final = "schema.registry.login"
_WILDCARD_HOSTS: Final = (None, "0.0.0.0", "::")


def usable_url(urls: Iterable[str], broker_host: str, *, needs_login: bool) -> str | None:
    """Return the first URL that suits a client which reaches the broker at `broker_host`, or None.

    A wildcard host is replaced by `broker_host`. A loopback URL is skipped if the broker is on
    another machine, because it would lead to an unrelated program on the client's machine. If the
    registry needs a login, a remote URL must use HTTPS, so that no password travels unencrypted.
    """
    for url in urls:
        try:
            parts = urlsplit(url)
            if parts.hostname in _WILDCARD_HOSTS and parts.port:
                parts = parts._replace(netloc=str(Address(broker_host, parts.port)))
        except ValueError:
            continue
        if parts.scheme not in ("http", "https") or not parts.hostname:
            continue
        if is_local_host(parts.hostname):
            if is_local_host(broker_host):
                return parts.geturl()
        elif parts.scheme == "https" or not needs_login:
            return parts.geturl()
    return None


def is_local_host(host: str) -> bool:
    try:
        return host.lower() == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
