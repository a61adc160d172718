"""The marks `entity=` of the schema tables, by which access control finds what a request names.

A field without its mark would let clients reach what they may not. kio generates its types from
Apache Kafka's message definitions, and keeps their marks. Versions that are newer than kio are
compared in tests/conformance/test_kafka_apis.py.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.handlers.spec import HandlerSpec
from ottla.protocol.api import api_spec
from ottla.protocol.generation.schema import MessageSchema, Structure
from tests.property.protocol_oracles import KioOracle, kio_entities
from tests.property.protocol_trees import SCHEMAS


def marks(
    schema: MessageSchema, structure: Structure, version: int
) -> Iterator[tuple[tuple[str, ...], str]]:
    for line in structure.fields:
        if version not in line.versions:
            continue
        if line.structure:
            for path, entity in marks(schema, schema.structures[line.type], version):
                yield (line.attribute, *path), entity
        elif line.entity is not None:
            yield (line.attribute,), line.entity


@pytest.mark.slow
@pytest.mark.parametrize("spec", load_all_handlers(), ids=lambda spec: spec.api_key.name)
def test_the_marks_are_those_of_apache_kafka(spec: HandlerSpec) -> None:
    api = api_spec(spec.api_key)
    for name in (api.request_type.__name__, api.response_type.__name__):
        schema = SCHEMAS[name]
        for version in range(spec.min_version, spec.max_version + 1):
            if KioOracle().knows(schema, version):  # it has none that Kafka 4 removed
                found = dict(marks(schema, schema.root, version))
                assert found == kio_entities(schema, version), f"{name} version {version}"
