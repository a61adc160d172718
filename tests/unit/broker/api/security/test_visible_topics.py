from types import SimpleNamespace

import pytest

from broker.api.security.session import Session
from broker.api.security.visible_topics import VisibleTopics
from ottla.core.health.problems import named


@pytest.mark.parametrize(
    ("sentence", "shown"),
    [
        (named("partition", ["open-1", "pay-2-0"]), "2 partitions (open-1, <hidden>-0)"),
        (named("topic", ["only.archived", "open"]), "2 topics (<hidden>, open)"),
        ("cannot read /node-1/pay-2-10/0.log", "cannot read /node-1/<hidden>-10/0.log"),
    ],
)
def test_a_report_names_only_topics_that_the_user_may_see(sentence, shown):
    authorizer = SimpleNamespace(allows_all=False, allows=lambda *asked: asked[-1] == "open")
    visible = VisibleTopics(authorizer, Session("1", "SAFE"), {"open", "pay-2"})
    assert visible.text(sentence) == shown
