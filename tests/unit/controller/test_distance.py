"""Time-outs follow the round trips that the kernel measures."""

import socket

import pytest

from controller import distance
from controller.active.leases import ExpiryReason, Leases
from ottla.core.system.operating_system import TcpState, read_tcp_state


@pytest.mark.parametrize(
    ("shortest_ms", "recent_ms", "silence_ms"),
    [(2, 80, 0), (100, 110, 3_000), (1, 250, 4_500), (100, 5_000, 9_000)],
    ids=["one region", "long line", "full queue", "upper bound"],
)
def test_the_worst_open_line_decides(monkeypatch, shortest_ms, recent_ms, silence_ms):
    monkeypatch.setattr(distance, "_round_trips_ms", {})
    monkeypatch.setattr(distance, "read_tcp_state", lambda state: state)
    distance.record_round_trip("worst", TcpState(0, shortest_ms, recent_ms))
    distance.record_round_trip("near", TcpState(0, 1, 1))
    assert distance.peer_timeout_ms_min() == silence_ms
    distance.forget("worst")
    assert distance.peer_timeout_ms_min() == 0


def test_an_unconnected_or_closed_socket_has_no_round_trip():
    with socket.socket() as unconnected:
        assert read_tcp_state(unconnected) == TcpState()
    assert read_tcp_state(unconnected) == TcpState()


def test_a_distant_broker_is_fenced_later():
    leases = Leases(3_000, ping_ms=750, heartbeat_ms=500)
    leases.renew(1, 7, now_ms=0)
    leases.ping(1, now_ms=250)
    assert not leases.expired(1_999, silence_ms_min=2_000)
    assert leases.expired(2_000, silence_ms_min=2_000) == [(1, 7, ExpiryReason.NO_PONG)]
