"""The OpenAPI 3.1 document, made from the declarations of the operations. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from broker.web.api.models import NAME_CHARACTERS_MAX, ProblemDetails, Record
from broker.web.api.operation import EVENTS, JSON, Operation
from ottla import __version__

_REFERENCE: Final = "#/components/schemas/{name}"
_PROBLEMS: Final = {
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
_EXAMPLES: Final = {"topic": "orders", "group": "billing", "member": "worker-1"}


def document(operations: Sequence[Operation], schemes: Sequence[str]) -> dict[str, Any]:
    """Return the OpenAPI document.

    `schemes` are the ways to log in that the broker requires: basic, bearer or mutualTLS.
    """
    kinds = [kind for one in operations for kind in (one.query, one.body, one.response)]
    models = [ProblemDetails, Record, *(kind for kind in kinds if kind not in (None, bytes))]
    _, schemas = msgspec.json.schema_components(models, ref_template=_REFERENCE)
    paths: dict[str, dict[str, Any]] = {}
    for one in operations:
        paths.setdefault(one.path, {})[one.method.lower()] = _operation(one, schemas)
    for one in operations:
        if one.query is not None:
            schemas.pop(one.query.__name__, None)
    problem = {"application/problem+json": {"schema": _reference(ProblemDetails)}}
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
                for status, text in _PROBLEMS.items()
            },
            "securitySchemes": {
                name: {"type": name} if name == "mutualTLS" else {"type": "http", "scheme": name}
                for name in schemes
            },
        },
        "security": [{name: []} for name in schemes],
    }


def _operation(one: Operation, schemas: dict[str, Any]) -> dict[str, Any]:
    success: dict[str, Any] = {"description": "Done."}
    if one.media_type == EVENTS:
        success["content"] = {EVENTS: {}}
    elif one.response is not None:
        success["content"] = {JSON: {"schema": _reference(one.response)}}
    problems = {str(s): {"$ref": f"#/components/responses/Problem{s}"} for s in _PROBLEMS}
    made = {
        "operationId": one.name,
        "tags": [one.path.split("/")[2]],
        "summary": one.summary,
        "description": one.description,
        "parameters": _parameters(one, schemas),
        "responses": {str(one.status): success, **problems},
    }
    if one.body is bytes:
        binary = {"schema": {"type": "string", "format": "binary"}}
        made["requestBody"] = {
            "content": {
                JSON: {"schema": {}},
                "text/plain": {"schema": {"type": "string"}},
                "application/octet-stream": binary,
            }
        }
    elif one.body is not None:
        content = {JSON: {"schema": _reference(one.body)}}
        made["requestBody"] = {"required": True, "content": content}
    return made


def _parameters(one: Operation, schemas: dict[str, Any]) -> list[dict[str, Any]]:
    name_schema = {"type": "string", "minLength": 1, "maxLength": NAME_CHARACTERS_MAX}
    found: list[dict[str, Any]] = [
        {
            "name": name,
            "in": "path",
            "required": True,
            "schema": name_schema,
            "example": _EXAMPLES[name],
        }
        for name in re.findall(r"\{(\w+)\}", one.path)
    ]
    fields = {} if one.query is None else schemas[one.query.__name__]["properties"]
    found += [
        {
            "name": name,
            "in": "query",
            "description": schema.get("description", ""),
            "schema": schema,
        }
        for name, schema in fields.items()
    ]
    found += [
        {"name": name, "in": "header", "description": text, "schema": {"type": "string"}}
        for name, text in one.headers.items()
    ]
    return found


def _reference(kind: type) -> dict[str, str]:
    return {"$ref": _REFERENCE.format(name=kind.__name__)}
