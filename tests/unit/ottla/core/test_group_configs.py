from __future__ import annotations

import pytest

from ottla.core.configs.config_spec import LONG_MAX
from ottla.core.configs.group_configs import GROUP_CONFIGS, group_configs_fault, reset_duration_ms


def test_all_defaults_are_accepted_together() -> None:
    assert group_configs_fault({name: one.default for name, one in GROUP_CONFIGS.items()}) is None


@pytest.mark.parametrize(
    ("text", "duration_ms"),
    [
        ("PT0S", 0),
        ("P2D", 172_800_000),
        ("p1dt2h3m4.5s", 93_784_500),
        ("PT90M", 5_400_000),
        ("PT1,0019S", 1_001),
        (f"P{'9' * 19}D", LONG_MAX),
    ],
)
def test_a_share_group_may_start_a_duration_ago(text: str, duration_ms: int) -> None:
    assert reset_duration_ms(f"by_duration:{text}") == duration_ms
    assert group_configs_fault({"share.auto.offset.reset": f"by_duration:{text}"}) is None


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(
            ("share.auto.offset.reset", f"by_duration:{text}")
            for text in ("", "P", "PT", "P1DT", "-PT1H", "PT-1H", "P1M", "P1W", "PT1S1H", "1h")
        ),
        ("share.auto.offset.reset", "none"),
        ("share.isolation.level", "committed"),
        ("share.delivery.count.limit", "1"),
        ("share.assignment.interval.ms", "-1"),
        ("errors.deadletterqueue.topic.name", "__consumer_offsets"),
        ("errors.deadletterqueue.topic.name", "dlq/a"),
        ("streams.assignor.name", "range"),
        ("streams.rack.aware.assignment.tags", "zone,,rack"),
    ],
)
def test_a_wrong_value_is_rejected_with_the_name_of_its_setting(name: str, value: str) -> None:
    fault = group_configs_fault({name: value}) or ""
    assert fault.startswith(f"Invalid value {value} for configuration {name}: ")


@pytest.mark.parametrize("kind", ["consumer", "share", "streams"])
def test_heartbeats_must_be_more_frequent_than_the_session_time_out(kind: str) -> None:
    session = {f"{kind}.session.timeout.ms": "900"}
    assert group_configs_fault(session | {f"{kind}.heartbeat.interval.ms": "899"}) is None
    assert group_configs_fault(session | {f"{kind}.heartbeat.interval.ms": "900"})
