"""Draws bar charts as SVG. The same figures always produce the same bytes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape
from statistics import median

from docs.generator.results import Figure

_WIDTH, _MARGIN, _BARS_X, _BAR_LENGTH_MAX = 720, 14, 330, 240
_LINE_HEIGHT, _GAP = 17, 9
_COLOURS = {"Ottla": "#17698a", "Kafka": "#e0a063"}


def bar_chart(title: str, figures: Sequence[Figure]) -> str:
    """Return an SVG chart of the figures' medians. If units differ, each row has its own scale.

    The chart has its own background, so it is legible on light and dark pages.
    """
    has_one_scale = len({figure.unit for figure in figures}) == 1
    parts = [_text(_MARGIN, _MARGIN, title, ' font-weight="bold"')]
    if any(figure.shows_kafka for figure in figures):
        for x, system in zip((_WIDTH - 140, _WIDTH - 70), _COLOURS, strict=True):
            parts.append(_bar(x, _MARGIN, 14, system, system))
    y = _MARGIN + 2 * _LINE_HEIGHT
    for figure in figures:
        scaled_with = figures if has_one_scale else [figure]
        largest = max(value for other in scaled_with for _, value, _ in _bars(other)) or 1
        parts.append(_text(_BARS_X - _GAP, y, figure.row.replace("`", ""), ' text-anchor="end"'))
        for system, value, label in _bars(figure):
            length = max(1, round(_BAR_LENGTH_MAX * value / largest))
            parts.append(_bar(_BARS_X, y, length, system, label))
            y += _LINE_HEIGHT
        y += _GAP
    size = f'width="{_WIDTH}" height="{y}"'
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {_WIDTH} {y}" '
        'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">',
        f'<rect {size} rx="6" fill="#f6f8fa"/>',
        *parts,
        "</svg>\n",
    ]
    return "\n".join(lines)


def _bars(figure: Figure) -> Iterator[tuple[str, float, str]]:
    ottla, kafka = figure.cells(ranges=False)
    yield "Ottla", median(figure.ottla), ottla
    if figure.shows_kafka:
        yield "Kafka", median(figure.kafka), kafka


def _bar(x: int, y: int, length: int, system: str, label: str) -> str:
    bar = f'<rect x="{x}" y="{y}" width="{length}" height="14" fill="{_COLOURS[system]}"/>'
    return bar + _text(x + length + 5, y, label)


def _text(x: int, top: int, text: str, attributes: str = "") -> str:
    return f'<text x="{x}" y="{top + 12}"{attributes}>{escape(text)}</text>'
