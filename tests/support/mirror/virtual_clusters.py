"""Clusters of one real broker each, in this process and on virtual time.

The controller's decisions, the handlers, the logs and the client are real. Greenlets replace the
threads of blocking clients, so a test is ordinary blocking code.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import random
import sys
from collections import Counter, defaultdict
from functools import partial
from types import SimpleNamespace

import pytest
from greenlet import getcurrent, greenlet

from broker.api.handlers import handlers
from broker.api.network.dispatch import Dispatcher
from broker.api.security.session import Session
from broker.api.security.settings import STANDARD_AUTHORIZER
from broker.control.commands import CommandOutcome
from broker.control.metadata_cache import MetadataCache
from broker.mirror.source import Source
from broker.server.broker import Broker
from controller.decisions.additions import ProposalContext
from controller.decisions.commands import apply, check_bounds, fill_in_command
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState
from ottla.client import Admin, Producer
from ottla.client.options import ClientOptions
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.mirror import LinkRequest
from tests.simulation.loop import Process
from tests.support.broker.node_settings import node_settings
from tests.support.broker.partitions import make_logs
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.virtual_time import run_on_virtual_time


async def _unblocked(function):
    """Run a function that calls `_wait`."""
    runner = greenlet(function)
    result = runner.switch()
    while not runner.dead:
        try:
            value = await result
        except BaseException as error:
            result = runner.throw(error)
        else:
            result = runner.switch(value)
    return result


def _wait(awaitable):
    return getcurrent().parent.switch(awaitable)


def sleep(seconds):
    _wait(asyncio.sleep(seconds))


class _Transport:
    def __init__(self, site, is_link):
        self._site, self._is_link, self.responses = site, is_link, []
        self._session = Session("c", "PLAINTEXT", "127.0.0.1")
        self._session.principal = site.link_principal if is_link else "User:root"
        self._changed_in_order = asyncio.Lock()
        self._check()

    def _check(self):
        if self._is_link and self._site.is_cut_off:
            raise ConnectionRefusedError

    def send(self, frame, timeout_ms):
        self._check()
        self._site.requests[ApiKey(int.from_bytes(frame[4:6]))] += self._is_link
        self.responses.append(asyncio.ensure_future(self._serve(memoryview(frame[4:]))))

    def receive(self, timeout_ms):
        response = _wait(self.responses.pop(0))
        self._check()
        return response

    def close(self):
        pass

    async def _serve(self, frame):
        dispatcher, out = self._site.dispatcher, bytearray()
        async with self._changed_in_order:
            exchange = dispatcher.dispatch(self._session, frame, 0, len(frame))
            if inspect.isawaitable(exchange.reply):
                try:
                    exchange.reply = await exchange.reply
                except ProtocolError as error:
                    exchange.reply = dispatcher.failure(exchange, error)
            parts = dispatcher.encode(exchange, out) or [out]
            data = b"".join(one.read() if hasattr(one, "read") else one for one in parts)
        await asyncio.sleep(self._site.round_trip_seconds if self._is_link else 0)
        return bytearray(data[4:])


class _Network:
    def __init__(self, sites, *, is_link):
        self._sites, self._is_link = sites, is_link

    def connect(self, host, port, timeout_ms):
        return _Transport(self._sites[host], self._is_link)

    def wait(self, transports, timeout_ms):
        ready = [one for one in transports if one.responses]
        sleep(0 if ready else timeout_ms / 1000)
        return ready


class Site:
    """A cluster. The attributes of the class apply to links that read it."""

    link_principal = "User:root"
    is_cut_off = False
    round_trip_seconds = 0.001

    def __init__(self, name, options):
        self.name, self.clock, self.requests = name, options.clock, Counter()
        self.admin, self._options = Admin(name, options=options), options
        self.state, self._cache, self._index = ClusterState(), MetadataCache(), 0
        settings = node_settings(
            cluster_id=name.ljust(22, "A"),
            authorizer_class_name=STANDARD_AUTHORIZER,
            super_users="User:root",
            default_replication_factor=1,
            offsets_topic_num_partitions=1,
            offsets_topic_replication_factor=1,
        )
        self._proposer = ProposalContext(settings.controller, self.clock, random.Random(name), bool)
        logs = make_logs(1, MemoryVfs(), self.clock)
        self.broker = broker = Broker(settings, logs, self._cache, self.clock, SimpleNamespace())
        broker.services.confirmation = None  # no controller runs
        broker.client.commands.execute = self._execute
        self.dispatcher = Dispatcher(handlers(telemetry=False), broker.services)
        self._register(settings.cluster_id, logs.directories[0].directory_id)
        parts = broker.replicas, broker.groups, broker.mirror
        self.tasks = [asyncio.ensure_future(one.run()) for one in parts]

    def _register(self, cluster_id, directory_id):
        office = pb.ActivateController(
            controller_id=1,
            cluster_id=cluster_id,
            default_min_insync_replicas=1,
            level_of_new_cluster=Level.LATEST,
        )
        self._decide(pb.Command(activate_controller=office))
        registration = pb.RegisterBroker(
            broker_id=1, incarnation_id=b"i" * 16, cluster_id=cluster_id
        )
        registration.endpoints.add(
            name="PLAINTEXT", host=self.name, port=9092, security_protocol="PLAINTEXT"
        )
        registration.directories.add(directory_id=directory_id, stop_state=pb.STOP_STATE_CLEAN)
        broker_epoch = self._decide(pb.Command(register_broker=registration)).broker_epoch
        self.broker.client.broker_epoch = broker_epoch
        self._decide(
            pb.Command(unfence_broker=pb.UnfenceBroker(broker_id=1, broker_epoch=broker_epoch))
        )
        self.broker.client.unfenced.set()

    def _decide(self, command):
        command.controller_epoch, self._index = 1, self._index + 1
        decision = apply(self.state, self._index, command)
        self._cache.apply(decision.records, self._index, 1)
        if decision.result.error_code:
            raise ProtocolError(ErrorCode(decision.result.error_code), decision.result.message)
        return decision.result

    async def _execute(self, command, timeout_ms, **options):
        async def decide():
            return self._decide(command)

        check_bounds(command)
        fill_in_command(command, self._proposer)
        result = await asyncio.ensure_future(decide())
        await asyncio.sleep(0.005)
        return CommandOutcome(control_pb2.ExecuteResponse(offset=self._index, result=result), False)

    def write(self, topic, count=1):
        with Producer(self.name, acks=1, options=self._options) as producer:
            for _ in range(count):
                producer.send(topic, self.name.encode(), partition=0)

    def follow(self, source, **choices):
        """Create the link `main`, and let it copy."""
        plan = self.admin.create_mirror(LinkRequest(name="main", bootstrap=source.name, **choices))
        sleep(4)
        return plan

    def restart_mirror(self):
        """The link's runner forgets what it has found."""
        self.tasks.pop().cancel()
        sleep(0.1)
        self.tasks.append(asyncio.ensure_future(self.broker.mirror.run()))
        sleep(0.1)

    def differences(self):
        return self.admin.mirror_status("main").differences


def with_two_sites(test):
    """The test receives the clusters `east` and `west`."""

    async def main(arguments):
        sites, locks = {}, defaultdict(asyncio.Lock)
        clock = Process(asyncio.get_running_loop(), "both")
        near = ClientOptions(network=_Network(sites, is_link=False), clock=clock)
        far = ClientOptions(network=_Network(sites, is_link=True), clock=clock, timeout_ms=5_000)

        async def call(source, function, *args, **kwargs):
            async with locks[source]:
                work = partial(source._run, lambda cluster: function(cluster, *args, **kwargs))
                return await asyncio.ensure_future(_unblocked(work))

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Source, "call", call)
            patch.setattr(Source, "close", lambda source: None)
            patch.setattr(Source, "_options", lambda source: far)
            patch.setattr("broker.mirror.service.logger.exception", _fail)
            sites.update({name: Site(name, near) for name in ("east", "west")})
            await _unblocked(partial(test, **sites, **arguments))
            tasks = [task for site in sites.values() for task in site.tasks]
            for task in tasks:
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await task

    def run(**arguments):
        run_on_virtual_time(main(arguments))

    run.__signature__ = inspect.Signature([*inspect.signature(test).parameters.values()][2:])
    return run


def _fail(message):
    asyncio.get_running_loop().fail(sys.exception())
