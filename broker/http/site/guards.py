"""Keeps the pages of other sites from using a browser's access to the cluster. Pure.

A page can point its own host name at 127.0.0.1 (DNS rebinding), and the browser then treats the
broker as that page's server. The Host header shows this. A page can also send requests whose
responses it cannot read. The Origin and Sec-Fetch-Site headers show that.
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
    """Allow programs, the console's own pages, and links that a person follows to a page."""
    site = headers.get("sec-fetch-site")
    if site is not None:
        is_link = is_page and method == "GET" and headers.get("sec-fetch-dest") == "document"
        is_foreign = site not in ("same-origin", "none") and not is_link
    else:
        origin = headers.get("origin")
        is_foreign = origin is not None and origin.partition("://")[2] != headers.get("host")
    if is_foreign:
        raise Problem(403, "a page of another site sent this request; only programs may do that")
