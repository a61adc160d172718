from __future__ import annotations

from controller.active.leases import PING_AFTER_SILENCE_MS, ExpiryReason, Leases
from controller.settings import ControllerSettings

STUCK, SILENT = ExpiryReason.NO_HEARTBEAT, ExpiryReason.NO_PONG


def test_a_lease_ends_when_nothing_is_heard() -> None:
    leases = Leases(100, ping_ms=100, heartbeat_ms=50)
    leases.renew(1, 5, 0)
    leases.renew(2, 6, 0)
    leases.renew(1, 5, 50)
    leases.renew(3, 7, 90)
    assert leases.expired(99) == []
    assert leases.expired(100) == [(2, 6, STUCK)]
    leases.renew(3, 7, 140)
    assert leases.expired(150) == [(1, 5, STUCK), (2, 6, STUCK)]
    leases.end(2)
    leases.end(7)
    assert leases.expired(150) == [(1, 5, STUCK)]
    leases.clear()
    assert leases.expired(150) == []


def test_an_older_incarnation_renews_nothing_and_a_newer_one_begins_anew() -> None:
    leases = Leases(100, ping_ms=100, heartbeat_ms=50)
    leases.renew(1, 5, 0)
    leases.renew(1, 4, 90)
    assert leases.expired(100) == [(1, 5, STUCK)]
    leases.renew(1, 6, 90)
    assert leases.expired(189) == []
    assert leases.expired(190) == [(1, 6, STUCK)]


def test_time_in_which_we_stood_still_does_not_count() -> None:
    leases = Leases(100, ping_ms=100, heartbeat_ms=50)
    leases.renew(1, 5, 0)
    leases.extend(5_000, 5_000)
    assert leases.expired(5_099) == []
    assert leases.expired(5_100) == [(1, 5, STUCK)]


def leased() -> Leases:
    """Default times, and broker 1 in epoch 5."""
    leases = Leases(3_000, ping_ms=750, heartbeat_ms=500)
    leases.renew(1, 5, 0)
    return leases


def test_a_quiet_broker_is_pinged_once_and_must_respond() -> None:
    leases = leased()
    assert leases.due_for_ping(PING_AFTER_SILENCE_MS - 1) == []
    assert leases.due_for_ping(PING_AFTER_SILENCE_MS) == [1]
    leases.ping(1, 250)
    leases.pong(1, 4, 260)  # an older incarnation
    assert leases.due_for_ping(900) == []
    assert leases.expired(999) == []
    assert leases.expired(1_000) == [(1, 5, SILENT)]


def test_responses_to_pings_do_not_replace_heartbeats() -> None:
    leases = leased()
    for now_ms in range(0, 3_000, 50):
        assert leases.expired(now_ms) == []
        for broker_id in leases.due_for_ping(now_ms):
            leases.ping(broker_id, now_ms)
            leases.pong(broker_id, 5, now_ms)
    assert leases.expired(3_000) == [(1, 5, STUCK)]


def test_a_ping_does_not_expire_while_the_controller_stands_still() -> None:
    leases = leased()
    leases.ping(1, 250)
    leases.extend(2_000, 2_300)
    assert leases.expired(2_999) == []
    assert leases.expired(3_000) == [(1, 5, SILENT)]


def test_a_broker_with_late_heartbeats_gets_up_to_three_leases_also_after_a_fencing() -> None:
    leases = leased()
    for now_ms in (2_900, 8_000, 14_000):
        leases.renew(1, 5, now_ms)
    leases.end(1)
    leases.renew(1, 5, 15_000)
    leases.renew(2, 6, 15_000)
    leases.renew(3, 7, 23_500)
    assert leases.expired(23_999) == [(2, 6, STUCK)]
    assert (1, 5, STUCK) in leases.expired(24_000)


def test_a_broker_with_late_responses_gets_more_time_for_a_ping() -> None:
    leases = leased()
    for now_ms in (0, 400):
        leases.ping(1, now_ms)
        leases.pong(1, 5, now_ms + 300)
    leases.ping(1, 1_000)
    assert leases.expired(2_500) == []
    assert leases.expired(2_800) == [(1, 5, SILENT)]


def test_a_slow_controller_waits_longer_but_a_paused_one_does_not() -> None:
    for delay_ms, expired in ((300, []), (10_000, [(1, 5, SILENT)])):
        leases = leased()
        leases.record_controller_delay(delay_ms, 0)
        leases.record_controller_delay(delay_ms, 0)
        leases.ping(1, 0)
        assert leases.expired(1_000) == expired


def test_a_raised_session_timeout_also_applies_to_pings() -> None:
    assert ControllerSettings(1, "c").ping_ms < 1_000
    assert ControllerSettings(1, "c", lease_ms=20_000).ping_ms == 20_000


def deaf_leases() -> Leases:
    """Three brokers have responded to no ping since time 0."""
    leases = Leases(3_000, ping_ms=750, heartbeat_ms=500)
    for broker_id in (1, 2, 3):
        leases.renew(broker_id, 5, 0)
        leases.ping(broker_id, 250)
    assert leases.expired(1_000) == []
    return leases


def test_a_controller_that_hears_no_broker_fences_them_only_after_three_leases() -> None:
    leases = deaf_leases()
    assert leases.expired(8_999) == []
    assert len(leases.expired(9_000)) == 3


def test_all_leases_restart_when_a_deaf_controller_hears_a_broker() -> None:
    leases = deaf_leases()
    leases.pong(1, 5, 4_000)
    leases.renew(1, 5, 6_500)
    leases.renew(2, 5, 6_500)
    assert leases.expired(6_999) == []
    assert leases.expired(7_000) == [(3, 5, STUCK)]


def test_a_deaf_controller_does_not_learn_that_brokers_are_slow() -> None:
    leases = deaf_leases()
    leases.pong(1, 5, 2_500)
    for broker_id in (1, 2, 3):
        leases.renew(broker_id, 5, 3_000)
        leases.ping(broker_id, 3_250)
    assert leases.expired(4_000) == []
    leases.pong(1, 5, 5_500)
    leases.renew(1, 5, 6_000)
    leases.ping(1, 6_250)
    leases.renew(2, 5, 6_500)
    assert leases.expired(7_000) == [(1, 5, SILENT)]


def test_most_brokers_are_fenced_without_delay_while_one_is_heard() -> None:
    leases = Leases(3_000, ping_ms=750, heartbeat_ms=500)
    for broker_id in (1, 2, 3):
        leases.renew(broker_id, 5, 0)
        leases.ping(broker_id, 250)
    leases.pong(3, 5, 260)
    assert leases.expired(1_000) == [(1, 5, SILENT), (2, 5, SILENT)]
