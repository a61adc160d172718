"""The few requests to the Kubernetes API that the chart needs, with the pod's service account."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import logging
import os
import ssl
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from ottla.core.errors import OttlaError

logger = logging.getLogger(__name__)

_SERVICE_ACCOUNT_FOLDER: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_ATTEMPTS_MAX: Final = 10
_TIMEOUT_SECONDS: Final = 15


class Api:
    """A client of the Kubernetes API.

    Methods raise OttlaError if it refuses or does not respond.
    """

    def __init__(self) -> None:
        self._secrets_read: dict[str, Any] = {}

    def secret(self, name: str) -> dict[str, bytes] | None:
        secret = self._secrets_read[name] = self._request("GET", _path(f"secrets/{name}"))
        if secret is None:
            return None
        return {key: base64.b64decode(value) for key, value in secret.get("data", {}).items()}

    def store_secret(self, name: str, data: Mapping[str, bytes], release: str) -> None:
        """Set these keys of a secret. Fails if the secret has changed since `secret` read it."""
        encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
        if old := self._secrets_read.pop(name):
            new = old | {"data": old.get("data", {}) | encoded}
            self._request("PUT", _path(f"secrets/{name}"), new)
        else:
            metadata = {"name": name, "labels": {"app.kubernetes.io/name": release}}
            self._request("POST", _path("secrets"), {"metadata": metadata, "data": encoded})
        logger.info("stored the secret %s", name)

    def stateful_set(self, name: str) -> Any:
        """Return the StatefulSet with this name, or None if it does not exist."""
        return self._request("GET", _path(f"statefulsets/{name}", "apis/apps"))

    def claim_names(self) -> list[str]:
        claims = self._request("GET", _path("persistentvolumeclaims"))["items"]
        return [claim["metadata"]["name"] for claim in claims]

    def machine_labels(self, name: str) -> dict[str, str]:
        node = self._request("GET", f"/api/v1/nodes/{name}")
        return node["metadata"]["labels"] if node else {}

    def _request(self, method: str, path: str, body: object = None) -> Any:
        for attempt in range(_ATTEMPTS_MAX):
            time.sleep(attempt)
            try:
                status, content = _send(method, path, body)
            except (OSError, http.client.HTTPException) as error:
                cause = str(error)
                continue
            if status < 300:
                return json.loads(content)
            if (method, status) == ("GET", 404):
                return None
            cause = f"status {status}: {content.decode(errors='replace')}"
            if status < 500 and status not in (403, 429):  # a new role takes a moment to apply
                break
        raise OttlaError(f"{method} {path} failed at the Kubernetes API: {cause}")


def _path(resource: str, group: str = "api") -> str:
    namespace = (_SERVICE_ACCOUNT_FOLDER / "namespace").read_text("ascii")
    return f"/{group}/v1/namespaces/{namespace}/{resource}"


def _send(method: str, path: str, body: object) -> tuple[int, bytes]:
    # The default context refuses the authorities of older clusters.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(_SERVICE_ACCOUNT_FOLDER / "ca.crt")
    connection = http.client.HTTPSConnection(
        os.environ["KUBERNETES_SERVICE_HOST"],
        int(os.environ["KUBERNETES_SERVICE_PORT"]),
        timeout=_TIMEOUT_SECONDS,
        context=context,
    )
    token = (_SERVICE_ACCOUNT_FOLDER / "token").read_text("ascii")
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    with contextlib.closing(connection):
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, response.read()
