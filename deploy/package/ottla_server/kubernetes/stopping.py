"""A pod's preStop hook: the node keeps serving until its stop blocks no write and no quorum.

If all pods of a role are deleted, as with their namespace, the last ones would wait for pods that
never return. A headless Service shows this without rights at the Kubernetes API: its name has only
the addresses of pods that are ready and are not being deleted.
"""

from __future__ import annotations

import http.client
import logging
import socket
import time
import urllib.error
import urllib.request
from typing import Final

logger = logging.getLogger(__name__)

POLL_SECONDS: Final = 1.0
FAILED_REQUESTS_MAX: Final = 3
CHECKS_WITHOUT_PEERS_MAX: Final = 15
"""How many checks in a row must find no other ready pod before this pod stops.

Other pods can be unready for some seconds, for example during an election.
"""


def wait_to_stop(node_url: str, ready_service: str, seconds_max: float) -> None:
    deadline = time.monotonic() + seconds_max
    silent_count, alone_count, logged = 0, 0, None
    while time.monotonic() < deadline:
        try:
            reasons = _reasons_not_to_stop(node_url)
        except OSError, http.client.HTTPException:
            silent_count += 1
            if silent_count == FAILED_REQUESTS_MAX:
                return
        else:
            if reasons is None:
                return
            silent_count = 0
            alone_count = 0 if _may_have_pods(ready_service) else alone_count + 1
            if alone_count == CHECKS_WITHOUT_PEERS_MAX:
                logger.warning("this pod stops, because all others are unready or stop too")
                return
            if reasons != logged:
                logger.warning("this pod delays its stop: %s", logged := reasons)
        time.sleep(POLL_SECONDS)
    logger.warning("this pod stops, because it has waited %g s (stopWaitSeconds)", seconds_max)


def _reasons_not_to_stop(node_url: str) -> str | None:
    """Return why the node must not stop yet, or None if it may stop."""
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        without_proxy.open(f"{node_url}/health/ok-to-stop", timeout=10).close()
    except urllib.error.HTTPError as error:
        with error:
            return error.read().decode(errors="replace").strip()
    return None


def _may_have_pods(service: str) -> bool:
    try:
        socket.getaddrinfo(service, None)
    except socket.gaierror as error:
        return error.errno not in (socket.EAI_NONAME, socket.EAI_NODATA)  # else DNS has failed
    return True
