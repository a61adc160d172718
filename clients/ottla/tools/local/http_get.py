"""Requests a page from a node's HTTP port."""

from __future__ import annotations

import contextlib
import http.client
from typing import Final

_BODY_BYTES_MAX: Final = 1024 * 1024


def http_get(address: str, path: str, timeout_seconds: float) -> tuple[int, bytes]:
    """Return the status and the body of a response. No proxy is used, and no redirect is followed.

    `address` is HOST:PORT. Raises OSError if there is no HTTP response.
    """
    try:
        connection = http.client.HTTPConnection(address, timeout=timeout_seconds)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read(_BODY_BYTES_MAX)
    except (http.client.HTTPException, ValueError) as error:
        raise OSError(str(error)) from error
