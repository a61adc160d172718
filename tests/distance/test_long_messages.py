"""Each kind of connection between nodes delivers a message that outlasts its time-outs."""

import asyncio
import contextlib
import os
import ssl

import confluent_kafka as ck
import pytest

from broker.control.metadata_cache import MetadataCache
from broker.rpc.link_service import InterBrokerCallService
from broker.rpc.links import BrokerLinks, call_with_idle_timeout
from broker.rpc.server import GrpcServer
from controller.metadata.state import BrokerRegistration
from controller.quorum.bootstrap import format_initial_voter
from controller.quorum.raft_metadata_log import RaftMetadataLog
from controller.quorum.timings import Timings
from ottla.core.addresses import Address
from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from storage.vfs import OsVfs
from tests.distance.sites import without_failover
from tests.support.controller.raft_simulation import History
from tests.support.in_loop import in_loop
from tests.support.machine.lines import Lines, settings_on_lines
from tests.support.security.certificates import Authority
from tests.support.waiting import SECONDS_MAX, async_wait_until

MEGABIT = 125_000


def test_a_batch_of_20_megabytes_is_replicated_at_3_megabytes_a_second():
    with (
        Lines(bytes_per_second=3_000_000) as lines,
        Cluster(settings=settings_on_lines(lines, 3)) as cluster,
    ):
        settings = {"max.message.bytes": 30_000_000, "min.insync.replicas": 2}
        topic = cluster.fresh_topic(partitions=1, replication_factor=3, settings=settings)
        producer = ck.Producer(cluster.client_config | {"message.max.bytes": 30_000_000})
        errors = []
        with without_failover(cluster, topic):
            producer.produce(topic, os.urandom(20_000_000), callback=lambda e, _: errors.append(e))
            producer.flush(SECONDS_MAX)
        assert errors == [None]


@in_loop
async def test_long_entries_and_snapshots_cause_no_election(tmp_path):
    """In etcd-io/etcd#3568 and moby/swarmkit#2391, a snapshot outlasts a time-out. In
    cockroachdb/cockroach#8192, heartbeats wait behind one."""
    listeners = {one: Address("127.0.0.1", port) for one, port in enumerate(free_ports(3), 1)}
    voters = {one: Address("127.0.0.1", port) for one, port in enumerate(free_ports(3), 1)}
    machines = {one: History() for one in voters}
    logs, leaderships = {}, []
    command = os.urandom(250_000).hex()

    def start(one):
        folder, loop = str(tmp_path / str(one)), asyncio.get_running_loop()
        format_initial_voter(folder, "test", one, voters)
        lines.lead(voters[one].port, listeners[one].port)
        timings = Timings(snapshot_bytes=100_000)
        logs[one] = RaftMetadataLog(
            one, voters, listeners[one], folder, machines[one], loop, OsVfs(), timings=timings
        )
        logs[one].add_leadership_listener(leaderships.append)
        logs[one].start()
        stack.push_async_callback(logs[one].stop)

    async with contextlib.AsyncExitStack() as stack:
        lines = stack.enter_context(Lines(round_trip_ms=100, bytes_per_second=MEGABIT))
        start(1)
        start(2)
        await async_wait_until(lambda: any(one.is_self for one in leaderships))
        first = next(one for one in leaderships if one.is_self)
        await logs[first.leader_id].propose(command.encode(), 60_000)
        await async_wait_until((tmp_path / str(first.leader_id) / "snapshot").exists)
        start(3)
        await async_wait_until(lambda: command in machines[3].commands)
        assert max(one.term for one in leaderships) == first.term


@contextlib.asynccontextmanager
async def linked(lines, serve, listening=None, dialing=None):
    server, metadata, (port,) = GrpcServer(message_bytes_max=2**24), MetadataCache(), free_ports(1)
    InterBrokerCallService("Test", 2, "c", serve).add_to_server(server)
    await server.start("127.0.0.1", 0, listening)
    lines.lead(port, server.port)
    two = BrokerRegistration(2, 1, bytes(16), (), "127.0.0.1", port, None, False, False, ())
    metadata.apply([two], 1, 1)
    with contextlib.closing(BrokerLinks("Test", 1, "c", metadata, lambda: dialing)) as links:
        yield links
    await server.stop(0)


@in_loop
async def test_a_call_lasts_while_its_request_or_its_response_advances():
    """In theturtle32/WebSocket-Node#229, the ping of the sender waits behind its own data."""
    records = os.urandom(3 * MEGABIT)
    with Lines(bytes_per_second=MEGABIT) as lines:
        async with linked(lines, lambda request: asyncio.sleep(0, request)) as links:
            assert await call_with_idle_timeout(links, 2, records, 2) == records


@in_loop
async def test_a_call_to_a_stuck_service_ends_although_its_connection_lives():
    with Lines() as lines:
        async with linked(lines, lambda _: asyncio.sleep(SECONDS_MAX, b"")) as links:
            with pytest.raises(TimeoutError):
                await call_with_idle_timeout(links, 2, b"read", 2)


@in_loop
async def test_the_bytes_of_an_incomplete_tls_record_count(tmp_path):
    signed = Authority(tmp_path).sign("nodes", "DNS:node-1", "IP:127.0.0.1")
    listening = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=signed.authority)
    listening.verify_mode = ssl.CERT_REQUIRED
    dialing = ssl.create_default_context(cafile=signed.authority)
    for context in (listening, dialing):
        context.load_cert_chain(signed.certificate, signed.key)
    records = bytes(16_000)
    with Lines() as lines:
        async with linked(lines, lambda _: asyncio.sleep(0, records), listening, dialing) as links:
            await links.call(2, b"connect")
            lines.bytes_per_second = 5_000
            assert await call_with_idle_timeout(links, 2, b"read", 2) == records
