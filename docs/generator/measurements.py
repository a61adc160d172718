"""Generates docs/reference/measurements.md, its plots and the README's figures from results.

In measurements.md.in, `{{ NAME }}` stands for the table of NAME.json, and `{{ NAME.svg }}` for a
plot. `{{ origin }}`, `{{ campaigns }}` and `{{ runs }}` combine several files. An absent result is
left out.
NAME-interpreted.json adds a column to the table of NAME.json, with the figures that differ.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from statistics import median

from docs.generator.lasting_faults import lasting_faults_table, load_rows
from docs.generator.plots import bar_chart
from docs.generator.results import (
    INTERPRETED,
    INTERPRETED_SUFFIX,
    OTTLA,
    Figure,
    Result,
    figure_table,
)
from docs.generator.tables import table

TEMPLATE = Path(__file__).with_name("measurements.md.in")
PAGE = "docs/reference/measurements.md"
README_ROWS = (
    "start to the first acknowledged record",
    "memory of an idle node",
    "writes resume after `kill -9` of a leader",
    "produce records of 100 bytes, sustained",
    "consume records of 100 bytes",
    "produce, librdkafka",
    "requests on 1,000 connections",
    "p99 latency at 5,000 records/s",
    "median delay beside a compacted topic",
)
"""The rows of the comparison that need no explanation."""
PLOT_ROWS = (*README_ROWS, "a backlog is moved to another broker")
_SERVICES_PLOT_SUFFIX = ": median latency"
_DIFFERENCE_MIN = 0.1
"""An interpreted figure is shown only if its median differs by more than this share."""
Results = Mapping[str, Result]


def render_measurement_files(results: Results, readme: str) -> dict[str, str]:
    """Return the text of each generated file, by its path in the repository."""
    plots = {
        "comparison.svg": (
            "Beside Kafka: longer is better for rates, shorter for time and memory",
            _figures_for_rows(results, PLOT_ROWS),
        ),
        "services.svg": (
            "Median latency of 20 services",
            [
                replace(figure, row=figure.row.removesuffix(_SERVICES_PLOT_SUFFIX))
                for figure in _figures(results, "services")
                if figure.row.endswith(_SERVICES_PLOT_SUFFIX)
            ],
        ),
        "connections.svg": ("Produce requests of 1 KB", _figures(results, "connections")),
        "scaling.svg": (
            "Throughput of brokers that each have a small share of a core",
            [
                replace(figure, column=OTTLA)
                for figure in _figures(results, "scale")
                if figure.column == "throughput"
            ],
        ),
    }
    files = {"README.md": _update_readme(results, readme)}
    origins = Counter(map(_release_and_hardware, results.values()))
    usual = max(origins, key=origins.__getitem__, default="")
    blocks = {"origin": f"Unless a table says otherwise, it measures {usual}.\n" if usual else ""}
    for name, result in results.items():
        text = figure_table([*result.figures, *_interpreted_figures(results, name)])
        origin = _release_and_hardware(result)
        blocks[name] = text if origin == usual else f"{text}\n*{origin}.*\n"
    blocks |= {"campaigns": _campaigns_table(results), "runs": _runs_tables(results)}
    blocks["lasting-faults"] = lasting_faults_table(load_rows("ottla"), load_rows("kafka"))
    for name, (title, figures) in plots.items():
        if figures:
            files[f"docs/reference/plots/{name}"] = bar_chart(title, figures)
            blocks[name] = f"![{title}](plots/{name})\n"
    template = TEMPLATE.read_text("utf-8")
    page = re.sub(r"\{\{ (.+?) \}\}\n", lambda match: blocks.get(match[1], ""), template)
    return files | {PAGE: re.sub(r"\n{3,}", "\n\n", page).rstrip() + "\n"}


def _release_and_hardware(result: Result) -> str:
    return f"Ottla {result.release}, {result.form}, on {result.hardware}"


def _interpreted_figures(results: Results, name: str) -> list[Figure]:
    """Return the figures that differ in an interpreted repetition of the same release."""
    repeated = results.get(name + INTERPRETED_SUFFIX)
    if repeated is None or repeated.release != results[name].release:
        return []
    compiled = {
        figure.row: figure.values for figure in results[name].figures if figure.column == OTTLA
    }
    return [
        replace(figure, column=INTERPRETED)
        for figure in repeated.figures
        if figure.column == OTTLA
        and figure.row in compiled
        and _differs(figure.values, compiled[figure.row])
    ]


def _differs(rounds: list[float], others: list[float]) -> bool:
    """Return whether the medians differ enough, and the ranges do not overlap."""
    is_apart = max(rounds) < min(others) or max(others) < min(rounds)
    return is_apart and abs(median(rounds) - median(others)) > _DIFFERENCE_MIN * median(others)


def _figures(results: Results, name: str) -> list[Figure]:
    return results[name].figures if name in results else []


def _figures_for_rows(results: Results, rows: tuple[str, ...]) -> list[Figure]:
    names = (name for name in results if not name.endswith(INTERPRETED_SUFFIX))
    figures = [figure for name in names for figure in results[name].figures]
    return [figure for row in rows for figure in figures if figure.row == row]


def _update_readme(results: Results, readme: str) -> str:
    """Replace the text between `<!-- comparison -->` and `<!-- /comparison -->`."""
    rows = _figures_for_rows(results, README_ROWS)
    sources = {
        f"{_release_and_hardware(result)}, with {result.software[0]}"
        for result in results.values()
        if any(row in result.figures for row in rows)
    }
    differing = [
        figure
        for name in results
        for figure in _interpreted_figures(results, name)
        if figure.row in README_ROWS
    ]
    text = f"\n{figure_table([*rows, *differing], ranges=False)}\n{'; '.join(sorted(sources))}.\n\n"
    before, after = re.split(
        r"(?s)(?<=<!-- comparison -->\n).*(?=<!-- /comparison -->)", readme, maxsplit=1
    )
    return before + (text if rows else "") + after


def _campaigns_table(results: Results) -> str:
    rows = [
        {"campaign": f"`{name}`"} | result.row for name, result in results.items() if result.row
    ]
    return table([*rows[0]], [[*row.values()] for row in rows]) if rows else ""


def _runs_tables(results: Results) -> str:
    """Return the tables of benchmark runs, one for each release and machine."""
    machines: dict[str, dict[tuple[str, str, str], list[str]]] = {}
    for result in results.values():
        runs = machines.setdefault(_release_and_hardware(result), {})
        # One run can write several results, each with the software that it used.
        software = runs.setdefault((f"`{result.command}`", str(result.rounds), result.date), [])
        software += [program for program in result.software if program not in software]
    head = ["command", "rounds", "date", "software"]
    tables = []
    for name, runs in machines.items():
        rows = sorted((*run, ", ".join(software)) for run, software in runs.items())
        tables.append(f"{name}:\n\n{table(head, rows)}")
    return "\n".join(tables)
