from __future__ import annotations

import pytest

from broker.api.configs.entries import broker_settings
from broker.api.configs.group_bounds import GroupBounds
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.errors import ProtocolError
from tests.support.broker.node_settings import node_settings


def check(name: str, value: object, **settings: int) -> None:
    change = ConfigChange(key=name, operation=ConfigOperation.SET, value=str(value))
    GroupBounds(node_settings(**settings)).check([change], {})


@pytest.mark.parametrize(
    ("name", "low", "high"),
    [
        *(
            (f"{kind}.session.timeout.ms", 45_000, 60_000)
            for kind in ("consumer", "share", "streams")
        ),
        *(
            (f"{kind}.heartbeat.interval.ms", 5_000, 15_000)
            for kind in ("consumer", "share", "streams")
        ),
        ("share.record.lock.duration.ms", 15_000, 60_000),
        ("share.delivery.count.limit", 2, 10),
        ("share.partition.max.record.locks", 100, 4_000),
        ("streams.num.standby.replicas", 0, 2),
        *(
            (f"{kind}.assignment.interval.ms", 0, 15_000)
            for kind in ("consumer", "share", "streams")
        ),
    ],
)
def test_the_bounds_are_inclusive_and_have_kafkas_defaults(name: str, low: int, high: int) -> None:
    check(name, low)
    check(name, high)
    with pytest.raises(ProtocolError, match=f"INVALID_CONFIG.*between {low} and {high}"):
        check(name, f" +{high + 1}")


def test_the_error_names_the_setting_that_widens_a_bound() -> None:
    with pytest.raises(ProtocolError, match=r"group\.share\.min\.record\.lock\.duration\.ms"):
        check("share.record.lock.duration.ms", 2_000)
    check("share.record.lock.duration.ms", 2_000, group_share_min_record_lock_duration_ms=1_000)


@pytest.mark.parametrize("kind", ["consumer", "share", "streams"])
def test_a_heartbeat_interval_must_be_below_the_session_timeout_that_applies(kind: str) -> None:
    session, heartbeat = f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms"
    bounds = GroupBounds(node_settings(**{f"group_{kind}_max_heartbeat_interval_ms": 55_000}))
    slower = ConfigChange(heartbeat, ConfigOperation.SET, "50000")
    bounds.check([slower], {session: "60000"})
    with pytest.raises(ProtocolError, match=f"{session} must be greater than {heartbeat}"):
        bounds.check([slower], {})
    removal = ConfigChange(session, ConfigOperation.DELETE)
    with pytest.raises(ProtocolError, match="would be late"):
        bounds.check([removal], {session: "60000", heartbeat: "50000"})


@pytest.mark.parametrize("value", ["x", "²", "9" * 5_000], ids=["letter", "superscript", "long"])
def test_text_that_is_no_valid_number_is_left_to_the_controller(value: str) -> None:
    check("share.session.timeout.ms", value)
    assert GROUP_CONFIGS["share.session.timeout.ms"].fault(value)


def test_a_group_setting_has_the_default_of_its_broker_setting() -> None:
    of_broker = broker_settings(node_settings())
    for config in GROUP_CONFIGS.values():
        if config.broker_setting is not None:
            assert (of_broker[config.broker_setting].default or "") == config.default, config.name
