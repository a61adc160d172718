"""Reads and writes the JSON in which Avro schemas and JSON Schemas are written. Pure."""

from __future__ import annotations

import json
import math
import re
from typing import Any, Final

from ottla.schemas.formats import NESTING_MAX, InvalidSchema

# The pattern also matches an unterminated string or comment. Otherwise the search would take
# quadratic time on such a text.
_STRING_OR_COMMENT: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?|//[^\n]*|/\*.*?(?:\*/|\Z)', re.S)
_NOT_LINE_END: Final = re.compile(r"[^\n]")


def load(text: str, *, comments: bool = False) -> Any:
    """Parse the JSON of a schema.

    Raises InvalidSchema. With `comments`, the text may contain comments. Avro's tools for Java
    accept them, so files often have them.
    """
    too_deep = InvalidSchema(f"the schema is nested more than {NESTING_MAX} levels deep")
    if comments and ("//" in text or "/*" in text):
        text = _STRING_OR_COMMENT.sub(_blank_comment, text)
    try:
        document = json.loads(
            text, parse_float=_parse_finite_float, parse_constant=_parse_finite_float
        )
        dump(document).encode()
    except RecursionError:
        raise too_deep from None
    except UnicodeError:
        raise InvalidSchema("the schema contains half of a surrogate pair") from None
    except ValueError as error:
        raise InvalidSchema(f"the schema is not JSON: {str(error)[:200]}") from None
    level = [document]
    for _ in range(NESTING_MAX + 1):
        containers = [value for value in level if isinstance(value, dict | list)]
        if not containers:
            return document
        level = [
            v
            for container in containers
            for v in (container.values() if type(container) is dict else container)
        ]
    raise too_deep


def refuse_repeated_keys(text: str) -> None:
    """Raise InvalidSchema if an object has two different values for one key.

    `load` accepts such a text, and drops one of the values.
    """

    def to_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        json_object: dict[str, Any] = {}
        for key, value in pairs:
            if key in json_object and json_object[key] != value:
                raise InvalidSchema(f"an object has two values for {excerpt(key)}; remove one")
            json_object[key] = value
        return json_object

    text = _STRING_OR_COMMENT.sub(_blank_comment, text.removeprefix("\ufeff"))
    json.loads(text, object_pairs_hook=to_object)


def dump(document: Any, *, sort: bool = False) -> str:
    return json.dumps(document, ensure_ascii=False, separators=(",", ":"), sort_keys=sort)


def excerpt(value: Any) -> str:
    """Return the start of a value, for a message.

    The cost does not depend on a container's size.
    """
    if isinstance(value, dict | list) and value:
        return "an object" if isinstance(value, dict) else "an array"
    if isinstance(value, str) and len(value) > 80:
        value = value[:80] + "…"
    text = dump(value) if isinstance(value, str | bool | None) else str(value)[:80]
    return text.encode(errors="replace").decode()


def _blank_comment(match: re.Match[str]) -> str:
    return match[0] if match[0][0] == '"' else _NOT_LINE_END.sub(" ", match[0])


def _parse_finite_float(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text[:40]} is not a finite number")
    return number
