"""Tests that have nothing to do with Kafka behave as they do without Ottla's plugin."""

import pytest

from tests.support.paths import program_text

SETTINGS = "ottla_env = BROKERS={bootstrap}\nottla_topics = orders"
FORBID_SOCKETS = program_text(__file__, "plugin_and_other_tests_forbid_sockets.py")


@pytest.mark.parametrize("secure", [False, True])
def test_blocked_sockets_disturb_neither_the_clean_up_nor_a_report(run, pytester, secure):
    """pytest-homeassistant-custom-component 154: the guard also hit a plugin's own socket."""
    pytester.makeconftest(
        FORBID_SOCKETS
        + """
@pytest.fixture(scope="session", autouse=True)
def no_network():
    with pytest.MonkeyPatch.context() as patch:
        forbid_sockets(patch)
        yield
"""
    )
    tests = program_text(__file__, "plugin_and_other_tests_blocked_sockets_disturb.py")
    result = run(f"{SETTINGS}\nottla_secure = {secure}", tests)
    result.assert_outcomes(passed=4, failed=1, warnings=0)
    result.stdout.fnmatch_lines(["No topic has received a record in this test."])


def test_nodes_restart_before_a_hook_blocks_sockets_for_the_next_test(run, pytester):
    """quizify 508: the order of the set-up hooks decided whether sockets were blocked."""
    pytester.makeconftest(
        program_text(__file__, "plugin_and_other_tests_nodes_restart_before_2.py")
    )
    tests = program_text(__file__, "plugin_and_other_tests_nodes_restart_before.py")
    run(SETTINGS, tests).assert_outcomes(passed=2, warnings=0)


def test_the_plugin_calls_no_mock_of_the_time_and_survives_a_frozen_one(run):
    """sentry 37482, lettuce_webdriver 49: a wait in frozen time never ended."""
    tests = program_text(__file__, "plugin_and_other_tests_plugin_calls_no.py")
    result = run(SETTINGS, tests)
    result.assert_outcomes(passed=2, failed=2, warnings=0)
    assert "cannot report" not in result.stdout.str()


def test_a_report_that_cannot_be_made_does_not_end_the_run(run):
    tests = program_text(__file__, "plugin_and_other_tests_report_cannot_be.py")
    result = run(SETTINGS, tests)
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines(["*'expected' == 'found'*", "The cluster cannot report: Zero*"])


def test_a_test_may_patch_the_environment(run):
    """pytest-env 49: a cleared environment broke other plugins."""
    tests = program_text(__file__, "plugin_and_other_tests_test_may_patch.py")
    run(SETTINGS, tests).assert_outcomes(passed=8)


def test_a_warning_about_one_test_does_not_fail_an_unrelated_one(run):
    tests = program_text(__file__, "plugin_and_other_tests_warning_about_one.py")
    result = run(SETTINGS, tests, "-Werror::UserWarning")
    result.assert_outcomes(passed=2, warnings=1)
    assert "aborted transaction 'a'" in result.stdout.str()


def test_a_test_that_wrote_nothing_costs_one_command(run):
    tests = program_text(__file__, "plugin_and_other_tests_test_wrote_nothing.py")
    run(SETTINGS, tests).assert_outcomes(passed=51)


NO_BROKERS = program_text(__file__, "plugin_and_other_tests_no_brokers.py")


@pytest.mark.parametrize(
    "option", ["--co", "--fixtures", "--fixtures-per-test", "--setup-plan", "--markers"]
)
def test_a_run_that_only_lists_starts_no_brokers(run, pytester, monkeypatch, option):
    """pytest-mh 52, SeleniumBase 1461: collecting the tests set up their infrastructure."""
    monkeypatch.setenv("BROKERS", "production.invalid")
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "production.invalid")
    pytester.makeconftest(NO_BROKERS)
    wrong = "ottla_settings = num.partitons=1"  # no broker could start
    result = run(f"{SETTINGS}\n{wrong}", "def test_it(ottla_clean_cluster): pass", option)
    assert result.ret == pytest.ExitCode.OK


def test_a_project_that_connects_at_import_can_ask_for_brokers(run):
    """food4kids 311: a module connected when it was imported, so collecting failed."""
    tests = program_text(__file__, "plugin_and_other_tests_project_connects_at.py")
    assert "set ottla_always_start = true" in run(SETTINGS, tests, "--co").stdout.str()
    assert run(f"{SETTINGS}\nottla_always_start = true", tests, "--co").ret == pytest.ExitCode.OK
