"""From a benchmark's samples to the manual."""

from xml.etree import ElementTree

import pytest

import ottla
from docs.generator.measurements import PAGE, render_measurement_files
from docs.generator.results import (
    KAFKA,
    OTTLA,
    SYNCED_KAFKA,
    Figure,
    comparable,
    format_number,
    load,
    reasons_not_to_publish,
)
from tests.benchmark import recorded
from tests.support.paths import ROOT

README = (ROOT / "README.md").read_text("utf-8")
PLOT = "docs/reference/plots/comparison.svg"
ROW = "produce, librdkafka"


@pytest.fixture
def record(tmp_path, monkeypatch):
    monkeypatch.setattr(recorded, "FOLDER", tmp_path)
    monkeypatch.delenv("OTTLA_INTERPRETED", raising=False)

    def run(arguments, *rounds, cold_rounds=0):
        parser = recorded.Parser("compare", None)
        parser.add_argument("--short", action="store_true")
        figures = [
            Figure(ROW, system, "MB/s", values, 0 if system == OTTLA else cold_rounds)
            for system, values in zip((OTTLA, KAFKA, SYNCED_KAFKA), rounds, strict=False)
        ]
        parser.report(parser.parse_args(arguments.split()), "produce", figures)
        return load(tmp_path)

    return run


def test_a_result_reaches_the_page_the_plot_and_the_readme(record):
    assert not record("", [1])
    results = record("--render --rounds 4", [10, 20, 20, 90], [7] * 4)
    files = render_measurement_files(results, README)
    assert f"| {ROW} | 20 MB/s (10–90) | 7 MB/s |" in files[PAGE]
    assert "| `make bench WHAT=compare ROUNDS=4` | 4 |" in files[PAGE]
    source = f"Ottla {ottla.__version__}, {recorded.form_of_loops()}, on"
    assert f"| {ROW} | 20 MB/s | 7 MB/s |\n\n{source}" in files["README.md"]
    assert {"20 MB/s", "7 MB/s"} <= {*ElementTree.fromstring(files[PLOT]).itertext()}
    assert render_measurement_files(results, files["README.md"]) == files


def test_each_comparison_shows_which_systems_survive_a_power_cut(record):
    files = render_measurement_files(record("--render", [9] * 3, [7] * 3, [5] * 3), README)
    for page in (PAGE, "README.md"):
        assert "|  | Ottla | Kafka | Kafka, flush.messages=1 |\n" in files[page]
        assert (
            "| acknowledged records survive a power cut | yes | no | yes |\n"
            f"| {ROW} | 9 MB/s | 7 MB/s | 5 MB/s |\n"
        ) in files[page]
    assert {
        "Ottla: survives a power cut",
        "Kafka: can lose records in a power cut",
        "Kafka, flush.messages=1: survives a power cut",
        "5 MB/s",
    } <= {*ElementTree.fromstring(files[PLOT]).itertext()}


@pytest.mark.parametrize(
    ("rounds", "is_shown"),
    [([89] * 3, True), ([91] * 3, False), ([111] * 3, True), ([50, 50, 100], False)],
)
def test_an_interpreted_figure_is_shown_only_if_it_differs(record, monkeypatch, rounds, is_shown):
    record("--render", [100] * 3, [7] * 3)
    monkeypatch.setenv("OTTLA_INTERPRETED", "1")
    files = render_measurement_files(record("--render", rounds), README)
    line = f"| {ROW} | 100 MB/s | 7 MB/s |" + f" {rounds[0]} MB/s |" * is_shown + "\n"
    assert line in files[PAGE]
    assert line in files["README.md"]
    assert "| `OTTLA_INTERPRETED=1 make bench WHAT=compare` | 3 |" in files[PAGE]


def test_absent_results_are_left_out(record, tmp_path):
    recorded.record_campaign(
        "chaos", "make chaos", rounds=9, faults="12", acknowledged=1_234, lost=1, passed=False
    )
    files = render_measurement_files(load(tmp_path), README)
    assert files.keys() == {PAGE, "README.md"}
    assert "| `chaos` | 12 | 1,234 | 1 | **failed** |" in files[PAGE]
    assert not any(text in files[PAGE] for text in ("{{", ".svg", "| `year` |"))


@pytest.mark.parametrize("system", [KAFKA, SYNCED_KAFKA])
@pytest.mark.parametrize(
    ("unit", "kafka", "cold_rounds", "cell"),
    [
        ("ms", [7, 8, 90], 0, "8 ms (7–90)"),
        ("ms", [7, 8, 90], 1, "8 ms†"),
        ("ms", [7, 8, 90], 2, "–"),
        ("ms", [1, 2, 3], 3, "2 ms†"),
        ("MB/s", [1, 2, 3], 3, "–"),
        ("MB/s", [7, 8, 9], 3, "8 MB/s†"),
        ("ms", [7, 8], 0, "–"),
    ],
)
def test_a_cold_kafka_is_shown_only_where_it_wins(system, unit, kafka, cold_rounds, cell):
    figures = [Figure(ROW, OTTLA, unit, [5] * 3), Figure(ROW, system, unit, kafka, cold_rounds)]
    cells = {figure.column: figure.text(ranges=True) for figure in comparable(figures)}
    assert cells.get(system, "–") == cell


def test_a_plot_has_no_bar_of_a_cold_kafka_that_loses(record):
    results = record("--render", [9] * 3, [7] * 3, cold_rounds=3)
    assert render_measurement_files(results, README)[PLOT].count("<rect x=") == 1


@pytest.mark.parametrize(
    ("arguments", "rounds", "reason"),
    [
        ("--rounds 2", 2, "2 of at least 3 rounds"),
        ("", 2, "2 of at least 3 rounds"),
        ("--short", 3, "trial run"),
    ],
)
def test_an_unfit_result_is_refused_with_its_command(record, arguments, rounds, reason):
    assert not [*reasons_not_to_publish(record("--render", [1] * 3))]
    (objection,) = reasons_not_to_publish(record(f"--render {arguments}", [1] * rounds))
    assert f"{reason}: run `make bench WHAT=compare RENDER=1`" in objection


def test_a_figure_keeps_its_release_after_a_new_version_number(record, monkeypatch):
    results, measured = record("--render", [1] * 3), ottla.__version__
    monkeypatch.setattr(ottla, "__version__", "99.0.0")
    assert not [*reasons_not_to_publish(results)]
    assert f"Ottla {measured}, " in render_measurement_files(results, README)["README.md"]
    assert f"it measures Ottla {measured}, " in render_measurement_files(results, README)[PAGE]


def test_figures_have_three_significant_digits():
    assert [*map(format_number, (0, 0.01234, 99.96, 20_512))] == ["0", "0.0123", "100", "20,500"]
