"""Converts (*links*) a JSON Schema of any draft from 4 to 2020-12 into a graph of `Node`, which
uses only the keywords of 2020-12.

Validation and comparison both work on the graph. It keeps only the keywords that constrain a value,
with these changes:

- A `$ref` is replaced by its target node, as an entry of `allOf`, so the graph may have cycles.
- `anyOf` and `oneOf` are entries of `allOf` too, each in a node of its own.
- `enum` includes `const`, and maps the `identity` of each value to the value.

A `$ref` can point only into the schema, its registered references and the drafts' metaschemas.
Nothing is fetched.
"""

from __future__ import annotations

import graphlib
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import Any, Final
from urllib.parse import urljoin

import jsonschema_rs
import jsonschema_specifications  # type: ignore[import-untyped]
import referencing
import referencing.exceptions
import referencing.jsonschema

from ottla.schemas.formats import InvalidSchema, Undecided
from ottla.schemas.json_schema_patterns import Deadline, Patterns
from ottla.schemas.json_source import dump, excerpt

LINK_SECONDS: Final = 5.0
"""The limit of processor time for building one graph."""
_DEFAULT_DRAFT: Final = 7
"""The draft of a schema that names none, as in Confluent's registry."""
_URL_BY_DRAFT: Final = {
    4: "http://json-schema.org/draft-04/schema",
    6: "http://json-schema.org/draft-06/schema",
    7: "http://json-schema.org/draft-07/schema",
    2019: "https://json-schema.org/draft/2019-09/schema",
    2020: "https://json-schema.org/draft/2020-12/schema",
}
_DRAFT_URL_PATTERN: Final = re.compile(r"json-schema\.org/draft(?:-0([467])|/(2019|2020))")
_COPIED_KEYWORDS: Final = (
    *("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf", "required"),
    *("minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"),
    *("pattern", "uniqueItems", "minContains", "maxContains", "dependentRequired"),
)
SINGLE_SCHEMA_KEYWORDS: Final = (
    *("not", "if", "then", "else", "items", "contains", "unevaluatedItems"),
    *("additionalProperties", "propertyNames", "unevaluatedProperties"),
)
SCHEMA_MAP_KEYWORDS: Final = ("properties", "patternProperties", "dependentSchemas")
SCHEMA_LIST_KEYWORDS: Final = ("allOf", "anyOf", "oneOf", "prefixItems")
_FIRST_DRAFT_BY_KEYWORD: Final = {
    **dict.fromkeys(("const", "contains", "propertyNames"), 6),
    **dict.fromkeys(("if", "then", "else"), 7),
    **dict.fromkeys(("minContains", "maxContains", "dependentRequired", "dependentSchemas"), 2019),
    **dict.fromkeys(("unevaluatedItems", "unevaluatedProperties", "$recursiveRef"), 2019),
    **dict.fromkeys(("prefixItems", "$dynamicRef"), 2020),
}


class Node(dict[str, Any]):
    """One schema in the graph.

    A node is compared and printed without its content, which may contain the node itself.
    """

    has_default = False

    def __hash__(self) -> int:  # type: ignore[override]
        return id(self)

    def __eq__(self, other: object) -> bool:
        return self is other

    def __repr__(self) -> str:
        return "a schema"


Subschema = Node | bool


def identity(value: Any) -> str:
    """Return a text that is equal for values that JSON Schema calls equal.

    For example, 1 equals 1.0, but not true.
    """
    text = dump(value, sort=True)
    if isinstance(value, str) or ("." not in text and "e+" not in text):
        return text
    return dump(json.loads(text, parse_float=_int_if_whole))


def _int_if_whole(text: str) -> float:
    return int(number) if (number := float(text)).is_integer() else number


def link(
    document: Any, references: Mapping[str, Any], patterns: Patterns | None = None
) -> tuple[Subschema, Patterns]:
    """Build the graph of a schema, and return its root and its patterns. Raises InvalidSchema."""
    try:
        linker = _SchemaGraphBuilder(document, references, patterns or Patterns())
        return linker.run(), linker.patterns
    except TimeoutError:
        raise Undecided(
            "reading the schema takes too long; try again, or make it smaller"
        ) from None
    except InvalidSchema:
        raise
    except (ValueError, TypeError, AttributeError, RecursionError) as error:
        raise InvalidSchema(f"an $id or a $ref is not valid: {str(error)[:200]}") from None


def same_value_nodes(node: Node) -> Iterator[Node]:
    """Return the nodes that apply to the same value as `node`."""
    subschemas = [node.get(keyword) for keyword in ("not", "if", "then", "else")]
    subschemas += [
        schema for keyword in ("allOf", "anyOf", "oneOf") for schema in node.get(keyword, ())
    ]
    subschemas += node.get("dependentSchemas", {}).values()
    return (schema for schema in subschemas if isinstance(schema, Node))


class _SchemaGraphBuilder:
    """Builds the graph.

    `_node_for` creates an empty node, and `_fill_node` fills it later, so that references may form
    cycles.
    """

    def __init__(self, document: Any, references: Mapping[str, Any], patterns: Patterns) -> None:
        self.patterns = patterns
        self._document = document
        self._references = references
        default = _draft_of(document, _DEFAULT_DRAFT)
        self._drafts = {
            id(source): _draft_of(source, 0) or _detect_later_draft(source) or default
            for source in (document, *references.values())
        }
        self._draft = self._drafts[id(document)]
        self._deadline = Deadline(LINK_SECONDS)
        self._nodes: dict[int, Node] = {}
        self._waiting: list[tuple[dict[str, Any], Any, int]] = []

    def run(self) -> Subschema:
        _check_against_metaschema(self._document, self._draft, "the schema")
        root = self._node_for(self._document, self._build_resolver(), self._draft)
        while self._waiting:
            self._deadline.check()
            self._fill_node(*self._waiting.pop())
        # Reject a cycle of nodes that all apply to the same value, since its validation would never
        # end.
        order: graphlib.TopologicalSorter[Node] = graphlib.TopologicalSorter()
        for node in self._nodes.values():
            for part in (node, *node.get("allOf", ())):
                if isinstance(part, Node) and (part is node or "anyOf" in part or "oneOf" in part):
                    order.add(part, *same_value_nodes(part))
        try:
            order.prepare()
        except graphlib.CycleError:
            raise InvalidSchema(
                "a $ref leads back to itself; a schema may refer to itself only inside "
                "a property or an item"
            ) from None
        return root

    def _build_resolver(self) -> Any:
        base = _id_of(self._document, self._draft)
        resources = {}
        for name, document in self._references.items():
            resource = _resource(document, self._drafts[id(document)])
            resources[name] = resources[urljoin(base, name)] = resource
        resources[base] = _resource(self._document, self._draft)
        resource_by_suffix = {"/" + name.lstrip("./"): resources[name] for name in self._references}

        def retrieve(uri: str) -> Any:
            """Return the reference whose name is a suffix of `uri`, or else a draft's metaschema.

            A suffix is enough because a `$ref` is resolved against the `$id` of its schema, which
            turns the plain name of a reference into a full URL.
            """
            suffixes = [suffix for suffix in resource_by_suffix if f"/{uri}".endswith(suffix)]
            return (
                resource_by_suffix[max(suffixes, key=len)]
                if suffixes
                else jsonschema_specifications.REGISTRY[uri]
            )

        registry: Any = referencing.Registry(retrieve=retrieve)  # type: ignore[call-arg]
        registry = registry.with_resources(resources.items())
        # `crawl` fails on `dependencies` with both schemas and names
        with suppress(AttributeError):
            registry = registry.crawl()
        return registry.resolver(base)

    def _node_for(self, source: Any, resolver: Any, draft: int) -> Subschema:
        if isinstance(source, bool):
            return source
        if id(source) not in self._nodes:
            self._nodes[id(source)] = Node()
            self._waiting.append((source, resolver, draft))
        return self._nodes[id(source)]

    def _resolve_reference(self, reference: str, resolver: Any, draft: int) -> Subschema:
        try:
            target = resolver.lookup(reference)
        except referencing.exceptions.Unresolvable:
            remedy = "correct it"
            if not reference.startswith("#"):
                remedy = "nothing is fetched, so register that schema and add it as a reference"
            raise InvalidSchema(f"$ref {excerpt(reference)} leads nowhere; {remedy}") from None
        with suppress(referencing.exceptions.Unresolvable):
            document = target.resolver.lookup("#").contents
            draft = self._drafts.get(id(document)) or _draft_of(document, draft)
        if id(target.contents) not in self._nodes:
            self._deadline.check()
            _check_against_metaschema(
                target.contents, draft, f"the target of $ref {excerpt(reference)}"
            )
        return self._node_for(target.contents, target.resolver, draft)

    def _fill_node(self, source: dict[str, Any], resolver: Any, draft: int) -> None:
        def child(subschema: Any) -> Subschema:
            inner = (
                resolver.in_subresource(_resource(subschema, draft))
                if _id_of(subschema, draft)
                else None
            )
            return self._node_for(subschema, inner or resolver, draft)

        node = self._nodes[id(source)]
        node.has_default = "default" in source
        source = _upgrade_keywords(source, draft)
        node |= {key: source[key] for key in _COPIED_KEYWORDS if key in source}
        node |= {key: child(source[key]) for key in SINGLE_SCHEMA_KEYWORDS if key in source}
        for key in SCHEMA_MAP_KEYWORDS:
            if source.get(key):
                node[key] = {name: child(subschema) for name, subschema in source[key].items()}
        for key in SCHEMA_LIST_KEYWORDS:
            if key in source:
                node[key] = [child(subschema) for subschema in source[key]]
        parts: list[Subschema] = [
            Node({key: node.pop(key)}) for key in ("anyOf", "oneOf") if key in node
        ]
        for key in ("$ref", "$recursiveRef", "$dynamicRef"):
            if key in source:
                parts.append(self._resolve_reference(source[key], resolver, draft))
        if parts:
            node["allOf"] = [*node.get("allOf", ()), *parts]
        if "type" in source:
            node["type"] = [source["type"]] if isinstance(source["type"], str) else source["type"]
        if "enum" in source:
            node["enum"] = {identity(value): value for value in source["enum"]}
        if "const" in source:
            key = identity(source["const"])
            node["enum"] = {key: source["const"]} if key in node.get("enum", [key]) else {}
        for pattern in (*node.get("patternProperties", ()), node.get("pattern")):
            if pattern is not None:
                self._deadline.check()
                self.patterns.add(pattern)


def _upgrade_keywords(source: dict[str, Any], draft: int) -> dict[str, Any]:
    """Return a schema of `draft` with its keywords rewritten as those of 2020-12."""
    if draft <= 7 and "$ref" in source:
        return {"$ref": source["$ref"]}
    source = {
        key: value for key, value in source.items() if _FIRST_DRAFT_BY_KEYWORD.get(key, 0) <= draft
    }
    if isinstance(source.get("items"), list):
        source["prefixItems"] = source.pop("items")
        if "additionalItems" in source:
            source["items"] = source["additionalItems"]
    for inclusive, exclusive in (("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")):
        if draft == 4 and source.pop(exclusive, False):
            source[exclusive] = source.pop(inclusive)
    for name, dependency in source.get("dependencies", {}).items() if draft <= 7 else ():
        key = "dependentRequired" if isinstance(dependency, list) else "dependentSchemas"
        source.setdefault(key, {})[name] = dependency
    return source


def _draft_of(document: Any, default: int) -> int:
    draft_match = isinstance(document, dict) and _DRAFT_URL_PATTERN.search(
        str(document.get("$schema"))
    )
    return int(draft_match[1] or draft_match[2]) if draft_match else default


def _detect_later_draft(document: Any) -> int | None:
    """Return the draft after 7 whose keywords the document uses, or None.

    Some tools, such as pydantic, do not name their draft.
    """
    keywords: set[str] = set()
    waiting = [document]
    while waiting:
        if isinstance(schema := waiting.pop(), list):
            waiting += schema
        elif isinstance(schema, dict):
            keywords.update(schema)
            waiting += (
                schema[key]
                for key in (*SINGLE_SCHEMA_KEYWORDS, *SCHEMA_LIST_KEYWORDS)
                if key in schema
            )
            for key in (*SCHEMA_MAP_KEYWORDS, "definitions", "$defs"):
                waiting += schema[key].values() if isinstance(schema.get(key), dict) else ()
    is_later = "$defs" in keywords or any(
        _FIRST_DRAFT_BY_KEYWORD.get(key, 0) > 7 for key in keywords
    )
    if not is_later or "dependencies" in keywords:  # later drafts would ignore `dependencies`
        return None
    return next(
        (draft for draft in (2020, 2019) if _metaschema_validator(draft).is_valid(document)), None
    )


def _id_of(document: Any, draft: int) -> str:
    if not isinstance(document, dict):
        return ""
    schema_id = document.get("id" if draft == 4 else "$id")
    return schema_id.partition("#")[0] if isinstance(schema_id, str) else ""


def _resource(document: Any, draft: int) -> Any:
    return referencing.jsonschema.specification_with(_URL_BY_DRAFT[draft]).create_resource(document)


@cache
def _metaschema_validator(draft: int) -> Any:
    schema = {"$schema": _URL_BY_DRAFT[draft], "$ref": _URL_BY_DRAFT[draft]}
    return jsonschema_rs.validator_for(schema, validate_formats=False, offline=True)


def _check_against_metaschema(document: Any, draft: int, what: str) -> None:
    if _metaschema_validator(draft).is_valid(document):
        return
    try:
        _metaschema_validator(draft).validate(document)
    except jsonschema_rs.ValidationError as error:
        path = "".join(f"/{step}" for step in error.instance_path)
        reason = error.message if len(error.message) < 200 else f"… {error.message[-150:]}"
        raise InvalidSchema(f"{what} breaks draft {draft} at #{path[-200:]}: {reason}") from None
