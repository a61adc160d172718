"""Renders the console's Jinja templates as HTML.

Every value is escaped. Control characters in users' text are shown as escape sequences, so that
they cannot hide or reorder other text.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import jinja2
from markupsafe import Markup, escape

from broker.web.console.page import link
from ottla import __version__
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.units import bytes_text, exact_bytes_text, setting_text, time_text

TEMPLATES_FOLDER: Final = Path(__file__).parent / "templates"
TEMPLATE_VALUE_CHARACTERS_MAX: Final = 2_048
"""The most characters of one value in a template. Longer texts are passed in pieces."""

_INVISIBLE_CHARACTERS: Final = re.compile(
    "[\0-\b\v\f\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
)
"""Control characters, and those that reorder the text around them."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_UNKNOWN_VALUE_TEXT: Final = "–"


class Renderer:
    def __init__(self) -> None:
        self._environment = jinja2.Environment(
            loader=jinja2.FileSystemLoader(TEMPLATES_FOLDER),
            autoescape=True,
            auto_reload=False,
            undefined=jinja2.StrictUndefined,
            finalize=_make_displayable,
            trim_blocks=True,
            lstrip_blocks=True,
        )
        self._environment.globals |= {
            "link": link,
            "random_id": secrets.token_hex,
            "setting_text": setting_text,
            "version": __version__,
            "Operation": Operation,
            "ResourceType": ResourceType,
        }
        self._environment.filters |= {
            "count": _format_count,
            "typed": escape,  # escaped, but otherwise unchanged: for URLs and for input
            "size": lambda size: _UNKNOWN_VALUE_TEXT if size is None else bytes_text(size),
            "exact_size": exact_bytes_text,  # for limits
            "time": _format_time,
            "time_element": _time_element,
            "duration": time_text,
            "ids": lambda ids: ", ".join(map(str, ids)) or _UNKNOWN_VALUE_TEXT,
            "word": lambda value: value.name.lower().replace("_", "-"),
        }

    def render(self, name: str, values: Mapping[str, Any]) -> bytes:
        return self._environment.get_template(name).render(values).encode()


def _make_displayable(value: object) -> object:
    """Show None as a dash, shorten a long text, and escape its control characters."""
    if not isinstance(value, str) or isinstance(value, Markup):
        return _UNKNOWN_VALUE_TEXT if value is None else value
    if len(value) > TEMPLATE_VALUE_CHARACTERS_MAX:
        value = value[:TEMPLATE_VALUE_CHARACTERS_MAX] + "…"
    return _INVISIBLE_CHARACTERS.sub(lambda found: ascii(found[0])[1:-1], value)


def _format_count(value: float | None) -> str:
    return _UNKNOWN_VALUE_TEXT if value is None else f"{value:,.0f}"


def _format_time(timestamp_ms: object) -> str:
    if not isinstance(timestamp_ms, int) or timestamp_ms < 0:
        return _UNKNOWN_VALUE_TEXT
    try:
        moment = _EPOCH + timedelta(milliseconds=timestamp_ms)
    except OverflowError:
        return f"{timestamp_ms} ms after 1970"
    return moment.isoformat(" ", "milliseconds").removesuffix("+00:00") + " UTC"


def _time_element(timestamp_ms: object, *, with_zone: bool = True) -> str:
    """Return a <time> element, which console.js can show in local time."""
    text = _format_time(timestamp_ms)
    bare = text.removesuffix(" UTC")
    if bare == text:
        return text
    element = Markup('<time datetime="{}Z">{}</time>')
    return element.format(bare.replace(" ", "T"), text if with_zone else bare)
