import logging

from broker.http.readiness import PROBLEM_LOG_REPEAT_MS, ProblemLog, Readiness
from ottla.core.health.problems import Problem, ProblemKind

FULL = Problem(ProblemKind.DISK_FULL, "the disk is full", "free it")
WARNING = Problem(ProblemKind.UNKNOWN_LOGS, "a log is unknown", "adopt it")


def test_a_problem_is_logged_when_it_begins_lasts_and_ends(caplog):
    caplog.set_level(logging.INFO)
    log = ProblemLog()
    for problems, now_ms in [
        ([FULL], 0),
        ([FULL], 1),
        ([FULL], PROBLEM_LOG_REPEAT_MS),
        ([], PROBLEM_LOG_REPEAT_MS + 1),
    ]:
        log.update(problems, now_ms)
    line = "disk_full: the disk is full; free it"
    assert caplog.messages == [line, line, "the problem disk_full has ended"]


def test_a_warning_alone_leaves_the_node_ready():
    readiness, problems = Readiness(), [WARNING]
    readiness.stage = None
    readiness.add_problem_source(lambda: iter(problems))
    assert readiness.reasons() == []
    problems.append(FULL)
    assert readiness.reasons() == [str(WARNING), str(FULL)]


def test_a_missing_quorum_is_an_error_only_after_the_node_has_had_one(caplog):
    missing, formed = Problem(ProblemKind.NO_QUORUM, "no leader", "start them"), []
    log = ProblemLog(lambda: bool(formed))
    log.update([missing, FULL], 0)
    formed.append(True)
    log.update([], 1)
    formed.clear()
    log.update([missing], 2)
    levels = [one.levelname for one in caplog.records if one.levelno > logging.INFO]
    assert levels == ["WARNING", "ERROR", "ERROR"]
