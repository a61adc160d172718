"""Loads the schemas with which `ottla consume` decodes records."""

from __future__ import annotations

import json
from functools import partial

from ottla.cli.options.registry import named_registry, registry_of
from ottla.cli.records.cluster_watch import ClusterWatch
from ottla.client.administration.registry_address import NoRegistryError
from ottla.client.connections.cluster import Cluster
from ottla.client.settings.target import Target
from ottla.tools.search.decoder import Decoder
from ottla.tools.search.schemas import Schemas, SchemaSource, TopicNotReadable, schema_key


class TopicDecoders:
    """Returns the decoder of a topic. A new cluster at the same address gets new decoders."""

    def __init__(self, cluster: Cluster, target: Target, url: str | None, schema_text: str) -> None:
        self._create_source = partial(CommandSchemas, cluster, target, url)
        self._source = self._create_source()
        self._schema_text = schema_text
        self._watch = ClusterWatch(cluster)
        self.by_topic: dict[str, Decoder] = {}

    def __call__(self, topic: str) -> Decoder:
        if self._source.was_used and self._watch.was_replaced():
            self._source = self._create_source()
            self.by_topic.clear()
        if topic not in self.by_topic:
            self.by_topic[topic] = Decoder(
                topic, schema_text=self._schema_text, source=self._source
            )
        return self.by_topic[topic]


class CommandSchemas(SchemaSource):
    """Loads schemas by reading the topic in which the schema registry stores them.

    It uses the registry's REST API instead if the user has given a registry URL, or may not read
    that topic.
    """

    def __init__(self, cluster: Cluster, target: Target, url: str | None) -> None:
        super().__init__(cluster)
        self._target = target
        self.was_used = False
        self._client = None if named_registry(url) is None else registry_of(target, url)

    def refresh(self, schemas: Schemas) -> bool:
        """Load new schemas into `schemas`.

        Schemas from the REST API are converted to records like those of the registry's topic.
        """
        self.was_used = True
        if self._client is None:
            try:
                return super().refresh(schemas)
            except TopicNotReadable as refusal:
                try:
                    self._client = registry_of(self._target)
                except NoRegistryError:
                    raise refusal from None
        loaded_versions = {
            (version.subject, version.version, version.id) for version in schemas.all_versions()
        }
        # `place` is how far `schemas` has read the registry's topic. It stays the same here.
        log_id, offset = place = schemas.place
        records = [
            (offset, schema_key(version.fields), json.dumps(version.fields).encode())
            for version in self._client.schemas(deleted=True)
            if (version.subject, version.version, version.id) not in loaded_versions
        ]
        schemas.add(place, log_id, records, offset)
        return not schemas.is_full

    def unknown(self, schemas: Schemas, schema: int | str) -> str:
        """Return the message for a schema that was not found."""
        if self._client is None:
            return super().unknown(schemas, schema)
        return f"you need the right to read a subject with schema {schema}, or there is none"
