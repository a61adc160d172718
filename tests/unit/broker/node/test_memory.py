import gc
import os
import weakref

import pytest

from broker.node.memory import FULL_GC_INTERVAL_MS, LIMIT_REFRESH_MS, MemoryMonitor
from broker.server.settings.loading import load_node_settings
from broker.server.settings.memory import fit_buffer_defaults_to_memory
from broker.settings.declared import values
from broker.settings.node import MemorySettings
from ottla.core.clock import ManualClock
from ottla.core.errors import ConfigError
from storage.process import memory_use
from storage.process.memory import MIB, SHORTAGE_REPORT_DURATION_MS, MemoryBudget
from tests.support.in_loop import in_loop

WEB, SMALL = 1 << 23, 1 << 24  # above all real process ids


class Machine:
    """A node in a container. Sizes are in MiB."""

    def __init__(self, monkeypatch, **settings):
        self.limit, self.own, self.cache, self.clients, self.children = 1200, 100, 0, 0, {}
        monkeypatch.setattr(memory_use, "limiting_cgroup", lambda: (self, self.limit * MIB))
        monkeypatch.setattr(memory_use, "descendants", lambda _: [*self.children])
        monkeypatch.setattr(memory_use, "prefer_to_kill", lambda _: None)
        monkeypatch.setattr(
            memory_use, "process_bytes", lambda pid: self.children.get(pid, self.own) * MIB
        )
        monkeypatch.setattr(os, "kill", lambda pid, _: self.children.pop(pid))
        self.budget, self.clock = MemoryBudget(), ManualClock()
        self.budget.register_cache(self.empty_cache)
        self.watch = MemoryMonitor(MemorySettings(**settings), self.budget, self.clock)
        self.watch.clients = self

    def used_bytes(self):
        return (self.own + self.cache + self.clients + sum(self.children.values())) * MIB

    def empty_cache(self):
        self.cache = 0

    def fit_buffer_limits_to_memory(self):
        pass

    async def shed(self, wanted_bytes):
        freed = min(self.clients, wanted_bytes // MIB)
        self.clients -= freed
        return freed * MIB

    async def is_short(self, **sizes):
        vars(self).update(sizes)
        self.clock.advance(LIMIT_REFRESH_MS)
        await self.watch.check()
        return self.budget.is_short


@in_loop
async def test_caches_yield_first_then_connections_then_children(monkeypatch):
    node = Machine(monkeypatch)
    assert not await node.is_short(cache=500, clients=500, children={WEB: 50, SMALL: 5})
    assert (node.cache, node.clients) == (0, 500)
    assert await node.is_short(own=500)
    assert node.clients == 500
    assert await node.is_short(own=600)
    assert (node.clients, len(node.children)) == (345, 2)
    assert await node.is_short(own=1100, clients=0)
    assert [*node.children] == [SMALL]


@pytest.mark.parametrize(("waited_ms", "own"), [(FULL_GC_INTERVAL_MS, 100), (0, 1050)])
@in_loop
async def test_old_cycles_are_freed_in_a_quiet_node_and_in_a_shortage(monkeypatch, waited_ms, own):
    class Connection:
        pass

    node, connection = Machine(monkeypatch), Connection()
    connection.on_lost, closed = connection, weakref.ref(connection)
    gc.collect(1)  # it has lived long
    del connection
    node.clock.advance(waited_ms)
    await node.is_short(own=own)
    assert closed() is None


@in_loop
async def test_a_child_that_is_the_cause_costs_no_connection(monkeypatch):
    node = Machine(monkeypatch)
    await node.is_short(clients=200, children={WEB: 850})
    assert (node.clients, node.children) == (200, {})


@in_loop
async def test_a_shortage_ends_well_below_its_start_and_is_reported_a_while_longer(monkeypatch):
    node = Machine(monkeypatch)
    assert [await node.is_short(own=own) for own in (990, 1010, 990)] == [False, True, True]
    assert not await node.is_short(own=940)
    assert "uses 940 of 1200 MiB" in str(*node.watch.problems())
    node.clock.advance(SHORTAGE_REPORT_DURATION_MS)
    assert not [*node.watch.problems()]


@in_loop
async def test_the_limit_follows_a_container_that_is_resized(monkeypatch):
    node = Machine(monkeypatch, nodes=3)
    assert await node.is_short(own=1050)
    assert not await node.is_short(limit=3000)
    assert node.budget.limit_bytes == 1000 * MIB


@in_loop
async def test_the_setting_counts_children_and_does_not_hide_a_full_container(monkeypatch):
    node = Machine(monkeypatch, limit_bytes=300 * MIB)
    assert await node.is_short(children={WEB: 160})
    assert not await node.is_short(children={})
    assert await node.is_short(limit=115)


def fitted(container_mib, nodes=1, **variables):
    loaded = load_node_settings("", {"OTTLA_NODE_ID": "1", "OTTLA_CLUSTER_ID": "x", **variables})
    return fit_buffer_defaults_to_memory(
        loaded, container_mib and container_mib * MIB, nodes
    ).settings


def test_a_limit_lowers_defaults_and_raises_none():
    assert fitted(65_536) == fitted(None)
    assert values(fitted(1024))["queued.max.request.bytes"] == 128 * MIB
    assert values(fitted(3072, nodes=3)) == values(fitted(1024))
    assert fitted(None, OTTLA_OTTLA_MEMORY_LIMIT_BYTES="1GiB").network == fitted(1024).network
    assert fitted(256).remarks == ()


def test_a_given_value_stays_and_causes_a_warning_if_it_cannot_fit():
    settings = fitted(1024, OTTLA_QUEUED_MAX_REQUEST_BYTES="1GiB")
    assert settings.network.node_bytes_max == 1024 * MIB
    assert "lower queued.max.request.bytes to 134217728" in settings.remarks[0]
    assert "has only 512 MiB" in fitted(512, OTTLA_OTTLA_MEMORY_LIMIT_BYTES="1GiB").remarks[0]
    assert "at least 256 MiB" in fitted(512, nodes=3).remarks[0]
    with pytest.raises(ConfigError, match="at least 128MiB"):
        fitted(None, OTTLA_OTTLA_MEMORY_LIMIT_BYTES="1024")
