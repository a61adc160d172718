"""What a run of this repository's tests reports and keeps when a test cannot pass."""

import pytest

from tests.support.paths import ROOT, program_text
from tests.support.plugins.failures import FOLDER

FAILING = program_text(__file__, "failure_reports_failing.py")


@pytest.fixture
def run(pytester, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def run(source):
        return pytester.runpytest_subprocess("-p", "tests.conftest", pytester.makepyfile(source))

    return run


def test_tracebacks_and_logs_survive_the_cluster_and_the_run(run, pytester):
    run(FAILING)
    for name in ("test_closed", "test_open"):
        (folder,) = (pytester.path / FOLDER).glob(f"*{name}-call")
        assert 'assert "expected" == "found"' in (folder / "traceback.txt").read_text("utf-8")
        (log,) = folder.glob("*node-1-server.log")
        assert "INFO" in log.read_text("utf-8")


@pytest.mark.parametrize(("ci", "outcome"), [("true", "errors"), ("", "skipped")])
def test_a_missing_program_fails_only_in_ci(run, monkeypatch, ci, outcome):
    monkeypatch.setenv("CI", ci)
    result = run("import pytest\n@pytest.mark.needs('no-such-program')\ndef test_it(): pass")
    result.assert_outcomes(**{outcome: 1})
