from types import SimpleNamespace

import pytest

from broker.api.security.session import Session
from broker.api.security.visible_topics import REMEDY_STEP_FOR_HIDDEN_TOPICS, TopicNameMasker
from ottla.core.health.problems import Problem, ProblemKind, decode_problems, encode_problems, named
from ottla.core.health.steps import command_step


@pytest.mark.parametrize(
    ("sentence", "shown"),
    [
        (named("partition", ["open-1", "pay-2-0"]), "2 partitions (open-1, <hidden>-0)"),
        (named("topic", ["only.archived", "open"]), "2 topics (<hidden>, open)"),
        ("cannot read /node-1/pay-2-10/0.log", "cannot read /node-1/<hidden>-10/0.log"),
        ("cancel --topic pay-2 --topic open", "cancel --topic <hidden> --topic open"),
        ("replay --to pay-2-recovered", "replay --to <hidden>-recovered"),
    ],
)
def test_a_report_names_only_topics_that_the_user_may_see(sentence, shown):
    authorizer = SimpleNamespace(allows_all=False, allows=lambda *asked: asked[-1] == "open")
    visible = TopicNameMasker(authorizer, Session("1", "SAFE"), {"open", "pay-2"})
    assert visible.text(sentence) == shown


@pytest.mark.parametrize(
    ("cause", "words", "is_shown"),
    [
        ("cause", ["--topic", "open"], True),
        ("cause", ["pay-2"], False),
        ("cause", ["/node-1/pay-2-10"], False),
        ("cause", ["--topic", "only.archived"], False),
        (named("topic", ["only.archived"]), ["only.archived"], False),
    ],
)
def test_no_step_names_a_topic_that_the_user_may_not_see(cause, words, is_shown):
    authorizer = SimpleNamespace(allows_all=False, allows=lambda *asked: asked[-1] == "open")
    visible = TopicNameMasker(authorizer, Session("1", "SAFE"), {"open", "pay-2"})
    step = command_step("run {}", "restore", *words)
    problem = Problem.with_steps(ProblemKind.ARCHIVE_BEHIND, cause, step)
    report = visible.report(encode_problems([problem]))
    assert (words[-1] in report) is is_shown
    assert decode_problems(report)[0].steps == (
        step if is_shown else REMEDY_STEP_FOR_HIDDEN_TOPICS,
    )
