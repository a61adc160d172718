"""Warns if `ottla produce` sends plain JSON to a topic whose consumers expect a schema."""

from __future__ import annotations

import contextlib
import threading
from typing import Final

from ottla.cli.options.registry import named_registry, registry_of
from ottla.cli.records.json_array import json_state
from ottla.cli.terminal.output import note
from ottla.core.errors import ErrorCode, OttlaError
lazy from ottla.client.administration.registry_address import find_registry
lazy from ottla.client.connections.cluster import Cluster
lazy from ottla.client.options import ClientOptions
lazy from ottla.client.settings.target import Target
lazy from ottla.record.json_format import NewRecord

LOOKUP_SECONDS: Final = 1.5
"""The longest time that the first JSON value waits for the lookup of its subject."""
_SCHEMAS_TOPIC: Final = "_schemas"
_EXAMINED_VALUES_MAX: Final = 100


class PlainJsonWarning:
    """Warns once if JSON is sent without --encode to a topic whose subject has a schema.

    The warning is only advice. A lookup that fails or is slow prints nothing.
    """

    def __init__(self, cluster: Cluster, target: Target, topic: str) -> None:
        self._cluster = cluster
        self._target = target
        self._subject = f"{topic}-value"
        self._values_left = _EXAMINED_VALUES_MAX
        self._has_schema = False

    def check(self, record: NewRecord) -> None:
        """Look for the subject if this is the first record with a JSON object or array."""
        if not self._values_left or not record.value:
            return
        self._values_left -= 1
        if (
            record.value.lstrip()[:1] not in (b"{", b"[")
            or json_state(record.value) != "complete"
            or any(name == "__value_schema_id" for name, _ in record.headers)
        ):
            return
        self._values_left = 0
        url = named_registry(None)
        if url is None and not self._may_have_schemas():
            return
        # A thread bounds the whole lookup, including name resolution and a login.
        lookup = threading.Thread(target=self._look_up, args=(url,), daemon=True)
        lookup.start()
        lookup.join(LOOKUP_SECONDS)
        if self._has_schema:
            note(
                f"warning: subject '{self._subject}' has a schema, but the values are sent as "
                "plain JSON, which consumers that expect the schema cannot read; add --encode"
            )

    def _may_have_schemas(self) -> bool:
        """Return False if the registry has no topic. That saves a broker its web process."""
        try:
            failure = self._cluster.refresh([_SCHEMAS_TOPIC]).get(_SCHEMAS_TOPIC)
        except OttlaError:
            return False
        return failure is None or failure.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED

    def _look_up(self, url: str | None) -> None:
        """Set `_has_schema`."""
        with contextlib.suppress(OttlaError, OSError):
            if url is None:
                options = ClientOptions.make(LOOKUP_SECONDS, security=self._target.security)
                with Cluster(self._target.bootstrap, options) as cluster:
                    url = find_registry(cluster).url
            registry_of(self._target, url).version(self._subject)
            self._has_schema = True
