"""Checks whether one JSON Schema (the *reader*) accepts every value that another one (the *writer*)
accepts. Both are graphs of `Node` from json_schema_graph.py.

A change is accepted only if that can be proved keyword by keyword. As in Confluent's registry, a
property may become required if it has a default, `oneOf` is treated as `anyOf`, and `format` is
ignored. By default, an object allows properties that it does not declare. Adding a property can
therefore be incompatible, because old data may already have any value under that name.

The writer is a tuple of *parts*: nodes that all apply to one value, with `allOf` flattened. A
node's *branches* are the alternatives of its `anyOf` or `oneOf`. A `Subschema` is a node, or the
schema true or false. A node's `enum` maps a canonical text of each value to the value.

The libraries that Ottla uses for JSON Schema validate values, and do not compare schemas.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final, cast

from ottla.schemas.formats import INCOMPATIBILITIES_MAX, TOO_COMPLEX, Incompatibility, Undecided
from ottla.schemas.json_schema_graph import (
    SCHEMA_LIST_KEYWORDS,
    SCHEMA_MAP_KEYWORDS,
    SINGLE_SCHEMA_KEYWORDS,
    Node,
    Subschema,
    identity,
    same_value_nodes,
)
from ottla.schemas.json_schema_patterns import Deadline, Patterns
from ottla.schemas.json_schema_validation import is_multiple
from ottla.schemas.json_source import excerpt

SECONDS: Final = 5.0
"""The limit of processor time for one comparison."""
_DEFER_COMPARISON_AT_DEPTH: Final = 40
"""A pair that is nested deeper than this is compared later, from an empty stack.

Otherwise a long chain of references could exceed Python's recursion limit.
"""

_AllOfNodes = tuple[Node, ...]
_Incompatibilities = Iterator[Incompatibility]

_FALSE_SCHEMA: Final = Node(type=[])
_TYPES: Final = ("null", "boolean", "object", "array", "string", "integer", "number")
"""The JSON types. In a set of types, `number` stands for the numbers that are not integers."""
_SCHEMA_BY_TYPE: Final = {kind: Node(type=[kind]) for kind in _TYPES}
_PYTHON_TYPES: Final = dict(zip((type(None), bool, dict, list, str, int), _TYPES, strict=False))
_SIZE_KEYWORD_SUFFIXES: Final = {"string": "Length", "array": "Items", "object": "Properties"}
_REMOVE_ONLY_KEYWORDS: Final[dict[str, list[tuple[str, ...]]]] = {
    "": [("if", "then", "else")],
    "string": [("pattern",)],
    "array": [("contains", "minContains", "maxContains")],
}
"""By type, the groups of keywords that may be removed, but neither added nor changed.

The key "" stands for all types.
"""


def incompatibilities(
    reader: tuple[Subschema, Patterns], writer: tuple[Subschema, Patterns], *, lenient: bool = False
) -> list[Incompatibility]:
    """Return the reasons why the reader's schema rejects values that the writer's schema allows.

    With `lenient`, a property is compared only if it is required, or if both sides declare it.
    """
    try:
        problems = _Comparison(reader[1] | writer[1], lenient).run(reader[0], writer[0])
    except RecursionError:
        return [TOO_COMPLEX]
    except TimeoutError:
        raise Undecided(
            f"comparing two schemas took more than {SECONDS:g} seconds; "
            f"if that happens again, {TOO_COMPLEX.remedy}"
        ) from None
    return [problem.inside("$") for problem in problems]


class _Comparison:
    """Compares pairs of a reader's and a writer's schema.

    The field paths in a result are relative to the pair, so that the result can be cached and
    reused wherever the same pair occurs.
    """

    def __init__(self, patterns: Patterns, lenient: bool) -> None:
        self._lenient = lenient
        self._patterns = patterns
        self._deadline = Deadline(SECONDS)
        self._results: dict[tuple[Node, _AllOfNodes], list[Incompatibility]] = {}
        self._equal: set[tuple[Node, Node]] = set()
        self._unequal: set[tuple[Node, Node]] = set()
        self._discriminator_cache: dict[Node, dict[str, set[str]]] = {}
        self._postponed: list[tuple[Node, _AllOfNodes]] = []
        self._depth = 0

    def run(self, reader: Subschema, writer: Subschema) -> list[Incompatibility]:
        """Compare two schemas.

        A pair that is postponed because of `_DEFER_COMPARISON_AT_DEPTH` is first assumed to be
        compatible. If it turns out to be incompatible, the comparison starts again.
        """
        while not (problems := self.compare([reader], [writer])) and self._postponed:
            while self._postponed:
                node, parts = self._postponed.pop()
                if self._compare_parts((node,), parts):
                    self._postponed.clear()
                    self._forget_successes_after(0)
        return problems

    def compare(
        self, readers: Iterable[Subschema], writers: Iterable[Subschema]
    ) -> list[Incompatibility]:
        return self._compare_parts(_flatten_all_of(readers), _flatten_all_of(writers))

    def _compare_parts(self, readers: _AllOfNodes, writer: _AllOfNodes) -> list[Incompatibility]:
        problems: list[Incompatibility] = []
        for reader in readers:
            self._deadline.check()
            pair = reader, writer
            if pair not in self._results and self._depth >= _DEFER_COMPARISON_AT_DEPTH:
                self._postponed.append(pair)
                continue
            if pair not in self._results:
                # Assume that the pair is compatible while it is compared, so that a recursive
                # schema does not recurse for ever.
                self._results[pair] = []
                result_count = len(self._results)
                self._depth += 1
                if result := self._compare_pair(reader, writer):
                    self._forget_successes_after(result_count)
                self._depth -= 1
                self._results[pair] = result
            problems += self._results[pair]
        return list(dict.fromkeys(problems))[:INCOMPATIBILITIES_MAX]

    def _forget_successes_after(self, count: int) -> None:
        """Forget the compatible results after the first `count` results.

        They were computed while another pair was assumed to be compatible, and that pair has turned
        out not to be.
        """
        later = [self._results.popitem() for _ in range(len(self._results) - count)]
        self._results.update(entry for entry in later if entry[1])

    def _compare_pair(self, reader: Node, writer: _AllOfNodes) -> list[Incompatibility]:
        """Compare a pair. If needed, compare each of the writer's alternatives separately."""
        if not _allowed_types(writer) or any(self._are_equal(reader, part) for part in writer):
            return []
        branching_part = next((part for part in writer if _branches(part)), None)
        # First try the writer as a whole, without splitting it into its branches. In lenient mode,
        # that would skip the properties that only a branch declares, so it is always split.
        if branching_part is None or not (self._lenient or _branches(reader)):
            problems = list(islice(self._compare_keywords(reader, writer), INCOMPATIBILITIES_MAX))
            if branching_part is None or not problems:
                return problems
        other_parts = [part for part in writer if part is not branching_part]
        return self._compare_cases(reader, other_parts, _branches(branching_part))

    def _compare_cases(
        self, reader: Node, writer: Sequence[Node], cases: Iterable[Subschema]
    ) -> list[Incompatibility]:
        """Compare the reader with the writer once for each case, which narrows the writer."""
        problems = []
        for case in cases:
            problems += self._compare_parts(
                (reader,), tuple(dict.fromkeys([*writer, *_flatten_all_of([case])]))
            )
        return problems[:INCOMPATIBILITIES_MAX]

    def _are_equal(self, first: Node, second: Node) -> bool:
        """Return whether two nodes are structurally equal, including all that they refer to."""
        parents: dict[tuple[Node, Node], Any] = {(first, second): None}
        waiting = deque(parents)
        while waiting:
            self._deadline.check()
            pair = waiting.popleft()
            children = None if pair in self._unequal else _subschema_pairs(*pair)
            if children is None:
                while pair:
                    self._unequal.add(pair)
                    pair = parents[pair]
                return False
            for child in children:
                if child not in parents and child not in self._equal:
                    parents[child] = pair
                    waiting.append(child)
        self._equal.update(parents)
        return True

    def _compare_keywords(self, reader: Node, writer: _AllOfNodes) -> _Incompatibilities:
        """Yield a problem for each keyword of the reader that rejects a value of the writer."""
        if _branches(reader):
            yield from self._compare_branches(reader, writer)
            return
        types = _allowed_types(writer)
        if rejected_types := types - _allowed_types([reader]):
            yield _narrowed_type_problem(types, rejected_types, _allowed_types([reader]))
            types -= rejected_types
        if "enum" in reader and types:
            yield from _compare_enums(reader, writer, types)
        if types & {"integer", "number"}:
            yield from _compare_numbers(reader, writer, types)
        for kind, size in _SIZE_KEYWORD_SUFFIXES.items():
            if kind in types:
                yield from _compare_size_bound(reader, writer, f"min{size}")
                yield from _compare_size_bound(reader, writer, f"max{size}")
        for group in (
            keywords
            for kind in ("", *sorted(types))
            for keywords in _REMOVE_ONLY_KEYWORDS.get(kind, ())
        ):
            if group[0] in reader and not any(
                self._are_equal(_select_keywords(reader, group), _select_keywords(part, group))
                for part in writer
            ):
                yield _stricter_keyword_problem(reader, writer, group[0])
        # The sides are swapped: the writer must exclude all that the reader excludes.
        if "not" in reader and all(
            self.compare([part.get("not", False)], [reader["not"]]) for part in writer or [Node()]
        ):
            yield _stricter_keyword_problem(reader, writer, "not")
        if "array" in types:
            yield from self._compare_arrays(reader, writer)
        if "object" in types:
            yield from self._compare_objects(reader, writer)

    def _compare_branches(self, reader: Node, writer: _AllOfNodes) -> list[Incompatibility]:
        """Compare a reader that has branches.

        One branch must accept the whole writer, or else each of the writer's types and values must
        be accepted by some branch.
        """
        types = _allowed_types(writer)
        attempts = []
        branches = _branches(reader)
        # Skip the branches whose discriminators share no value with the writer's.
        if types == {"object"}:
            tags = self._discriminators(writer)
            branches = [
                branch
                for branch in branches
                if all(
                    tags.get(k, v) & v
                    for k, v in self._discriminators(_flatten_all_of([branch])).items()
                )
            ]
        for branch in branches:
            if types & _allowed_types(_flatten_all_of([branch])):
                attempts.append(self._compare_parts(_flatten_all_of([branch]), writer))
                if not attempts[-1]:
                    return []
        kinds = sorted(types - {"integer"} if "number" in types else types)
        values = _enum_values(writer) or {}
        if len(kinds) > 1:
            cases = [_SCHEMA_BY_TYPE[kind] for kind in kinds]
        elif len(values) > 1:
            cases = [Node(enum={key: value}) for key, value in values.items()]
        elif attempts:
            return min(attempts, key=len)
        else:
            return [
                Incompatibility(
                    "",
                    f"the writer's schema allows {_describe_types(types)}"
                    f"{_describe_discriminators(self._discriminators(writer))}, "
                    "but no alternative of the reader's schema does",
                    "keep that alternative",
                    "SUM_TYPE_NARROWED",
                    "put the new alternative into a new property",
                )
            ]
        return self._compare_cases(reader, writer, cases)

    def _discriminators(self, parts: _AllOfNodes) -> dict[str, set[str]]:
        """Return the properties that have an `enum`, with their values.

        Such properties usually distinguish kinds of events.
        """
        for node in parts:
            if node not in self._discriminator_cache:
                enum_by_property = {
                    k: _enum_values(_flatten_all_of([v]))
                    for k, v in node.get("properties", {}).items()
                }
                self._discriminator_cache[node] = {
                    name: set(values) for name, values in enum_by_property.items() if values
                }
        return {
            name: values
            for node in parts
            for name, values in self._discriminator_cache[node].items()
        }

    def _compare_nested(
        self, step: str, readers: list[Subschema], writers: list[Subschema]
    ) -> _Incompatibilities:
        return (problem.inside(step) for problem in self.compare(readers, writers))

    def _compare_arrays(self, reader: Node, writer: _AllOfNodes) -> _Incompatibilities:
        if reader.get("uniqueItems") and not any(part.get("uniqueItems") for part in writer):
            yield _stricter_keyword_problem(reader, writer, "uniqueItems")
        nodes = _relevant_nodes(reader, writer, "unevaluatedItems")
        count = max(len(node.get("prefixItems", ())) for node in nodes)
        longest = min((part.get("maxItems", count + 1) for part in writer), default=count + 1)
        for index in range(int(min(count + 1, longest))):
            step = f"[{index}]" if index < count else "[]"
            items = [_item_schema(part, index) for part in writer]
            yield from self._compare_nested(
                step, [_item_schema(reader, index, is_reader=True)], items
            )

    def _compare_objects(self, reader: Node, writer: _AllOfNodes) -> _Incompatibilities:
        nodes = _relevant_nodes(reader, writer, "unevaluatedProperties")
        required = {name for part in writer for name in part.get("required", ())}
        for name in reader.get("required", ()):
            declared = _flatten_all_of(
                [reader.get("properties", {}).get(name, True)], with_empty=True
            )
            if name not in required and not any(node.has_default for node in declared):
                yield Incompatibility(
                    f".{name[:200]}",
                    "the reader's schema requires the property, but the writer's schema does not",
                    'remove it from "required", or give it a "default"',
                    "REQUIRED_ATTRIBUTE_ADDED",
                    'keep it in "required", or first register a version that gives it a "default"',
                )
        names = dict.fromkeys(name for node in nodes for name in node.get("properties", ()))
        for name in names:
            self._deadline.check()
            if self._lenient and not (
                self._declared_schemas(reader, name)
                and any(self._declared_schemas(part, name) for part in writer)
            ):
                continue
            readers = self._property_schemas(reader, name, is_reader=True)
            writers = [
                subschema for part in writer for subschema in self._property_schemas(part, name)
            ]
            problems = list(self._compare_nested(f".{name[:200]}", readers, writers))
            if problems and False in readers:
                yield _property_removed_problem(name)
            elif problems and not any(name in part.get("properties", ()) for part in writer):
                yield _property_added_problem(name)
            else:
                yield from problems
        yield from self._compare_undeclared_properties(reader, writer)
        if "propertyNames" in reader:
            writers = [
                _SCHEMA_BY_TYPE["string"],
                *(part.get("propertyNames", True) for part in writer),
            ]
            yield from self._compare_nested(".(names)", [reader["propertyNames"]], writers)
        for name, needed in reader.get("dependentRequired", {}).items():
            writer_needs = (part.get("dependentRequired", {}).get(name, ()) for part in writer)
            if set(needed).difference(required, *writer_needs):
                yield _stricter_keyword_problem(reader, writer, "dependentRequired").inside(
                    f".{name}"
                )
        for name, schema in reader.get("dependentSchemas", {}).items():
            writers = [part.get("dependentSchemas", {}).get(name, True) for part in writer]
            yield from self.compare([schema], [*writer, *writers, _SCHEMA_BY_TYPE["object"]])

    def _property_schemas(
        self, node: Node, name: str, *, is_reader: bool = False
    ) -> list[Subschema]:
        """Return the subschemas that a node applies to a property."""
        if declared := self._declared_schemas(node, name):
            return declared
        if "additionalProperties" not in node and any(
            self._declared_schemas(evaluator, name)
            for evaluator in _nodes_evaluating_members(node, "unevaluatedProperties")
        ):
            return []
        return [_additional_properties(node, is_reader=is_reader)]

    def _declared_schemas(self, node: Node, name: str) -> list[Subschema]:
        """Return the subschemas for a property from `patternProperties` and `properties`."""
        patterns = node.get("patternProperties", {}).items()
        pattern_schemas = [
            schema for key, schema in patterns if self._patterns.matches(key, name, self._deadline)
        ]
        return (
            [*pattern_schemas, node["properties"][name]]
            if name in node.get("properties", ())
            else pattern_schemas
        )

    def _compare_undeclared_properties(
        self, reader: Node, writer: _AllOfNodes
    ) -> _Incompatibilities:
        """Compare the properties that neither schema declares by name.

        Two different patterns are assumed to match no common name.
        """
        reader_additional = _additional_properties(reader, is_reader=True)
        patterns = (key for node in (reader, *writer) for key in node.get("patternProperties", ()))
        for pattern in (*dict.fromkeys(patterns), None):
            reader_schema = reader.get("patternProperties", {}).get(pattern, reader_additional)
            writer_schemas = [
                part.get("patternProperties", {}).get(pattern, _additional_properties(part))
                for part in writer
            ]
            if self._lenient and (reader_schema is False or not _flatten_all_of(writer_schemas)):
                continue
            step = ".*" if pattern is None else f".({pattern[:200]})"
            problems = list(self._compare_nested(step, [reader_schema], writer_schemas))
            if problems and reader_schema is False:
                yield Incompatibility(
                    step,
                    "the writer's schema allows properties that it does not list, "
                    "but the reader's schema does not",
                    'keep "additionalProperties" and "patternProperties" as they were',
                    "ADDITIONAL_PROPERTIES_REMOVED",
                )
            else:
                yield from problems


def _flatten_all_of(schemas: Iterable[Subschema], *, with_empty: bool = False) -> _AllOfNodes:
    """Return the nodes and all entries of their `allOf`.

    Nodes without another keyword are left out, unless `with_empty` is set.
    """
    seen: dict[Node, None] = {}
    waiting = list(schemas)[::-1]
    while waiting:
        schema = waiting.pop()
        node = _FALSE_SCHEMA if schema is False else schema
        if isinstance(node, Node) and node not in seen:
            seen[node] = None
            waiting += node.get("allOf", [])[::-1]
    return tuple(part for part in seen if with_empty or part.keys() - {"allOf"})


def _subschema_pairs(first: Node, second: Node) -> list[tuple[Node, Node]] | None:
    """Return the pairs of the nodes' subschemas, or None if the nodes differ in anything else."""
    if first.keys() != second.keys():
        return None
    pairs = []
    for key, value in first.items():
        if key in SINGLE_SCHEMA_KEYWORDS:
            pairs.append((value, second[key]))
        elif key in SCHEMA_MAP_KEYWORDS and value.keys() == second[key].keys():
            pairs += [(value[name], second[key][name]) for name in value]
        elif key in SCHEMA_LIST_KEYWORDS and len(value) == len(second[key]):
            pairs += zip(value, second[key], strict=True)
        elif value != second[key]:
            return None
    pairs = [(left, right) for left, right in pairs if left is not right]
    return pairs if all(isinstance(schema, Node) for pair in pairs for schema in pair) else None


def _describe_discriminators(tags: dict[str, set[str]]) -> str:
    named = [f"{excerpt(name)}: {min(values)}" for name, values in tags.items() if len(values) == 1]
    return f" with {', '.join(named)[:200]}" if named else ""


def _branches(node: Node) -> list[Subschema]:
    return node.get("anyOf") or node.get("oneOf") or []


def _select_keywords(node: Node, keywords: Iterable[str]) -> Node:
    return Node({key: node[key] for key in keywords if key in node})


def _nodes_evaluating_members(node: Node, keyword: str, *, certain: bool = False) -> _AllOfNodes:
    """Return the nodes that can exempt members from an `unevaluated…` keyword by evaluating them.

    With `certain`, return only the nodes that apply to every value.
    """
    if keyword not in node:
        return ()
    if certain:
        return _flatten_all_of(node.get("allOf", ()))
    reached = [node]
    seen = {node}
    for current in reached:
        new_children = [
            child
            for child in same_value_nodes(current)
            if child not in seen and child is not current.get("not")
        ]
        seen.update(new_children)
        reached += dict.fromkeys(new_children)
    return tuple(reached[1:])


def _relevant_nodes(reader: Node, writer: _AllOfNodes, keyword: str) -> _AllOfNodes:
    """Return the reader, the writer's parts, and the `_nodes_evaluating_members` of those parts."""
    return (
        reader,
        *writer,
        *(evaluator for part in writer for evaluator in _nodes_evaluating_members(part, keyword)),
    )


def _additional_properties(node: Node, *, is_reader: bool = False) -> Subschema:
    """Return the subschema for the properties that a node does not declare."""
    fallback: Subschema = node.get("unevaluatedProperties", True)
    for evaluator in _nodes_evaluating_members(node, "unevaluatedProperties", certain=is_reader):
        if "additionalProperties" in evaluator or "unevaluatedProperties" in evaluator:
            fallback = True
    return cast(Subschema, node.get("additionalProperties", fallback))


def _item_schema(node: Node, index: int, *, is_reader: bool = False) -> Subschema:
    """Return the subschema that a node applies to the array item at `index`."""
    fallback: Subschema = node.get("unevaluatedItems", True)
    for evaluator in (
        node,
        *_nodes_evaluating_members(node, "unevaluatedItems", certain=is_reader),
    ):
        evaluates_all = "items" in evaluator or (
            evaluator is not node and "unevaluatedItems" in evaluator
        )
        if evaluates_all or index < len(evaluator.get("prefixItems", ())):
            fallback = True
        if "contains" in evaluator and not is_reader:
            fallback = True
    prefix = node.get("prefixItems", ())
    return cast(Subschema, prefix[index] if index < len(prefix) else node.get("items", fallback))


def _enum_values(parts: Iterable[Node]) -> dict[str, Any] | None:
    """Return the values that every `enum` allows, or None if there is no `enum`."""
    enums = sorted((part["enum"] for part in parts if "enum" in part), key=len)
    if not enums:
        return None
    return {key: value for key, value in enums[0].items() if all(key in enum for enum in enums)}


def _type_of(value: Any) -> str:
    return _PYTHON_TYPES.get(type(value)) or ("integer" if value.is_integer() else "number")


def _allowed_types(parts: Iterable[Node]) -> set[str]:
    types = set(_TYPES)
    for part in parts:
        if "type" in part:
            allowed = set(part["type"])
            if "number" in part["type"]:
                allowed.add("integer")
            types &= allowed
    values = _enum_values(parts)
    if values is None:
        return types
    return types & {_type_of(value) for value in values.values()}


def _describe_types(types: set[str]) -> str:
    if len(types) == len(_TYPES):
        return "any type"
    named_types = types - {"integer"} if "number" in types else types
    return " or ".join(kind for kind in _TYPES if kind in named_types) or "nothing"


def _narrowed_type_problem(written: set[str], lost: set[str], allowed: set[str]) -> Incompatibility:
    return Incompatibility(
        "",
        f"the writer's schema allows {_describe_types(written)}, but the reader's schema "
        f"{_describe_types(allowed)}",
        f"allow {_describe_types(written | allowed)}, or use a new property",
        "TYPE_CHANGED" if lost == written else "TYPE_NARROWED",
        f"allow only {_describe_types(allowed)}, or use a new property",
    )


def _compare_enums(reader: Node, writer: _AllOfNodes, types: set[str]) -> _Incompatibilities:
    values = _enum_values(writer)
    if values is None and types <= {"null", "boolean"}:
        values = {identity(value): value for value in (None, True, False)}
    if values is None:
        yield _stricter_keyword_problem(reader, writer, "enum")
        return
    rejected_values = [
        v for key, v in values.items() if key not in reader["enum"] and _type_of(v) in types
    ]
    if rejected_values:
        rejected_text = ", ".join(map(excerpt, rejected_values[:10])) + ", …" * (
            len(rejected_values) > 10
        )
        yield Incompatibility(
            "",
            f"the writer's schema allows {rejected_text}, but the reader's schema does not",
            f"keep {rejected_text} among the values",
            "ENUM_ARRAY_NARROWED",
            f"leave {rejected_text} out",
        )


def _compare_numbers(reader: Node, writer: _AllOfNodes, types: set[str]) -> _Incompatibilities:
    for sign, inclusive, exclusive in (
        (1, "maximum", "exclusiveMaximum"),
        (-1, "minimum", "exclusiveMinimum"),
    ):
        # Of two equal bounds, the exclusive one is tighter and sorts first.
        keys = (exclusive, inclusive)
        writer_bounds = [
            (sign * part[k], k == inclusive) for part in writer for k in keys if k in part
        ]
        # The writer allows only integers, so each bound becomes an inclusive integer bound.
        if "number" not in types:
            writer_bounds = [
                (bound // 1 if closed else -(-bound // 1) - 1, True)
                for bound, closed in writer_bounds
            ]
        for key in keys:
            if key in reader and not any(
                writer_bound <= (sign * reader[key], key == inclusive)
                for writer_bound in writer_bounds
            ):
                yield _stricter_keyword_problem(reader, writer, key)
    if "multipleOf" in reader:
        factors = [part["multipleOf"] for part in writer if "multipleOf" in part]
        factors += [] if "number" in types else [1]
        if not any(is_multiple(factor, reader["multipleOf"]) for factor in factors):
            yield _stricter_keyword_problem(reader, writer, "multipleOf")


def _compare_size_bound(reader: Node, writer: _AllOfNodes, key: str) -> _Incompatibilities:
    sign = 1 if key.startswith("max") else -1
    writer_bounds = [part[key] for part in writer if key in part]
    if sign < 0:
        writer_bounds.append(0)  # every size has the implicit minimum 0
    if key in reader and not any(sign * bound <= sign * reader[key] for bound in writer_bounds):
        yield _stricter_keyword_problem(reader, writer, key)


def _stricter_keyword_problem(reader: Node, writer: _AllOfNodes, key: str) -> Incompatibility:
    def shown(value: Any) -> str:
        return f'"{key}"' + ("" if isinstance(value, dict) else f": {excerpt(value)}")

    code = "".join(f"_{letter}" if letter.isupper() else letter for letter in key).upper()
    writer_values = [part[key] for part in writer if key in part]
    if not writer_values:
        reason = f"the reader's schema has {shown(reader[key])}, but the writer's schema does not"
        return Incompatibility(
            "", reason, f'remove "{key}"', f"{code}_ADDED", f"keep {shown(reader[key])}"
        )
    if "MAX" in code:
        change = "DECREASED"
    elif "MIN" in code:
        change = "INCREASED"
    else:
        change = "CHANGED"
    return Incompatibility(
        "",
        f"{shown(reader[key])} of the reader's schema rejects values "
        f"that {shown(writer_values[0])} of the writer's schema allows",
        f"keep {shown(writer_values[0])}, or remove it",
        f"{code}_{change}",
        f"keep {shown(reader[key])}",
    )


def _property_added_problem(name: str) -> Incompatibility:
    return Incompatibility(
        f".{name[:200]}",
        "the reader's schema constrains the property, "
        "but the writer's schema allows other values under any name that it does not list",
        "give the property the schema {}, or set the subject's compatibility to FORWARD "
        "or its compatibilityPolicy to LENIENT; "
        'only an object with "additionalProperties": false can gain properties safely',
        "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        'keep the property, or set "additionalProperties": false',
    )


def _property_removed_problem(name: str) -> Incompatibility:
    return Incompatibility(
        f".{name[:200]}",
        "the writer's schema has the property, but the reader's schema forbids it",
        'keep the property, or allow "additionalProperties"',
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        "leave the property out, or set the subject's compatibility to BACKWARD",
    )
