"""How a page of the console is declared, what it receives, and what it returns."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlencode

from broker.http.routes import CONSOLE_PATH
from broker.http.site.messages import Settings
from broker.http.site.problems import Problem
from broker.web.exchange import Exchange
from broker.web.records.schemas import Schemas
from broker.web.records.writing import IdempotentRecordWriter
from broker.web.user_request import UserRequest
from ottla.core.security.acls import Operation, ResourceType

ROWS_PER_PAGE: Final = 100
FORM_BYTES_MAX: Final = 64 * 1024
_console_url_prefix = CONSOLE_PATH
"""What every URL of the console begins with. A web process has one base path."""


@dataclass(frozen=True, slots=True)
class ConsoleServices:
    """The settings and services that all pages of the console share."""

    settings: Settings
    schemas: Schemas
    writer: IdempotentRecordWriter
    serve_registry: Callable[[Exchange], None]


@dataclass(frozen=True, slots=True)
class TablePage[T]:
    """One page of a list. `first` counts from 1."""

    rows: Sequence[T]
    first: int
    total: int
    earlier_url: str | None
    later_url: str | None
    sort_urls: Mapping[str, str]
    """The URL that sorts by each sortable column, by the column's heading."""
    sorted_by: Mapping[str, str]
    """The heading of the sorted column, mapped to "ascending" or "descending"."""


@dataclass(frozen=True, slots=True)
class PageRequest:
    """A request for a page. `form` is empty unless the user has sent one."""

    user: UserRequest
    shared: ConsoleServices
    url: str
    """The path of the page's URL, without the query."""
    path: Mapping[str, str]
    """The decoded values of the `{name}` segments in the page's path."""
    query: Mapping[str, str]
    form: Mapping[str, str]

    def link(self, **changes: object) -> str:
        """Return the URL of this page with other values in its query. A value of None removes a
        field.
        """
        return link(
            self.url.removeprefix(_console_url_prefix), **{**self.query, "done": None, **changes}
        )

    def topic_link(self, name: str, /, **query: object) -> str:
        """Return the URL of a topic's records, or of its partitions if the user may not read it."""
        may_read = self.user.may(Operation.READ, ResourceType.TOPIC, name)
        return link(f"/topics/{name}/records" if may_read else f"/topics/{name}", **query)

    def paginate[T](
        self,
        rows: Sequence[T],
        size: int = ROWS_PER_PAGE,
        sortable: Mapping[str, Callable[[T], Any]] | None = None,
    ) -> TablePage[T]:
        """Return the page of `rows` that the query names, in the order that the query names.

        `sortable` maps each column heading, as the template macro `parts.table` receives it, to a
        function that returns a row's sort key. The first column is the default order. A heading
        that begins with "#", such as "#Lag", is numeric and sorts descending at first. A key of
        None always sorts last.
        """
        sort_urls, sorted_by = {}, {}
        if sortable:
            names = {heading: heading.lstrip("#").lower().replace(" ", "-") for heading in sortable}
            default_heading = next(iter(names))
            sort_heading = next(
                (heading for heading in names if names[heading] == self.query.get("sort")),
                default_heading,
            )
            is_reversed = "reverse" in self.query
            is_descending = sort_heading.startswith("#") != is_reversed
            # The sort is stable, so the first column breaks ties.
            rows = _sort_none_last(
                _sort_none_last(rows, sortable[default_heading], False),
                sortable[sort_heading],
                is_descending,
            )
            sorted_by[sort_heading] = "descending" if is_descending else "ascending"
            for heading, name in names.items():
                reverse = "on" if heading == sort_heading and not is_reversed else None
                sort_urls[heading] = self.link(sort=name, reverse=reverse, page=None)
        last_page = max(1, -(-len(rows) // size))
        page = min(max(parse_number(self.query.get("page", ""), "the page") or 1, 1), last_page)
        start = (page - 1) * size
        return TablePage(
            rows[start : start + size],
            start + 1,
            len(rows),
            self.link(page=page - 1) if page > 1 else None,
            self.link(page=page + 1) if page < last_page else None,
            sort_urls,
            sorted_by,
        )


def _sort_none_last[T](
    rows: Sequence[T], value_of: Callable[[T], Any], is_descending: bool
) -> list[T]:
    rows_with_value = sorted(
        (row for row in rows if value_of(row) is not None), key=value_of, reverse=is_descending
    )
    return rows_with_value + [row for row in rows if value_of(row) is None]


@dataclass(frozen=True, slots=True)
class TemplateView:
    """A template with its values."""

    template: str
    values: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Redirect:
    url: str


@dataclass(frozen=True, slots=True)
class Download:
    data: bytes | Iterator[bytes]
    file_name: str


PageResult = TemplateView | Redirect | Download


@dataclass(frozen=True, slots=True)
class PageDeclaration:
    """The declaration of a page of the console.

    `actions` serve the forms of the page, by the value of their field `action`. If an action fails,
    the page is shown with the error and the user's input.
    """

    path: str
    section: str
    """The entry of the navigation menu that this page belongs to."""
    show: Callable[[PageRequest], PageResult]
    actions: Mapping[str, Callable[[PageRequest], PageResult]] = field(default_factory=dict)
    form_bytes_max: int = FORM_BYTES_MAX


def set_base_path(base_path: str) -> None:
    global _console_url_prefix
    _console_url_prefix = base_path + CONSOLE_PATH


def link(path: str, /, **query: object) -> str:
    """Return the URL of a page. Empty values are left out of the query."""
    nonempty_query = {name: value for name, value in query.items() if value not in (None, "")}
    return _console_url_prefix + path + ("?" + urlencode(nonempty_query) if nonempty_query else "")


def parse_number(text: str, what: str) -> int | None:
    """Parse a whole number that fits 31 bits. Returns None if the text is empty."""
    text = text.strip()
    if not text:
        return None
    if not (text.isascii() and text.isdigit() and len(text) <= 9):
        raise Problem(422, f"{what} has to be a whole number below a billion, not '{text}'")
    return int(text)
