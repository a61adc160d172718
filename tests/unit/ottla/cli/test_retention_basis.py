"""`config set` asks before a topic begins to delete records by their timestamps alone."""

import pytest

from ottla.cli.resources.config import removals
from ottla.client.configs import ConfigChange, ConfigOperation


@pytest.mark.parametrize("name", ["ottla.retention.basis", "ottla.log.retention.basis"])
@pytest.mark.parametrize(("value", "count"), [("timestamp", 1), ("arrival", 0)])
def test_only_kafkas_rule_causes_a_warning(name, value, count):
    change = ConfigChange(name, ConfigOperation.SET, value)
    assert len([*removals([], [change])]) == count
