"""RESULTS.md and its plots from the results file. Pure but for `write`.

Figures are medians with the lowest and highest in brackets; a ratio is Ottla's figure by Kafka's,
and is in bold where Ottla is the better of the two.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from tests.benchmark.compare import statistics
from tests.benchmark.compare.kafka_system import HEAP, JVM, SETTINGS
from tests.benchmark.compare.samples import KAFKA, NAMES, OTTLA, Measure, Results
from tests.benchmark.compare.statistics import Spread

FAMILY_TITLES = {
    "start": "Start and idle",
    "produce": "Produce",
    "consume": "Consume",
    "latency": "End-to-end latency, 1 KB, acks=all, RF 3",
    "fail-over": "Fail-over",
    "connections": "Connections",
    "partitions": "Partitions",
    "groups": "Group rebalances",
    "share": "Share groups, 1 KB, acks=all, RF 3",
    "unclean-stop": "Restart after an unclean stop",
    "tls": "TLS",
    "topics": "Many topics",
    "sustained": "Sustained load, 1 KB, acks=all, RF 3",
}
FINDINGS = "FINDINGS.md"
"""Beside RESULTS.md, written by hand: what explains the figures, and each aim that is missed."""


def markdown(results: Results, plots: Iterable[str], findings: str) -> str:
    other = NAMES[results.other]
    parts = [
        f"# Ottla and {other} side by side\n",
        "`make bench-compare` writes this page; do not edit it. Each figure is the median of all "
        "rounds, with the lowest and the highest in brackets. A ratio is Ottla's figure divided by "
        f"{other}'s in the same round, and is **bold** where Ottla is better.\n",
        _conditions(results),
        f"## The aims\n\n{_aims(results)}" if results.other == KAFKA else "",
        findings,
        *[f"![{name}](plots/{name}.svg)\n" for name in plots],
    ]
    for family, title in FAMILY_TITLES.items():
        measures = [m for m in results.measures.values() if m.family == family]
        if measures:
            parts += [f"## {title}\n", _family_table(results, measures)]
    if results.failures:
        parts += ["## Not measured\n", *[f"- {failure}" for failure in results.failures], ""]
    if results.other == KAFKA:
        parts += ["## How it is measured\n", _method()]
    return "\n".join(part for part in parts if part)


def _conditions(results: Results) -> str:
    """One table line for all families that were measured under the same conditions."""
    together: dict[tuple[tuple[str, str], ...], list[str]] = {}
    for family, found in results.conditions.items():
        together.setdefault(tuple(found.items()), []).append(family)
    lines = []
    for conditions, families in together.items():
        said = "; ".join(f"{name} {value}" for name, value in conditions)
        lines.append(f"- {', '.join(families)}: {said}")
    return "\n".join(lines) + "\n"


def _aims(results: Results) -> str:
    """An aim with a unit is for Ottla's own figure, any other for the ratio."""
    rows = [["measure", "aim", "ratio or figure", "met"]]
    for measure in results.measures.values():
        found = statistics.ratio(results.samples, measure.key)
        if measure.aim is not None and found is not None:
            met = "yes" if statistics.aim_is_met(measure, found) else "no"
            rows.append([measure.title, _aim(measure), _spread(found), met])
        ours = statistics.values(results.samples, measure.key, OTTLA)
        if measure.limit is not None and ours is not None:
            met = "yes" if ours.median <= measure.limit else "no"
            limit = f"≤ {measure.limit:.3g} {measure.unit}"
            rows.append([measure.title, limit, f"{_spread(ours)} {measure.unit}", met])
    return table(rows)


def _aim(measure: Measure) -> str:
    return f"{'≤' if measure.lower_is_better else '≥'} {measure.aim:g}"


def _family_table(results: Results, measures: list[Measure]) -> str:
    rows = [["measure", "unit", "Ottla", NAMES[results.other], "ratio"]]
    for measure in measures:
        ours = statistics.values(results.samples, measure.key, OTTLA)
        theirs = statistics.values(results.samples, measure.key, results.other)
        rows.append(
            [
                measure.title,
                measure.unit,
                _spread(ours) if ours else "–",
                _spread(theirs) if theirs else "–",
                _ratio(results, measure),
            ]
        )
    return table(rows)


def _ratio(results: Results, measure: Measure) -> str:
    found = statistics.ratio(results.samples, measure.key)
    if found is None:
        return "–"
    is_better = found.median < 1 if measure.lower_is_better else found.median > 1
    text = _spread(found)
    return f"**{text}**" if is_better else text


def _spread(found: Spread) -> str:
    median, low, high = (figure(value) for value in (found.median, found.low, found.high))
    return median if low == high else f"{median} ({low}–{high})"


def figure(value: float) -> str:
    """Three digits that count."""
    if abs(value) >= 1_000:
        return f"{float(f'{value:.3g}'):,.0f}"
    if value == 0 or abs(value) >= 100:
        return f"{value:.0f}"
    return f"{value:#.3g}".rstrip(".")


def table(rows: list[list[str]]) -> str:
    head, *body = (f"| {' | '.join(row)} |" for row in rows)
    return "\n".join([head, "|" + "---|" * len(rows[0]), *body]) + "\n"


def _method() -> str:
    settings = ", ".join(f"`{key}={value}`" for key, value in SETTINGS.items())
    return f"""\
**Both systems**

- A system has three nodes on loopback. Each node is broker and controller in one process.
- Each round starts new nodes, and changes the order of the two systems.
- The clients share the machine's cores with the nodes.
- Topics have three partitions unless a line says otherwise.
- Both systems have `min.insync.replicas=2`, and let the page cache write to disk.

**Apache Kafka** runs from its Maven jars, and writes no log messages. Its storage is formatted
before the timed start. It has the settings of its config/server.properties and
bin/kafka-server-start.sh:

- heap: `{" ".join(HEAP)}`
- JVM: `{" ".join(JVM)}`
- settings: {settings}

**Ottla** runs with the defaults of `ottla up`. It prepares its storage during the timed start.

**Clients**

- ProducerPerformance, ConsumerPerformance and EndToEndLatency are Apache Kafka's own tools. They
  have 512 MiB of heap and the defaults of the Java clients (`batch.size=16384`, `linger.ms=5`)
  unless a line says otherwise.
- These tools measure the rate themselves. It includes the warm-up of their JVM, for both systems.
- librdkafka has its defaults unless a line says otherwise.
- Before the first measure, a producer sends 200 MB, so that Kafka's brokers have compiled their
  most used code.

**Measures**

- MB are 1,000,000 bytes of payload.
- Latency under load is measured by an open loop (tests/benchmark/compare/open_loop.py). The time at
  which each record is due is fixed in advance, and the record contains it. A delay of the sender or
  the broker therefore counts for every record that was due meanwhile.
- "Cold" means that the segments were synced and removed from the page cache
  (POSIX_FADV_DONTNEED).
- Memory is resident memory, including mapped files.
- CPU of the nodes is the user and system time of all three, divided by the payload. It includes the
  time until all replicas have all records.
- A failover ends when every partition of a topic has an acknowledged record that was sent after the
  kill. Kafka's controller notices a dead broker after `broker.session.timeout.ms` (9 s by default).
- [docs/comparing.md](../../docs/comparing.md) describes the idle and slow connections, the share
  group, and the sustained load.
"""


def summary(results: Results, families: Iterable[str]) -> list[str]:
    """The measures of these families with their ratios, a line each, for a terminal."""
    names = set(families)
    measures = [measure for measure in results.measures.values() if measure.family in names]
    width = max((len(measure.title) for measure in measures), default=0)
    lines = []
    for measure in measures:
        found = statistics.ratio(results.samples, measure.key)
        aim = "" if measure.aim is None or results.other != KAFKA else f"  aim {_aim(measure)}"
        ours, theirs = (
            _spread(spread) if spread else "–"
            for spread in (
                statistics.values(results.samples, measure.key, system)
                for system in (OTTLA, results.other)
            )
        )
        ratio = _spread(found) if found else "–"
        lines.append(
            f"{measure.title:{width}}  Ottla {ours}  {results.other.title()} {theirs} "
            f"{measure.unit}  ratio {ratio}{aim}"
        )
    return lines + results.failures


def write(results: Results, folder: Path) -> Path:
    """RESULTS.md in `folder`, and its plots in plots/ there; needs matplotlib."""
    from tests.benchmark.compare import plots

    names = plots.write(results, folder / "plots")
    findings = folder / FINDINGS
    text = markdown(results, names, findings.read_text("utf-8") if findings.exists() else "")
    file = folder / "RESULTS.md"
    file.write_text(text, "utf-8")
    return file
