"""Large socket buffers belong to the connections that need them, within the memory limit."""

import contextlib
import socket

import pytest

from broker.api.network import socket_buffers
from broker.api.network.limits import NetworkLimits
from broker.api.network.socket_buffers import (
    LARGE_BUFFERS_KEPT_MS,
    SMALL_BUFFER_BYTES,
    SocketBuffers,
    size_warnings,
)
from ottla.core.clock import ManualClock
from storage.process.memory import MIB, MemoryBudget


class Transport:
    """Also its own socket."""

    def __init__(self, buffers):
        self.sizes, self.queued = {}, 0
        buffers.add(self)

    def is_closing(self):
        return False

    def get_extra_info(self, name):
        return self

    def setsockopt(self, level, option, size):
        self.sizes[option] = size

    def grow(self):
        self.sizes.clear()
        return True


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(socket_buffers, "enable_buffer_autotuning", Transport.grow)
    monkeypatch.setattr(socket_buffers, "queued_bytes", lambda one: one.queued)
    return ManualClock()


def two_large(clock, **limits):
    return SocketBuffers(NetworkLimits(**limits), MemoryBudget(32 * MIB), clock)


def growing(transports):
    return [number for number, one in enumerate(transports) if not one.sizes]


def test_idle_connections_yield_to_a_busy_one(clock):
    """apache/rocketmq 3825, lance0/xfr 60: a fixed size ends the kernel's tuning."""
    buffers = two_large(clock)
    transports = [Transport(buffers) for _ in range(5)]
    assert growing(transports) == [3, 4]
    buffers.request_large_buffers(transports[0])
    clock.advance(LARGE_BUFFERS_KEPT_MS)
    transports += [Transport(buffers) for _ in range(5)]
    assert growing(transports) == [0, 9]


def test_buffers_pass_on_only_when_they_are_idle_and_empty_or_closed(clock):
    buffers = two_large(clock)
    transports = [Transport(buffers) for _ in range(3)]
    for one in transports:
        buffers.request_large_buffers(one)
    assert growing(transports) == [0, 1]
    transports[0].queued = MIB
    clock.advance(LARGE_BUFFERS_KEPT_MS)
    buffers.request_large_buffers(transports[2])
    assert growing(transports) == [0, 2]
    buffers.discard(transports[0])
    assert not Transport(buffers).sizes


def test_the_sizes_of_the_settings_count_against_the_limit(clock):
    buffers = two_large(clock, send_buffer_bytes=4 * MIB)
    first, second = Transport(buffers), Transport(buffers)
    buffers.request_large_buffers(first)
    assert first.sizes == {socket.SO_SNDBUF: 4 * MIB}
    assert second.sizes[socket.SO_SNDBUF] == SMALL_BUFFER_BYTES


def test_an_older_kernel_gets_a_large_fixed_size(clock, monkeypatch):
    monkeypatch.setattr(socket_buffers, "enable_buffer_autotuning", lambda _: False)
    buffers = two_large(clock)
    first, *_ = (Transport(buffers) for _ in range(3))
    buffers.request_large_buffers(first)
    assert min(first.sizes.values()) >= MIB


def test_connections_inherit_the_settings_from_the_listener(clock):
    with contextlib.ExitStack() as stack:
        listening = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        two_large(clock, send_buffer_bytes=150_000).prepare(listening)
        stack.enter_context(socket.create_connection(listening.getsockname()))
        accepted = stack.enter_context(listening.accept()[0])
        assert 150_000 <= accepted.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) <= 300_000


def test_a_size_that_the_system_lowers_is_reported():
    """apache/kafka 1507."""
    limits = NetworkLimits(send_buffer_bytes=2**31 - 1, receive_buffer_bytes=65_536)
    (warning,) = size_warnings(limits)
    assert "net.core.wmem_max" in warning
