"""Thousands of clients in one thread: bare sockets that send prepared requests to one broker."""

import contextlib
import os
import selectors
import socket
import ssl
import struct
import time

from ottla.core.system.operating_system import raise_descriptor_limit
from ottla.record.build import build_batch
from tests.support.waiting import SECONDS_MAX

WITH_PLAIN = {"sasl.enabled.mechanisms": "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN"}
VALUE_BYTES = 900_000


def _text(value):
    return struct.pack(">h", len(value)) + value.encode()


def _sized(data):
    return struct.pack(">i", len(data)) + data


def _request(key, version, body):
    return _sized(struct.pack(">hhih", key, version, 1, -1) + body)


def _partition(topic):
    return struct.pack(">i", 1) + _text(topic) + struct.pack(">ii", 1, 0)


def produce_request(topic, value_bytes=VALUE_BYTES):
    record = (b"key", os.urandom(value_bytes), (), int(time.time() * 1000))
    batch = _sized(bytes(build_batch([record])))
    return _request(0, 7, struct.pack(">hhi", -1, -1, 60_000) + _partition(topic) + batch)


def produce_error(response):
    return int.from_bytes(response[-30:-28])


def fetch_request(topic, bytes_max=1_000_000):
    head = struct.pack(">iiiib", -1, 500, 1, bytes_max, 0)
    return _request(1, 4, head + _partition(topic) + struct.pack(">qi", 0, bytes_max))


def receive(peer):
    with peer.makefile("rb") as stream:
        return stream.read(int.from_bytes(stream.read(4)))


def ask(peer, request):
    peer.sendall(request)
    return receive(peer)


def send_together(peers, request):
    """Each peer sends a piece in its turn, so that all requests are incomplete at once."""
    with selectors.DefaultSelector() as writable:
        for peer in peers:
            peer.setblocking(False)
            writable.register(peer, selectors.EVENT_WRITE, [0])
        while writable.get_map():
            ready = writable.select(SECONDS_MAX)
            assert ready, "the broker reads no more"
            for (peer, _, _, sent), _ in ready:
                with contextlib.suppress(BlockingIOError, ssl.SSLWantWriteError):
                    sent[0] += peer.send(request[sent[0] : sent[0] + 65_536])
                if sent[0] == len(request):
                    writable.unregister(peer)
                    peer.settimeout(SECONDS_MAX)


class Crowd(contextlib.ExitStack):
    """Closes its connections at the end. A secure cluster needs the settings WITH_PLAIN."""

    def __init__(self, cluster, node_id=1):
        super().__init__()
        raise_descriptor_limit()
        self._host, self._port = cluster.address(node_id).rsplit(":", 1)
        self._config = cluster.client_config
        authority = self._config.get("ssl.ca.location")
        self._tls = authority and ssl.create_default_context(cafile=authority)

    def connect(self):
        peer = socket.create_connection((self._host, int(self._port)), SECONDS_MAX)
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if not self._tls:
            return self.enter_context(peer)
        peer = self.enter_context(self._tls.wrap_socket(peer, server_hostname=self._host))
        login = "\0".join(("", self._config["sasl.username"], self._config["sasl.password"]))
        ask(peer, _request(17, 1, _text("PLAIN")))
        assert ask(peer, _request(36, 0, _sized(login.encode())))[4:6] == bytes(2)
        return peer

    def add_idle(self, topic, count):
        """Clients that have written one large batch and read one."""
        writing, reading = produce_request(topic), fetch_request(topic)
        peers = []
        for _ in range(count):
            peers.append(self.connect())
            assert produce_error(ask(peers[-1], writing)) == 0
            assert len(ask(peers[-1], reading)) > VALUE_BYTES
        return peers
