"""Parses and suggests the JSON paths that the console's list of records shows as columns."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, Final

from broker.http.site.problems import Problem
from ottla.tools.search import Shown
from ottla.tools.search.json_path import QUOTED_NAME, Step, parse_path
from ottla.tools.search.json_text import parse

COLUMNS_MAX: Final = 8
SUGGESTED_COLUMNS_MAX: Final = 30
_VALUES_SAMPLED_FOR_COLUMNS: Final = 10
_PATH_CHARACTERS_MAX: Final = 60


def parse_columns(text: str) -> dict[str, tuple[Step, ...]]:
    """Parse a list of paths that are separated by commas. Raises Problem or ConfigError."""
    paths = [path.strip() for path in re.findall(rf"(?:{QUOTED_NAME}|[^,])+", text) if path.strip()]
    if len(paths) > COLUMNS_MAX:
        raise Problem(422, f"choose at most {COLUMNS_MAX} columns, not {len(paths)}")
    return {path: parse_path(path) for path in paths}


def suggest_columns(values: Iterable[Shown]) -> list[str]:
    """Return the paths that occur in the first values, outer fields first."""
    sampled = islice(
        (parse(value.source) for value in values if value.is_json), _VALUES_SAMPLED_FOR_COLUMNS
    )
    paths = (
        path for value in sampled for path in islice(_leaf_paths(value), SUGGESTED_COLUMNS_MAX)
    )
    return [*dict.fromkeys(paths)][:SUGGESTED_COLUMNS_MAX]


def _leaf_paths(document: Any) -> Iterator[str]:
    pending = deque([("", document)])
    while pending:
        path, value = pending.popleft()
        if len(path) > _PATH_CHARACTERS_MAX:
            continue
        if isinstance(value, dict):
            for name, inner in islice(value.items(), SUGGESTED_COLUMNS_MAX):
                if re.fullmatch(r"[-@\w]+", name):
                    pending.append((f"{path}.{name}", inner))
                elif name.isprintable() and '"' not in name:
                    pending.append((f'{path}["{name}"]', inner))
        elif isinstance(value, list):
            pending += [(f"{path}[*]", element) for element in value[:1]]
        elif path:
            yield path.removeprefix(".")
