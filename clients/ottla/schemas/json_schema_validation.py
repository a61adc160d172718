"""Validates a value against the graph of a JSON Schema, with the library `jsonschema-rs`.

The library cannot be interrupted, and a deep recursion in it ends the process. The schema's graph
(json_schema_graph.py) is therefore cut into *trees*: small schemas of limited depth without any
`$ref`, so the library also has nothing to fetch. At the edge of a tree, the custom keyword
`nextTree` calls back into Python. Python checks the deadline and runs the next tree, and its
recursion limit prevents a crash.

A second custom keyword, `ownKeywords`, checks in Python the keywords that the library cannot handle
(`_KEYWORDS_CHECKED_IN_PYTHON`). `format` is an annotation, as the specification says.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final, NamedTuple

import jsonschema_rs

from ottla.schemas.formats import InvalidValue, UndecidedValue
from ottla.schemas.json_numbers import normalized
from ottla.schemas.json_schema_graph import (
    SCHEMA_LIST_KEYWORDS,
    SCHEMA_MAP_KEYWORDS,
    SINGLE_SCHEMA_KEYWORDS,
    Node,
    Subschema,
)
from ottla.schemas.json_schema_patterns import Deadline, Patterns
from ottla.schemas.json_source import excerpt

SECONDS: Final = 5.0
"""The processor time for one value. Each `BYTES_PER_SECOND` bytes of the value add a second."""
BYTES_PER_SECOND: Final = 100_000
_KEYWORDS_PER_SUBTREE_MAX: Final = 4_000
"""The most keywords and keyword entries in one tree. Only the root of a tree may exceed this."""
_TREE_DEPTH_MAX: Final = 8
_KEYWORDS_CHECKED_IN_PYTHON: Final = frozenset(
    {
        # The library rejects some patterns that ECMA-262 allows. It also reports a value as invalid
        # if matching a pattern takes too long.
        *("pattern", "patternProperties", "propertyNames"),
        # These need the results of several trees.
        *("unevaluatedProperties", "unevaluatedItems"),
        # The library needs 7 s for 2,000 large integers.
        "uniqueItems",
    }
)
_APPLICATORS: Final = frozenset(
    (*SINGLE_SCHEMA_KEYWORDS, *SCHEMA_MAP_KEYWORDS, *SCHEMA_LIST_KEYWORDS)
)
"""The keywords whose values contain further schemas."""
_ITERATING_KEYWORDS: Final = ("items", "contains", "additionalProperties")

_Path = tuple[str | int, ...]


class _SchemaViolation(NamedTuple):
    path: _Path
    reason: str


class Validator:
    """Validates values against one schema.

    Threads may share a validator. Each tree is compiled when a value first needs it.
    """

    def __init__(self, root: Subschema, patterns: Patterns) -> None:
        self._root = root
        self.patterns = patterns
        self.nodes: dict[int, Node] = {}
        """The nodes by their `id`, which is the value of the custom keywords."""
        self._trees: dict[tuple[Subschema, int], Any] = {}

    def validate(self, value: Any, size_bytes: int, seconds: float | None = None) -> None:
        """Raise InvalidValue if the value violates the schema, or Undecided after `seconds`."""
        check = _ValueValidation(self, Deadline(seconds or SECONDS + size_bytes / BYTES_PER_SECOND))
        token = _current_check.set(check)
        fault = None
        try:
            if not check.fits(self._root, value):
                # This general fault is reported if `explain` runs out of time.
                fault = _SchemaViolation((), "the value breaks the schema")
                fault = check.explain(self._root, value)
        except TimeoutError:
            if fault is None:
                raise UndecidedValue(
                    "the check takes too long; simplify the schema's patterns and alternatives"
                ) from None
        except RecursionError:
            raise InvalidValue("the value is nested too deeply") from None
        finally:
            _current_check.reset(token)
        if fault is not None:
            path = "".join(
                f"[{step}]" if isinstance(step, int) else f".{step}" for step in fault.path
            )
            reason = fault.reason
            if len(reason) > 200:
                reason = f"{reason[:80]} … {reason[-120:]}"
            raise InvalidValue(f"${path[-200:]}: {reason}")

    def tree(self, root: Subschema, depth: int) -> Any:
        """Return the library's validator for `root` and at most `depth` levels below it."""
        if (compiled := self._trees.get((root, depth))) is None:
            compiled = self._trees[root, depth] = jsonschema_rs.Draft202012Validator(
                root
                if isinstance(root, bool)
                else self._build_tree(root, depth, [_KEYWORDS_PER_SUBTREE_MAX]),
                keywords={
                    "nextTree": _SubtreeValidationKeyword,
                    "ownKeywords": _PythonKeywordValidator,
                },
                offline=True,
            )
        return compiled

    def _build_tree(self, node: Node, depth: int, size_left: list[int]) -> dict[str, Any]:
        """Return `node` as a schema for the library, with `nextTree` where the tree ends.

        `size_left` has one number, the remaining size of the tree, which the recursive calls share.
        """

        def child(schema: Subschema, *, is_in_loop: bool = False) -> Any:
            if isinstance(schema, Node) and len(schema) == len(schema.get("allOf", ())) == 1:
                schema = schema["allOf"][0]  # a bare $ref needs no call of its own
            if isinstance(schema, bool):
                return schema
            size = sum(len(part) if type(part) in (list, dict) else 1 for part in schema.values())
            is_leaf = size < 20 and _APPLICATORS.isdisjoint(schema)
            is_repeated = is_in_loop or id(schema) in self.nodes
            if depth and size <= size_left[0] and (is_leaf or not is_repeated):
                size_left[0] -= size
                return self._build_tree(schema, depth - 1, size_left)
            self.nodes[id(schema)] = schema
            return {"nextTree": id(schema)}

        self.nodes[id(node)] = node
        tree: dict[str, Any] = {}
        for key, part in node.items():
            if key in _KEYWORDS_CHECKED_IN_PYTHON or (
                key == "additionalProperties" and "patternProperties" in node
            ):
                tree["ownKeywords"] = id(node)
            elif key in SINGLE_SCHEMA_KEYWORDS:
                tree[key] = child(part, is_in_loop=key in _ITERATING_KEYWORDS)
            elif key in SCHEMA_MAP_KEYWORDS:
                tree[key] = {name: child(schema) for name, schema in part.items()}
            elif key in SCHEMA_LIST_KEYWORDS:
                tree[key] = [child(schema) for schema in part]
            else:
                tree[key] = list(part.values()) if key == "enum" else part
        return tree


@dataclass(slots=True)
class _ValueValidation:
    """The check of one value."""

    validator: Validator
    deadline: Deadline
    interruption: BaseException | None = None
    """The exception that a custom keyword raised.

    The library treats any exception as a mismatch, so the exception is stored here and raised again
    after the library returns.
    """

    def fits(self, schema: Subschema, value: Any) -> bool:
        """Return whether the value is valid. Raises TimeoutError at the deadline."""
        self.deadline.check()
        is_valid: bool = self.validator.tree(schema, _TREE_DEPTH_MAX).is_valid(value)
        if self.interruption:
            raise self.interruption
        return is_valid

    def explain(self, schema: Subschema, value: Any, path: _Path = ()) -> _SchemaViolation:
        """Return the first fault of a value that does not fit."""
        self.deadline.check()
        if isinstance(schema, bool):
            return _SchemaViolation(path, "the schema allows no value here")
        if branches := schema.get("anyOf") or schema.get("oneOf"):
            return self._closest_branch_fault(branches, value, path)
        if custom_fault := next(self.python_keyword_faults(schema, value), None):
            # A string is the reason. A tuple has a member's key and the schema that the member
            # violates.
            if isinstance(custom_fault, str):
                return _SchemaViolation(path, custom_fault)
            return self.explain(custom_fault[1], value[custom_fault[0]], (*path, custom_fault[0]))
        if "not" in schema and self.fits(schema["not"], value):
            return _SchemaViolation(path, f'{excerpt(value)} fits the schema of "not"')
        try:
            self.validator.tree(schema, 0).validate(value)
        except jsonschema_rs.ValidationError as error:
            if self.interruption:
                raise self.interruption from None
            if not isinstance(error.__cause__, _Mismatch):
                return _SchemaViolation((*path, *error.instance_path), error.message)
            node, member = error.__cause__.args
            if member is not value:
                # Find the member's key by identity. The library's error path is unreliable: it
                # drops an empty name, and turns "07" into 7.
                members = value.items() if isinstance(value, dict) else enumerate(value)
                keys = [key for key, item in members if item is member]
                reported = "".join(map(str, error.instance_path))
                path += (next((key for key in keys if str(key) == reported), keys[0]),)
            return self.explain(node, member, path)
        except ValueError:  # the library does not copy a deep value into its error
            pass
        return _SchemaViolation(path, f"{excerpt(value)} breaks the schema")

    def _closest_branch_fault(
        self, branches: list[Subschema], value: Any, path: _Path
    ) -> _SchemaViolation:
        """Return the fault in the alternative that the value was probably meant for."""
        if any(self.fits(branch, value) for branch in branches):
            return _SchemaViolation(path, f'{excerpt(value)} fits several alternatives of "oneOf"')
        faults = {
            self.explain(branch, value, path)
            for branch in branches
            if self._matches_discriminators(branch, value)
        }
        ranked = sorted(faults, key=lambda fault: -len(fault.path))
        if len(ranked) == 1 or (ranked and len(ranked[0].path) > len(ranked[1].path)):
            return ranked[0]
        return _SchemaViolation(
            path, f"{excerpt(value)} fits none of the {len(branches)} alternatives"
        )

    def _matches_discriminators(self, schema: Subschema, value: Any) -> bool:
        """Return whether the value matches the schema's constant properties, such as a fixed
        "type". They identify the alternative that the value was meant for.
        """
        self.deadline.check()
        if isinstance(schema, bool) or not isinstance(value, dict):
            return True
        return all(
            self._matches_discriminators(part, value) for part in schema.get("allOf", ())
        ) and all(
            self.fits(subschema, value[name])
            for name, subschema in schema.get("properties", {}).items()
            if name in value and isinstance(subschema, Node) and len(subschema.get("enum", ())) == 1
        )

    def python_keyword_faults(
        self, node: Node, value: Any
    ) -> Iterator[str | tuple[str | int, Subschema]]:
        """Yield the faults of a value under `_KEYWORDS_CHECKED_IN_PYTHON`.

        Each fault is a reason, or the key of a member with the schema that this member violates.
        """
        if isinstance(value, str):
            if "pattern" in node and not self._matches(node["pattern"], value):
                yield f"{excerpt(value)} does not match {excerpt(node['pattern'])}"
        elif isinstance(value, list):
            self.deadline.check()
            if node.get("uniqueItems") and len(set(map(_hashable_form, value))) < len(value):
                yield "the array has an item more than once"
            yield from self._unevaluated_faults(node, value, "unevaluatedItems")
        elif isinstance(value, dict):
            for name in value if "propertyNames" in node else ():
                if not self.fits(node["propertyNames"], name):
                    yield f"the property {excerpt(name)} is not allowed"
            for name in value if "patternProperties" in node else ():
                schemas = self._pattern_schemas(node, name)
                if not schemas and name not in node.get("properties", ()):
                    schemas = [node.get("additionalProperties", True)]
                yield from (
                    (name, schema) for schema in schemas if not self.fits(schema, value[name])
                )
            yield from self._unevaluated_faults(node, value, "unevaluatedProperties")

    def _unevaluated_faults(
        self, node: Node, value: Any, keyword: str
    ) -> Iterator[tuple[Any, Subschema]]:
        if keyword in node:
            keys = list(value if isinstance(value, dict) else range(len(value)))
            for key in self._unevaluated_keys(node, value, keys, keyword):
                if not self.fits(node[keyword], value[key]):
                    yield key, node[keyword]

    def _unevaluated_keys(self, node: Node, value: Any, keys: list[Any], keyword: str) -> list[Any]:
        """Return the names or indexes among `keys` that `node` does not evaluate."""
        if ("additionalProperties" if isinstance(value, dict) else "items") in node:
            return []
        applied = [schema for key in ("allOf", "anyOf", "oneOf") for schema in node.get(key, ())]
        if isinstance(value, dict):
            named = node.get("properties", ())
            keys = [
                key for key in keys if key not in named and not self._pattern_schemas(node, key)
            ]
            applied += [
                schema for key, schema in node.get("dependentSchemas", {}).items() if key in value
            ]
        else:
            first, contained = len(node.get("prefixItems", ())), node.get("contains", False)
            keys = [key for key in keys if key >= first and not self.fits(contained, value[key])]
        if "if" in node:
            applied += [node["if"], node.get("then" if self.fits(node["if"], value) else "else")]
        for schema in applied:
            if keys and isinstance(schema, Node) and self.fits(schema, value):
                keys = (
                    []
                    if keyword in schema
                    else self._unevaluated_keys(schema, value, keys, keyword)
                )
        return keys

    def _pattern_schemas(self, node: Node, name: str) -> list[Subschema]:
        schemas = node.get("patternProperties", {})
        return [schema for pattern, schema in schemas.items() if self._matches(pattern, name)]

    def _matches(self, pattern: str, text: str) -> bool:
        return self.validator.patterns.matches(pattern, text, self.deadline)


_current_check: ContextVar[_ValueValidation] = ContextVar("check")


class _Mismatch(Exception):
    """A value violates a node. The arguments are the node and the value."""


class _SubtreeValidationKeyword:
    """The custom keyword `nextTree`, which validates a value against the next tree.

    The library prescribes the constructor and `validate`.
    """

    def __init__(self, parent_schema: Any, value: Any, schema_path: Any) -> None:
        self._node = _current_check.get().validator.nodes[value]

    def validate(self, instance: Any) -> None:
        check = _current_check.get()
        try:
            if not check.interruption and self._is_valid(check, instance):
                return
        except BaseException as error:  # `fits` raises it again
            check.interruption = error
        raise _Mismatch(self._node, instance)

    def _is_valid(self, check: _ValueValidation, value: Any) -> bool:
        return check.fits(self._node, value)


class _PythonKeywordValidator(_SubtreeValidationKeyword):
    """The custom keyword `ownKeywords`, which checks a node's `_KEYWORDS_CHECKED_IN_PYTHON`."""

    def _is_valid(self, check: _ValueValidation, value: Any) -> bool:
        return not any(check.python_keyword_faults(self._node, value))


def _hashable_form(value: Any) -> Any:
    """Return a hashable form of a value.

    Numbers become bytes, because a producer could choose numbers that all have the same hash, which
    would make the set of items slow.
    """
    if isinstance(value, dict):
        return frozenset((name, _hashable_form(member)) for name, member in value.items())
    if isinstance(value, list):
        return tuple(map(_hashable_form, value))
    return str(normalized(value or 0)).encode() if type(value) in (int, float, Decimal) else value


def is_multiple(number: float, factor: float) -> bool:
    """Return whether `number` is a multiple of `factor` in decimal arithmetic.

    For example, 19.99 is a multiple of 0.01.
    """
    try:
        return Fraction(str(number)) % Fraction(str(factor)) == 0
    except ValueError:  # infinity
        return False
