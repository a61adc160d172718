"""Parses the YAML file of `ottla apply` into nodes that carry their line number, for error
messages. This module does no I/O.

Scalars stay text, so topics named `no`, `010` or `1.10` keep their names. A repeated key is an
error. Errors never quote a line, which could contain a password.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import Final

import yaml

from ottla.core.configs.config_spec import shown
from ottla.core.errors import ConfigError
from ottla.core.text.similar_names import did_you_mean

DEPTH_MAX: Final = 20
CHARACTERS_MAX: Final = 8_000_000
VALUES_MAX: Final = 500_000
"""The most values in a file, inclusive. An alias counts as all values of its anchor, since the
reader visits them again.
"""
_SPLIT_ADVICE: Final = "split it into several files"
_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_NULL_SPELLINGS: Final = ("", "~", "null", "Null", "NULL")
PASTED_CHARACTERS: Final = tuple("\u00a0\u200b\ufeff“”‘’")
"""Characters that look like indentation or quotes, and often come from pasted text.

A key that begins with one of them is rejected unless it is in plain quotes.
"""
_SYNTAX_ADVICE_BY_PATTERN: Final = {
    "^ *[\t\u00a0]": "indent with plain spaces, not with tabs or no-break spaces",
    "[:-]\u00a0": "replace the no-break space with a plain space",
    "^ *```": "remove the lines with ```",
    "^ *//": "begin a comment with #, not with //",
}
"""Maps a regular expression to advice.

The advice is shown if the expression matches the line with a YAML syntax error, or the line above
it.
"""
_JSON_ONLY_PATTERN: Final = re.compile(
    r"\\\\|\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|[\x7f-\x9f\u2028\u2029\ufffe\uffff]"
)
"""Matches what YAML refuses or changes in a string of JSON: an escaped surrogate pair, or a
character that is a control or a line end for YAML. An escaped backslash matches too, so that its
second half begins no escape.
"""


@dataclass(frozen=True, slots=True)
class Node:
    """A YAML value with its file and line. A value in a mapping carries the line of its key."""

    value: dict[str, Node] | list[Node] | str | None
    file: str
    line: int

    def with_file_and_line(self, text: str) -> str:
        """Return `text` with the file and the line of this node in front."""
        return f"{self.file}, line {self.line}: {text}"

    def error(self, text: str) -> ConfigError:
        return ConfigError(self.with_file_and_line(text))

    def mapping(self, known: Collection[str] | None = None) -> dict[str, Node]:
        """Return the entries of a mapping. Raises ConfigError for a key that is not in `known`."""
        if self.value is None:
            return {}
        if not isinstance(self.value, dict):
            raise self.error("expected entries such as 'key: value', with a space after the colon")
        for key, node in self.value.items():
            if known is not None and key not in known:
                raise node.error(_unknown_key_message(key, known))
        return self.value

    def sequence(self) -> list[Node]:
        if isinstance(self.value, dict | str):
            raise self.error("expected a list, such as [a, b] or lines that begin with '- '")
        return self.value or []

    def text(self) -> str:
        if self.value is None:
            raise self.error("the value is missing")
        if not isinstance(self.value, str):
            raise self.error("expected a single value; if it is one, put it in quotes")
        return self.value

    def count(self, maximum: int) -> int:
        """Return the value as a whole number from 1 to `maximum`."""
        text = self.text().strip()
        if not re.fullmatch("[1-9][0-9]{0,9}", text) or int(text) > maximum:
            raise self.error(f"expected a whole number from 1 to {maximum}, not '{shown(text)}'")
        return int(text)

    def choice(self, choices: Collection[str]) -> str:
        """Return the choice that equals the text, ignoring case."""
        for choice in choices:
            if choice.lower() == self.text().lower():
                return choice
        raise self.error(f"expected one of {', '.join(choices)}, not '{shown(self.text())}'")

    def is_true(self) -> bool:
        return self.choice(("true", "false")) == "true"


def _unknown_key_message(key: str, known: Collection[str]) -> str:
    word = re.split("[:= ]", key)[0]  # the rest may be a password
    if word in known:
        return f"write a colon and a space after '{word}'"
    if question := did_you_mean(word.lower(), known, quote="'"):
        advice = question
    elif len(known) <= 12:
        advice = f"the keys at this level are {', '.join(known)}"
    else:
        advice = "'ottla config describe --all' lists the settings that can be changed"
    return f"unknown key '{shown(word)}'; {advice}"


def parse_yaml(text: str, file: str) -> tuple[Node, bool]:
    """Return the only document, and whether it ends with the marker `...`."""
    if len(text) > CHARACTERS_MAX:
        raise ConfigError(f"{file} has more than {CHARACTERS_MAX:,} characters; {_SPLIT_ADVICE}")
    root, has_end_marker = Node(None, file, 1), False
    try:
        events = yaml.parse(_with_yaml_escapes(text), _LOADER)
        composer = _Composer(events, file)
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                node, end = composer.document(), next(events)
                if node.value is None:
                    continue
                if root.value is not None:
                    raise node.error("a second document begins here; merge it with the first")
                root, has_end_marker = node, getattr(end, "explicit", False)
    except yaml.MarkedYAMLError as error:
        lines = text.split("\n")
        index = min(error.problem_mark.line if error.problem_mark else 0, len(lines) - 1)
        problem = f"this is not valid YAML: {error.problem}"
        for number in (index, max(0, index - 1)):
            for pattern, cause in _SYNTAX_ADVICE_BY_PATTERN.items():
                if re.search(pattern, lines[number]):
                    raise Node(None, file, number + 1).error(f"{cause} ({problem})") from None
        if error.context_mark and error.context_mark.line != index:
            problem += f", {error.context} from line {error.context_mark.line + 1}"
        raise Node(None, file, index + 1).error(problem) from None
    except yaml.reader.ReaderError as error:
        line = text.partition(chr(error.character))[0].count("\n") + 1
        raise Node(None, file, line).error(
            f"remove the character U+{error.character:04X}"
        ) from None
    return root, has_end_marker


def _with_yaml_escapes(text: str) -> str:
    """Return JSON as YAML with the same strings and lines. Any other text stays unchanged."""

    def escape(found: re.Match[str]) -> str:
        character = json.loads(f'"{found[0]}"')
        return f"\\U{ord(character):08x}"

    try:
        json.loads(text)
    except ValueError, RecursionError:
        return text
    return _JSON_ONLY_PATTERN.sub(escape, text)


class _Composer:
    """Builds the nodes of one file. An alias shares the nodes of its anchor."""

    def __init__(self, events: Iterator[yaml.Event], file: str) -> None:
        self._events = events
        self._file = file
        self._anchors: dict[str | None, tuple[Node, int]] = {}
        """For each anchor, its node and the number of values in that node."""
        self._value_count = 0

    def document(self) -> Node:
        self._anchors.clear()
        return self.node(next(self._events), 0)

    def node(self, event: yaml.Event, depth: int) -> Node:
        node = self._empty_node_at(event)
        if depth > DEPTH_MAX:
            raise node.error(f"more than {DEPTH_MAX} levels are nested")
        if getattr(event, "tag", None) not in (None, "tag:yaml.org,2002:str"):
            raise node.error("tags are not supported; put text that begins with ! in quotes")
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise node.error("no anchor above has the name of this alias")
            anchored, count = self._anchors[event.anchor]
            self._count_values(count, node)
            return anchored
        count_before = self._value_count
        self._count_values(1, node)
        if isinstance(event, yaml.ScalarEvent):
            if event.style or event.value not in _NULL_SPELLINGS:
                node = replace(node, value=event.value)
        elif isinstance(event, yaml.SequenceStartEvent):
            node = replace(node, value=[self.node(child, depth + 1) for child in self._children()])
        else:
            node = replace(node, value=self._mapping(depth))
        self._anchors[getattr(event, "anchor", None)] = node, self._value_count - count_before
        return node

    def _count_values(self, count: int, place: Node) -> None:
        self._value_count += count
        if self._value_count > VALUES_MAX:
            raise place.error(f"the file has more than {VALUES_MAX:,} values; {_SPLIT_ADVICE}")

    def _mapping(self, depth: int) -> dict[str, Node]:
        explicit: dict[str, Node] = {}
        merged: dict[str, Node] = {}
        for key in self._children():
            location = self._empty_node_at(key)
            if not isinstance(key, yaml.ScalarEvent) or not key.value:
                raise location.error("expected a name before the colon")
            if not key.style and key.value.startswith(PASTED_CHARACTERS):
                raise location.error(
                    f"replace U+{ord(key.value[0]):04X} with a plain space or quote"
                )
            node = replace(self.node(next(self._events), depth + 1), line=location.line)
            # YAML's merge key copies the entries of other mappings. Explicit keys take precedence.
            if key.value == "<<" and not key.style:
                for source in node.value if isinstance(node.value, list) else [node]:
                    for name, value in source.mapping().items():
                        merged.setdefault(name, value)
            elif key.value in explicit:
                raise location.error(
                    f"'{shown(key.value)}' is in line {explicit[key.value].line} already"
                )
            else:
                explicit[key.value] = node
        return merged | explicit

    def _children(self) -> Iterator[yaml.Event]:
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            yield event

    def _empty_node_at(self, event: yaml.Event) -> Node:
        return Node(None, self._file, event.start_mark.line + 1 if event.start_mark else 1)
