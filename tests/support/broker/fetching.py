"""Consumers that send the bytes of fetches to real partitions, on time that stands still."""

from __future__ import annotations

import asyncio
import functools
from dataclasses import replace
from itertools import groupby

from broker.api.handlers import fetch
from broker.api.network.dispatch import Dispatcher
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import AclAdded, AclRemoved
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import (
    FetchPartition,
    FetchRequest,
    FetchTopic,
    ForgottenTopic,
)
from ottla.protocol.messages.fetch_response import FetchResponse
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import Host
from tests.support.turns.measuring import frame_of

WAIT_MS = 500


class _StillLoop(asyncio.SelectorEventLoop):
    now = 0.0

    def time(self):
        return self.now


def on_still_time(test):
    @functools.wraps(test)
    def run(*arguments, **named):
        errors = []
        with asyncio.Runner(loop_factory=_StillLoop) as runner:
            runner.get_loop().set_exception_handler(lambda _, error: errors.append(error))
            runner.run(test(*arguments, **named))
        assert errors == []

    return run


async def settle():
    while asyncio.get_running_loop()._ready:  # noqa: ASYNC110
        await asyncio.sleep(0)


def id_of(topic):
    return topic.encode().ljust(16, b".")


class Broker(FakeBroker):
    """`touched` counts the look-ups of partitions. Everybody may read, until `toggle_right`."""

    def __init__(self, topics, audit=None, **options):
        super().__init__()
        self.host, self.acls, self.touched, self.replicas = Host(), MetadataCache(), 0, {}
        self._options, self._opened = {"replicas": (1,), **options}, 0
        self.services.authorizer = AclAuthorizer(
            self.acls, on_change=self.services.fetch_sessions.wake_all
        )
        self.toggle_right("*", "User:*", AclPermission.ALLOW)
        for topic, count in topics.items():
            self.add_topic(topic, count)
            for index in range(count):
                self.open(topic, index)
        self.dispatcher = Dispatcher([fetch.HANDLER], self.services, audit=audit)

    def open(self, topic, index):
        replica, self._opened = self.host.partition(self._opened, **self._options), self._opened + 1
        replica.topic, replica.topic_id = topic, id_of(topic)
        self.replicas[topic, index] = replica
        self.partitions[topic, index] = self.partitions[id_of(topic), index] = replica

    def delete(self, topic, index):
        del self.partitions[topic, index], self.partitions[id_of(topic), index]
        self.replicas.pop((topic, index)).retire(is_moved=False)

    def toggle_right(self, topic, principal, permission=AclPermission.DENY):
        acl = Acl(
            ResourceType.TOPIC,
            PatternType.LITERAL,
            topic,
            principal,
            "*",
            Operation.READ,
            permission,
        )
        change = AclRemoved if acl in self.acls.state.acls else AclAdded
        self.acls.apply([change(acl)], self.acls.offset + 1, 1)

    def partition(self, topic, index):
        self.touched += 1
        return super().partition(topic, index)

    def partition_by_id(self, topic_id, index):
        self.touched += 1
        return super().partition_by_id(topic_id, index)

    async def pass_time(self, ms=WAIT_MS + 20):
        self.host.clock.advance(ms)
        asyncio.get_running_loop().now += ms / 1000
        await asyncio.sleep(0)
        await settle()


class Consumer:
    """Without a session, it lists its partitions in rotating order, as librdkafka does."""

    def __init__(self, broker, keys, *, has_session, version=16, is_for_wire=True, **fields):
        self.broker, self.version, self.is_for_wire = broker, version, is_for_wire
        self.has_session = has_session
        self.fields = {"max_wait_ms": WAIT_MS, "min_bytes": 1, **fields}
        self.wanted = {key: FetchPartition(key[1], partition_max_bytes=1 << 20) for key in keys}
        self.session = Session("c-1", "CLIENTS", "127.0.0.1")
        self.exchange = None
        self.forget_session()

    def forget_session(self):
        self.sent, self.session_id, self.epoch = {}, 0, 0 if self.has_session else -1

    def request(self):
        before = self.sent if self.epoch > 0 else {}
        first = next(iter(self.wanted))
        self.wanted[first] = self.wanted.pop(first)
        self.sent = {key: replace(one) for key, one in self.wanted.items()}
        named = [key for key, one in self.sent.items() if before.get(key) != one]
        return FetchRequest(
            session_id=self.session_id,
            session_epoch=self.epoch,
            topics=[
                FetchTopic(topic, id_of(topic), [self.sent[key] for key in keys])
                for topic, keys in groupby(named, lambda key: key[0])
            ],
            forgotten_topics_data=[
                ForgottenTopic(topic, id_of(topic), [index])
                for topic, index in before
                if (topic, index) not in self.sent
            ],
            **self.fields,
        )

    def send(self, request=None):
        frame = memoryview(frame_of(ApiKey.FETCH, self.version, request or self.request()))
        exchange = self.exchange = self.broker.dispatcher.dispatch(
            self.session, frame, 4, len(frame), direct=self.is_for_wire
        )
        if not exchange.is_done and exchange.reply is not None:
            exchange.wait_for(asyncio.ensure_future(exchange.reply))

    def receive(self):
        """The partitions of the response by (topic, index), or None while it waits."""
        if not self.exchange.is_done:
            return None
        exchange, self.exchange, out = self.exchange, None, bytearray()
        assert not isinstance(exchange.reply, Exception), exchange.reply
        parts = self.broker.dispatcher.encode(exchange, out) or [out]
        frame = b"".join(part.read() if hasattr(part, "read") else part for part in parts)
        response, end = FetchResponse.decode_from(frame, 8 + (self.version >= 12), self.version)
        assert end == len(frame)
        assert response.error_code == 0
        self.session_id = response.session_id
        if self.has_session:
            self.epoch = self.epoch + 1 if self.session_id else 0
        found = [
            ((topic.topic or topic.topic_id.rstrip(b".").decode(), data.partition_index), data)
            for topic in response.responses
            for data in topic.partitions
        ]
        assert len(dict(found)) == len(found)
        return dict(found)

    async def fetch(self):
        self.send()
        await settle()
        if not self.exchange.is_done:
            await self.broker.pass_time()
        return self.receive()

    def disconnect(self):
        if self.exchange is not None and not self.exchange.is_done:
            self.exchange.cancel()
        self.session.close()
        self.exchange, self.session = None, Session("c-2", "CLIENTS", "127.0.0.1")
