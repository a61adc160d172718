"""A client that sends single requests to a SASL listener."""

from __future__ import annotations

import asyncio
import ssl
import struct
from typing import Any

from broker.api.handlers import load_all_handlers
from broker.api.network.listener import Server
from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey, api_spec, request_header_version, response_header_version
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from ottla.testing import Cluster
from tests.support.security.sasl import scram_client
from tests.support.waiting import SECONDS_MAX

KEYS = {api_spec(one.api_key).request_type: one.api_key for one in load_all_handlers()}
PASSWORD = b"\0alice\0secret"


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def connect(cls, server: Server) -> Client:
        return cls(*await asyncio.open_connection("127.0.0.1", server.ports["SAFE"]))

    def send(self, request: Any, version: int) -> ApiKey:
        key = KEYS[type(request)]
        header = struct.pack(">hhih", key, version, 7, -1)
        header += b"\0" * (request_header_version(key, version) - 1)
        frame = header + request.encode(version)
        self.writer.write(struct.pack(">i", len(frame)) + frame)
        return key

    async def ask(self, request: Any, version: int) -> Any:
        key = self.send(request, version)
        return await self.answer(key, version)

    async def answer(self, key: ApiKey, version: int) -> Any:
        async with asyncio.timeout(SECONDS_MAX):
            (size,) = struct.unpack(">i", await self.reader.readexactly(4))
            frame = await self.reader.readexactly(size)
        start = 4 + response_header_version(key, version)
        return api_spec(key).response_type.decode(frame, version, start)

    async def log_in(self, token: bytes = PASSWORD, mechanism: str = "PLAIN") -> Any:
        chosen = await self.ask(SaslHandshakeRequest(mechanism), 1)
        assert chosen.error_code == ErrorCode.NONE
        return await self.ask(SaslAuthenticateRequest(token), 2)

    async def is_closed(self) -> bool:
        async with asyncio.timeout(SECONDS_MAX):
            try:
                return await self.reader.read(1) == b""
            except ConnectionError:
                return True


async def log_in(
    cluster: Cluster, node_id: int, user: str, password: str, extensions: str = ""
) -> tuple[Client, Any]:
    """A client of one broker, and the last response to its authentication."""
    host, port = cluster.address(node_id).split(":")
    tls = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
    client = Client(*await asyncio.open_connection(host, int(port), ssl=tls))
    scram = scram_client(ScramMechanism.SCRAM_SHA_512, user, password)
    first = scram.get_client_first() + extensions
    scram.client_first_bare += extensions
    challenge = await client.log_in(first.encode(), "SCRAM-SHA-512")
    scram.set_server_first(challenge.auth_bytes.decode())
    return client, await client.ask(SaslAuthenticateRequest(scram.get_client_final().encode()), 2)
