"""The console's start page: health findings, dead letters, live plots and lagging groups.

A *finding* is a fault with its remedy, as `ottla doctor` reports it. *Dead letters* are records
that consumers could not process and that wait for a retry.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from broker.http.site.messages import DescribeHealth, DescribeLags, Health
from broker.http.site.samples import ClusterTrafficSample
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from broker.web.console.waiting_letters import DeadLetterCounter
from ottla.core.dead_letter_topics import source_topic
from ottla.core.identifiers import RETRY_GROUP_PREFIX
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.units import bytes_text

PLOT_WIDTH: Final = 300
PLOT_HEIGHT: Final = 100
PLOT_SECONDS_MIN: Final = 20.0
LAGGING_GROUPS_SHOWN_MAX: Final = 10
DEAD_LETTER_TOPICS_SHOWN_MAX: Final = 5
_DEAD_LETTER_COUNTER: Final = DeadLetterCounter()

# The lines of a plot, as SVG paths in a box of `PLOT_WIDTH` × `PLOT_HEIGHT`. This code does no I/O.


@dataclass(frozen=True, slots=True)
class PlotLine:
    name: str
    path: str
    latest: str


@dataclass(frozen=True, slots=True)
class Plot:
    """A line chart from 0 to the value that `top` labels. Its right edge is the latest sample."""

    title: str
    lines: tuple[PlotLine, ...]
    top: str
    seconds: float


def plot(
    title: str,
    samples: Sequence[ClusterTrafficSample],
    fields: Mapping[str, str],
    text: Callable[[float], str],
) -> Plot:
    """Plot the samples.

    `fields` maps the name of each line to a field of `ClusterTrafficSample`. A value of None leaves
    a gap.
    """
    series: dict[str, list[float | None]] = {
        name: [getattr(sample, field) for sample in samples] for name, field in fields.items()
    }
    top = _round_up_to_1_2_5(max((v for values in series.values() for v in values if v), default=1))
    end = samples[-1].taken_seconds if samples else 0.0
    seconds = max(PLOT_SECONDS_MIN, end - samples[0].taken_seconds if samples else 0.0)
    lines = []
    for name, values in series.items():
        path, is_drawing = [], False
        for sample, value in zip(samples, values, strict=True):
            if value is not None:
                x = PLOT_WIDTH * (1 - (end - sample.taken_seconds) / seconds)
                point = f"{x:.1f} {PLOT_HEIGHT * (1 - value / top):.1f}"
                path.append(f"L{point}" if is_drawing else f"M{point}h0")  # h0 draws a lone point
            is_drawing = value is not None
        latest = values[-1] if values else None
        lines.append(PlotLine(name, "".join(path), "–" if latest is None else text(latest)))
    return Plot(title, tuple(lines), text(top), seconds)


def _round_up_to_1_2_5(value: float) -> float:
    """Round up to the next of 1, 2, 5, 10, 20 and so on."""
    power = 10.0 ** max(0, math.floor(math.log10(value)))
    return next(step * power for step in (1, 2, 5, 10) if step * power >= value)


def show(request: PageRequest) -> TemplateView:
    user = request.user
    health, lags = user.node.call(DescribeHealth()), user.node.call(DescribeLags())
    topics = user.topics()
    internal = [topic for topic in topics if topic.internal]
    totals = [
        (group_id, sum(topics.values()))
        for group_id, topics in lags.by_group.items()
        if not group_id.startswith(RETRY_GROUP_PREFIX)  # it only marks retried letters
    ]
    lagging = heapq.nlargest(LAGGING_GROUPS_SHOWN_MAX, totals, key=lambda total: total[1])
    # A silent broker is unfenced but does not respond.
    is_silent = any(broker.state == "silent" for broker in health.brokers)
    lacks_coordinator = any(topic.offline for topic in internal)
    counts = _DEAD_LETTER_COUNTER.count(user, topics, can_read=not (is_silent or lacks_coordinator))
    waiting = sorted((count for count in counts if count.letters), key=lambda count: -count.letters)
    letter_topics = [topic.name for topic in topics if source_topic(topic.name)]
    readable = letter_topics and user.permitted(Operation.READ, ResourceType.TOPIC, letter_topics)
    return TemplateView(
        "overview.html",
        {
            "health": health,
            "letters": waiting[:DEAD_LETTER_TOPICS_SHOWN_MAX],
            "more_letter_topics": len(waiting[DEAD_LETTER_TOPICS_SHOWN_MAX:]),
            "uncounted_topics": sum(count.has_more and not count.letters for count in counts),
            "unreadable_topics": len(letter_topics) - len(readable),
            "live_brokers": _count_live_brokers(health),
            "topics": len(topics) - len(internal),
            "internal_topics": len(internal),
            # Internal partitions are included, to match the numbers in the health findings.
            "partitions": sum(topic.partitions for topic in topics),
            "internal_partitions": sum(topic.partitions for topic in internal),
            "groups": len(totals),
            "incomplete": {group_id for group_id, _ in totals}
            & (lags.incomplete | lags.with_hidden_topics),
            "may_lack_groups": lags.may_lack_groups or lacks_coordinator,
            "is_restricted": not all(
                user.may_describe(kind, "*") for kind in (ResourceType.TOPIC, ResourceType.GROUP)
            ),
            "plots": None if health.samples is None else [*_plots(health.samples)],
            "lagging": [total for total in lagging if total[1]],
        },
    )


def _count_live_brokers(health: Health) -> int | None:
    """Return how many brokers are up, or None if that is not known yet.

    Without a controller, nobody fences a dead broker, so only the brokers' responses count.
    """
    if health.controller_id is None and not health.is_checked:
        return None
    return sum(broker.state in ("up", "stopping") for broker in health.brokers)


def _plots(samples: Sequence[ClusterTrafficSample]) -> Iterator[Plot]:
    yield plot(
        "Records per second", samples, {"in": "records_in", "out": "records_out"}, "{:,.0f}".format
    )
    yield plot("Bytes per second", samples, {"in": "bytes_in", "out": "bytes_out"}, bytes_text)
    yield plot(
        "Latency of produce", samples, {"mean": "mean_ms", "p99": "p99_ms"}, "{:,.1f} ms".format
    )
    yield plot("Lag of all groups", samples, {"records": "lag"}, "{:,.0f}".format)


PAGES: Final = (PageDeclaration("/", "overview", show),)
