"""The manual's figures are sound, and name their release. It need not be the latest one."""

import re

import pytest

from docs.generator.measurements import PLOT_ROWS
from docs.generator.results import load, reasons_not_to_publish
from tests.conformance.compatibility.program import ROOT
from tests.conformance.frameworks.table import split_page


def test_every_result_has_three_rounds():
    if found := [*reasons_not_to_publish(load())]:
        pytest.fail("\n".join(found))


def test_the_readme_has_its_figures():
    results = load()
    rows = {figure.row for result in results.values() for figure in result.figures}
    assert set(PLOT_ROWS) <= rows, "run `make bench WHAT=compare RENDER=1`"
    assert "services" in results, "run `make bench WHAT=services RENDER=1`"


def test_the_tables_of_clients_and_frameworks_name_their_release():
    page = (ROOT / "clients/COMPATIBILITY.md").read_text("utf-8")
    for table in split_page(page):
        assert re.search(r"Ottla \d+\.\d+\.\d+,", table), "run `make compatibility`"
