from __future__ import annotations

import pytest

from broker.server.settings.check import validate
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import node_settings


@pytest.mark.parametrize("name", ["__consumer_offsets", "__transaction_state", "a b", "é"])
def test_the_log_is_not_written_to_a_topic_of_the_brokers_or_without_a_legal_name(
    name: str,
) -> None:
    with pytest.raises(ConfigError, match=r"audit\.log\.topic"):
        validate(node_settings(audit_log_topic=name))
