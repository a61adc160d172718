"""The manual's figures are of this release."""

import pytest

import ottla
from docs.generator.measurements import HEADLINES
from docs.generator.results import load, objections
from tests.conformance.compatibility.program import ROOT
from tests.conformance.frameworks.table import split_page


def test_every_result_is_of_this_release_and_has_three_rounds():
    if found := [*objections(load(), ottla.__version__)]:
        pytest.fail("\n".join(found))


def test_the_readme_has_its_figures():
    results = load()
    rows = {figure.row for result in results.values() for figure in result.figures}
    assert set(HEADLINES) <= rows, "run `make bench WHAT=compare RENDER=1`"
    assert "services" in results, "run `make bench WHAT=services RENDER=1`"


def test_the_tables_of_clients_and_frameworks_are_of_this_release():
    page = (ROOT / "clients/COMPATIBILITY.md").read_text("utf-8")
    for table in split_page(page):
        assert f"Ottla {ottla.__version__}," in table, "run `make compatibility`"
