"""Stands between a broker and its clients. It can cut connections, and imitate an older Kafka."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections import deque
from dataclasses import replace

from ottla.protocol.api import ApiKey
from ottla.protocol.messages.api_versions_response import ApiVersionsResponse

HOST = "127.0.0.1"


class KafkaProxy:
    """The broker's metadata names the proxy. With `versions`, the broker offers no other APIs and
    no higher versions; `unserved` lists the requests that ignore this."""

    def __init__(self, broker, versions=None):
        self.unserved = set()
        self.bytes_per_second = None
        """If set, the responses of all connections wait in one queue before a slow line."""
        self._line = threading.Lock()
        self._versions = versions
        self._broker_port = int(broker.rpartition(":")[2])
        self._listener = socket.create_server((HOST, 0))
        self._port = self._listener.getsockname()[1]
        self._sockets = []
        self.bootstrap = f"{HOST}:{self._port}"

    def __enter__(self):
        self._start(self._accept)
        return self

    def __exit__(self, *_):
        self._sockets.append(self._listener)
        self.cut()

    def cut(self):
        sockets, self._sockets = self._sockets, []
        for one in sockets:
            with one, contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def _start(self, function, *arguments):
        def run():
            with contextlib.suppress(OSError):
                function(*arguments)

        threading.Thread(target=run, daemon=True).start()

    def _accept(self):
        while True:
            client, asked = self._listener.accept()[0], deque()
            try:
                broker = socket.create_connection((HOST, self._broker_port))
            except OSError:
                client.close()
                continue
            self._sockets.extend([client, broker])
            self._start(self._pass_requests, client, broker, asked)
            self._start(self._pass_responses, broker, client, asked)

    def _pass_requests(self, client, broker, asked):
        for frame in _frames(client):
            self._note_request(frame, asked)
            broker.sendall(len(frame).to_bytes(4) + frame)
        broker.shutdown(socket.SHUT_RDWR)

    def _pass_responses(self, broker, client, asked):
        for frame in _frames(broker):
            changed = self._response(frame, asked)
            self._deliver(client, len(changed).to_bytes(4) + changed)
        client.shutdown(socket.SHUT_RDWR)

    def _deliver(self, client, data):
        if (rate := self.bytes_per_second) is None:
            client.sendall(data)
            return
        with self._line:
            for start in range(0, len(data), rate // 10):
                piece = data[start : start + rate // 10]
                time.sleep(len(piece) / rate)
                client.sendall(piece)

    def _note_request(self, frame, asked):
        key, version = ApiKey(int.from_bytes(frame[:2])), int.from_bytes(frame[2:4])
        asked.append((key, version))
        is_checked = self._versions and key is not ApiKey.API_VERSIONS
        if is_checked and version > self._versions.get(key, -1):
            self.unserved.add((key, version))

    def _response(self, frame, asked):
        key, version = asked.popleft()
        if key is ApiKey.METADATA:
            ports = self._broker_port, self._port
            return frame.replace(*(HOST.encode() + port.to_bytes(4) for port in ports))
        if key is ApiKey.API_VERSIONS and self._versions:
            served = [
                replace(one, max_version=min(one.max_version, self._versions[one.api_key]))
                for one in ApiVersionsResponse.decode(frame, version, 4).api_keys
                if one.api_key in self._versions
            ]
            return frame[:4] + ApiVersionsResponse(api_keys=served).encode(version)
        return frame


def _frames(origin):
    with contextlib.suppress(OSError), origin.makefile("rb") as stream:
        while size := int.from_bytes(stream.read(4)):
            if len(frame := stream.read(size)) == size:
                yield frame
