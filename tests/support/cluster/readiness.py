"""Waits until a node's /health/ready names a problem, or stops naming it."""

from __future__ import annotations

import urllib.error
import urllib.request

from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, attempts


def wait_reported(cluster: Cluster, node_id: int, text: str, *, is_reported: bool = True) -> str:
    """Return the body of the response, whatever its status."""
    bodies: list[str] = []
    address = f"http://{cluster.http_address(node_id)}/health/ready"
    for _ in attempts(lambda: bodies[-1], pause_seconds=0.1):
        try:
            with urllib.request.urlopen(address, timeout=SECONDS_MAX) as response:
                body: str = response.read().decode()
        except urllib.error.HTTPError as error:
            body = error.read().decode()
        if (text in body) == is_reported:
            break
        bodies.append(body)
    return body
