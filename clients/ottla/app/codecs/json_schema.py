"""JSON with a schema registry.

A value that is read is validated against the user's Python type, and against the user's schema if
there is one. The writer's schema is never loaded, because resolving its references could make the
app request any URL.
"""

from __future__ import annotations

import json
import math
import re
from codecs import BOM_UTF8
from typing import Any, Final

from confluent_kafka.schema_registry.json_schema import JSONSerializer

from ottla.app.codecs.models import model_of, to_json
from ottla.schemas.json_schema import value_of
from ottla.schemas.json_schema_graph import link
from ottla.schemas.json_schema_patterns import Deadline, Patterns
from ottla.schemas.json_schema_validation import Validator

_DEFAULT_DRAFT: Final = {"$schema": "https://json-schema.org/draft/2020-12/schema"}


class _PythonPatterns(Patterns):
    r"""Matches the regular expressions of the user's schema with Python's `re`, so that `\w`
    matches "ü" as it does in the user's models.
    """

    def add(self, pattern: str) -> None:
        re.compile(pattern)

    def matches(self, pattern: str, text: str, deadline: Deadline) -> bool:
        return re.search(pattern, text) is not None


class JsonSerde:
    """Reads and writes values of the type `kind`. `schema` is the user's schema, if any."""

    def __init__(self, kind: Any, schema: str | None, registry: Any) -> None:
        self._model = model_of(kind)
        self._registry = registry
        self._schema = schema or json.dumps(_inline_root_reference(self._model.json_schema()))
        parsed = json.loads(self._schema, object_hook=_refuse_remote_reference)
        document = _DEFAULT_DRAFT | parsed if isinstance(parsed, dict) else parsed
        self._validator = Validator(*link(document, {}, _PythonPatterns()))
        self._validates_reads = bool(schema)

    def read(self, data: bytes, schema_id: int) -> Any:
        """Decode a value. Its first five bytes are the magic byte and the schema id."""
        if self._validates_reads:
            self._validate(data[5:])
        return self._model.from_json(data[5:].removeprefix(BOM_UTF8))

    def serializer(self, settings: dict[str, Any]) -> Any:
        def to_dict(value: Any, context: Any) -> Any:
            self._validate(payload := to_json(value))
            return json.loads(payload)

        return JSONSerializer(self._schema, self._registry, to_dict, settings | {"validate": False})

    def _validate(self, payload: bytes) -> None:
        """Validate a payload against the schema.

        There is no time limit, since a limit could turn a valid record into a dead letter.
        """
        self._validator.validate(value_of(payload), len(payload), seconds=math.inf)


def _inline_root_reference(schema: dict[str, Any]) -> dict[str, Any]:
    """Replace a top-level reference with its target: draft 7 ignores the siblings of `$ref`."""
    if "$ref" not in schema:
        return schema
    definitions, reference = schema["$defs"], schema["$ref"]
    name = reference.rpartition("/")[2]
    is_recursive = json.dumps(reference) in json.dumps(definitions)
    root: dict[str, Any] = definitions[name] if is_recursive else definitions.pop(name)
    return {**root, "$defs": definitions} if definitions else root


def _refuse_remote_reference(node: dict[str, Any]) -> dict[str, Any]:
    """Raise ValueError if the node refers to another schema.

    A codec fetches no schemas, and registers its schema without references.
    """
    for target in (node.get("$ref"), node.get("$dynamicRef")):
        if isinstance(target, str) and not target.startswith("#"):
            raise ValueError(f"the schema refers to {target}; copy that schema into '$defs'")
    return node
