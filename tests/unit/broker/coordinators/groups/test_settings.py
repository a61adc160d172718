from __future__ import annotations

from broker.coordinators.groups.settings import GroupSettings
from tests.support.broker.node_settings import node_settings


def test_the_defaults_are_kafkas_except_that_offsets_do_not_expire() -> None:
    settings = GroupSettings()
    assert settings.initial_rebalance_delay_ms == 3_000
    assert (settings.min_session_timeout_ms, settings.max_session_timeout_ms) == (6_000, 1_800_000)
    assert settings.offsets_retention_ms is None
    assert settings.offsets_topic_num_partitions == 50


def test_the_minimum_session_time_out_may_be_zero() -> None:
    assert node_settings(group_min_session_timeout_ms=0).groups.min_session_timeout_ms == 0
