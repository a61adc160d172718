"""Protects the console and the HTTP API from malicious web pages that a user's browser has open.

Such a page can point its own host name at 127.0.0.1 (DNS rebinding), and the browser then treats
the broker as that page's server. `check_host` detects this from the Host header. A page can also
send cross-site requests whose responses it cannot read. `check_origin` detects those from the
Origin and Sec-Fetch-Site headers. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from urllib.parse import urlsplit

from broker.http.site.problems import Problem
from broker.ports.addresses import is_loopback


def check_host(host_header: str | None, allowed_hosts: Collection[str]) -> None:
    """Raise Problem 421 unless the Host header names loopback or an allowed host.

    Only requests without TLS need this check. With TLS, the browser has checked the name itself.
    """
    try:
        name = urlsplit(f"//{host_header or ''}").hostname or ""
    except ValueError:
        name = ""
    is_allowed = is_loopback(name) or name in (host.lower() for host in allowed_hosts)
    if "@" in (host_header or "") or not is_allowed:
        raise Problem(
            421,
            f"this broker does not respond as '{host_header or ''}'; use localhost or 127.0.0.1, "
            "or add the name to http.allowed.hosts. A proxy has to be in http.trusted.proxies, "
            "pass the client's Host header on, and send X-Forwarded-Proto",
        )


def check_origin(method: str, headers: Mapping[str, str], *, is_page: bool) -> None:
    """Raise Problem 403 if a page of another site made the browser send this request.

    Requests from programs and from the console's own pages are allowed. So is a link from another
    site that a person follows to a console page (`is_page`).
    """
    fetch_site = headers.get("sec-fetch-site")
    if fetch_site is not None:
        is_link = is_page and method == "GET" and headers.get("sec-fetch-dest") == "document"
        is_cross_site = fetch_site not in ("same-origin", "none") and not is_link
    else:
        origin = headers.get("origin")
        is_cross_site = origin is not None and origin.partition("://")[2] != headers.get("host")
    if is_cross_site:
        raise Problem(403, "a page of another site sent this request; only programs may do that")
