"""Builds the HTTP API's OpenAPI 3.1 document from its `Operation` declarations, without I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from broker.web.api.models import NAME_CHARACTERS_MAX, ProblemDetails, Record
from broker.web.api.operation import EVENT_STREAM_MEDIA_TYPE, JSON_MEDIA_TYPE, Operation
from ottla import __version__

_SCHEMA_REF_TEMPLATE: Final = "#/components/schemas/{name}"
_STATUS_DESCRIPTIONS: Final = {
    400: "The request contradicts this document.",
    401: "The login is missing or wrong.",
    403: "The user lacks a right.",
    404: "The topic, partition, group or member does not exist.",
    409: "The state of the topic or the group does not allow this.",
    413: "The body or a record is too large.",
    415: "The body has a Content-Encoding.",
    421: "The broker does not respond under this host name.",
    422: "The request is well formed, and cannot be done.",
    429: "The user has exceeded a quota. See Retry-After.",
    503: "The cluster cannot do this at present. Try again.",
}
_PATH_PARAMETER_EXAMPLES: Final = {"topic": "orders", "group": "billing", "member": "worker-1"}


def build_openapi_document(
    operations: Sequence[Operation], schemes: Sequence[str]
) -> dict[str, Any]:
    """Return the OpenAPI document.

    `schemes` are the ways to log in that the broker requires: basic, bearer or mutualTLS.
    """
    kinds = [
        kind
        for operation in operations
        for kind in (operation.query, operation.body, operation.response)
    ]
    models = [ProblemDetails, Record, *(kind for kind in kinds if kind not in (None, bytes))]
    _, schemas = msgspec.json.schema_components(models, ref_template=_SCHEMA_REF_TEMPLATE)
    paths: dict[str, dict[str, Any]] = {}
    for operation in operations:
        paths.setdefault(operation.path, {})[operation.method.lower()] = _operation(
            operation, schemas
        )
    for operation in operations:
        if operation.query is not None:
            schemas.pop(operation.query.__name__, None)
    problem = {"application/problem+json": {"schema": _schema_ref(ProblemDetails)}}
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Ottla HTTP API",
            "version": __version__,
            "description": "Produce and consume records, and manage topics and groups.",
        },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {
                f"Problem{status}": {"description": text, "content": problem}
                for status, text in _STATUS_DESCRIPTIONS.items()
            },
            "securitySchemes": {
                name: {"type": name} if name == "mutualTLS" else {"type": "http", "scheme": name}
                for name in schemes
            },
        },
        "security": [{name: []} for name in schemes],
    }


def _operation(operation: Operation, schemas: dict[str, Any]) -> dict[str, Any]:
    success: dict[str, Any] = {"description": "Done."}
    if operation.media_type == EVENT_STREAM_MEDIA_TYPE:
        success["content"] = {EVENT_STREAM_MEDIA_TYPE: {}}
    elif operation.response is not None:
        success["content"] = {JSON_MEDIA_TYPE: {"schema": _schema_ref(operation.response)}}
    problems = {
        str(s): {"$ref": f"#/components/responses/Problem{s}"} for s in _STATUS_DESCRIPTIONS
    }
    entry = {
        "operationId": operation.name,
        "tags": [operation.path.split("/")[2]],
        "summary": operation.summary,
        "description": operation.description,
        "parameters": _parameters(operation, schemas),
        "responses": {str(operation.status): success, **problems},
    }
    if operation.body is bytes:
        binary = {"schema": {"type": "string", "format": "binary"}}
        entry["requestBody"] = {
            "content": {
                JSON_MEDIA_TYPE: {"schema": {}},
                "text/plain": {"schema": {"type": "string"}},
                "application/octet-stream": binary,
            }
        }
    elif operation.body is not None:
        content = {JSON_MEDIA_TYPE: {"schema": _schema_ref(operation.body)}}
        entry["requestBody"] = {"required": True, "content": content}
    return entry


def _parameters(operation: Operation, schemas: dict[str, Any]) -> list[dict[str, Any]]:
    name_schema = {"type": "string", "minLength": 1, "maxLength": NAME_CHARACTERS_MAX}
    parameters: list[dict[str, Any]] = [
        {
            "name": name,
            "in": "path",
            "required": True,
            "schema": name_schema,
            "example": _PATH_PARAMETER_EXAMPLES[name],
        }
        for name in re.findall(r"\{(\w+)\}", operation.path)
    ]
    fields = {} if operation.query is None else schemas[operation.query.__name__]["properties"]
    parameters += [
        {
            "name": name,
            "in": "query",
            "description": schema.get("description", ""),
            "schema": schema,
        }
        for name, schema in fields.items()
    ]
    parameters += [
        {"name": name, "in": "header", "description": text, "schema": {"type": "string"}}
        for name, text in operation.headers.items()
    ]
    return parameters


def _schema_ref(kind: type) -> dict[str, str]:
    return {"$ref": _SCHEMA_REF_TEMPLATE.format(name=kind.__name__)}
