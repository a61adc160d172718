"""Plans of reassignments, as tools and people write them."""

import pytest

from ottla.core.errors import ConfigError
from ottla.core.reassignment.plan_file import parse_plan, plan_text

TARGETS = {("orders", 0): (2, 3)}


@pytest.mark.parametrize(
    "entry",
    [
        '"partition": 0, "replicas": [2, 3], "log_dirs": ["any", "any"]',
        '"partition": 0.0, "replicas": [2.0, 3.0]',
        '"partition": "0", "replicas": ["2", " 3"], "log_dirs": ["Any", "any "]',
    ],
)
def test_a_plan_in_any_spelling_is_the_same(entry):
    text = '{"version": "1", "partitions": [{"topic": "orders", ' + entry + "}]}"
    assert parse_plan(text) == TARGETS


def test_a_written_plan_is_read_back():
    assert parse_plan(plan_text(TARGETS)) == TARGETS


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ('"partition": 1.5, "replicas": [2]', 'needs a "topic" and a "partition"'),
        ('"partition": true, "replicas": [2]', 'needs a "topic" and a "partition"'),
        ('"partition": 0, "replicas": [2, -3]', 'needs "replicas"'),
        ('"partition": 0, "replicas": []', 'needs "replicas"'),
        ('"partition": 0, "replicas": ["2", 2]', "names a broker twice"),
        ('"partition": 0, "replicas": [2], "log_dirs": ["/data"]', "names log directories"),
    ],
)
def test_what_is_wrong_is_named(entry, message):
    with pytest.raises(ConfigError, match=message):
        parse_plan('{"partitions": [{"topic": "orders", ' + entry + "}]}")
