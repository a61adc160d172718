import asyncio
import contextlib
import gc
import os
import random
import socket
import ssl
import weakref

import pytest
import uvloop

from broker.api.network.tls import server_context
from broker.tls.transport import TLS_RECORD_PLAINTEXT_BYTES_MAX, accept
from tests.support.security.certificates import Authority
from tests.support.waiting import SECONDS_MAX, async_wait_until

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def context(tmp_path_factory):
    signed = Authority(tmp_path_factory.mktemp("tls")).sign("localhost")
    return server_context(certificate=str(signed.certificate), key=str(signed.key))


class Receiver(asyncio.BufferedProtocol):
    """Offers buffers of any size, and pauses now and then."""

    def __init__(self, seed=0):
        self.chance = random.Random(seed)
        self.data = bytearray()
        self.space = memoryview(bytearray(100))
        self.is_paused = self.is_lost = False
        self.kept_max = 0

    def connection_made(self, transport):
        self.transport = transport

    def get_buffer(self, sizehint):
        return self.space

    def buffer_updated(self, nbytes):
        assert not self.is_paused
        self.data += self.space[:nbytes]
        self.space = memoryview(
            bytearray(self.chance.choice([1, 4096, TLS_RECORD_PLAINTEXT_BYTES_MAX, 300_000]))
        )
        if self.chance.random() < 0.5:
            self.is_paused = True
            self.transport.pause_reading()
            asyncio.get_running_loop().call_soon(self.resume)

    def resume(self):
        kept = len(self.transport._undelivered_bytes) + self.transport._incoming.pending
        self.kept_max, self.is_paused = max(self.kept_max, kept), False
        self.transport.resume_reading()

    def connection_lost(self, exc):
        self.is_lost = True


@contextlib.asynccontextmanager
async def connected(context, protocol, version=ssl.TLSVersion.TLSv1_3):
    dialing = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    dialing.check_hostname, dialing.verify_mode = False, ssl.CERT_NONE
    dialing.maximum_version = version
    with socket.create_server(("127.0.0.1", 0)) as server:
        theirs = socket.create_connection(server.getsockname(), SECONDS_MAX)
        ours, _ = server.accept()
    _, peer = await asyncio.gather(
        accept(lambda: protocol, ours, context, SECONDS_MAX),
        asyncio.to_thread(dialing.wrap_socket, theirs, suppress_ragged_eofs=False),
    )
    with peer:
        yield peer
    await async_wait_until(lambda: protocol.is_lost)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("seed", range(8))
def test_all_data_arrives_before_the_end_however_the_protocol_pauses(context, seed, version):
    chance, receiver = random.Random(seed), Receiver(seed)
    pieces = [
        chance.randbytes(chance.choice([1, 50, TLS_RECORD_PLAINTEXT_BYTES_MAX, 200_000]))
        for _ in range(30)
    ]

    def send(peer):
        for piece in pieces:
            peer.sendall(piece)
        if seed % 2:
            peer.unwrap()
        else:
            peer.shutdown(socket.SHUT_WR)

    async def test():
        async with connected(context, receiver, version) as peer:
            await asyncio.to_thread(send, peer)
            await async_wait_until(lambda: receiver.is_lost)

    uvloop.run(test())
    assert receiver.data == b"".join(pieces)
    assert receiver.kept_max < 3 * TLS_RECORD_PLAINTEXT_BYTES_MAX


def test_the_last_response_arrives_although_the_peer_sends_after_the_close(context):
    receiver, response = Receiver(), os.urandom(8_000_000)

    async def test():
        async with connected(context, receiver) as peer:
            receiver.transport.write(response)
            receiver.transport.close()
            await asyncio.to_thread(peer.sendall, bytes(100_000))
            with peer.makefile("rb") as stream:
                assert await asyncio.to_thread(stream.read) == response

    uvloop.run(test())
    assert not receiver.data


def test_a_forged_record_ends_the_connection(context):
    receiver = Receiver()

    async def test():
        async with connected(context, receiver) as peer:
            os.write(peer.fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
            await async_wait_until(lambda: receiver.is_lost)

    uvloop.run(test())
    assert not receiver.data


def test_a_lost_connection_is_freed_without_a_garbage_collection(context):
    async def test():
        receiver = Receiver()
        async with connected(context, receiver):
            receiver.transport.write(bytes(8_000_000))
            session = weakref.ref(receiver.transport.get_extra_info("ssl_object"))
        del receiver
        await async_wait_until(lambda: session() is None)

    gc.disable()
    try:
        uvloop.run(test())
    finally:
        gc.enable()


@pytest.mark.parametrize(("sent", "error"), [(b"", TimeoutError), (b"GET / HTTP", ssl.SSLError)])
def test_a_failed_handshake_closes_the_socket_and_connects_no_protocol(context, sent, error):
    async def test():
        receiver, (ours, theirs) = Receiver(), socket.socketpair()
        with theirs:
            theirs.sendall(sent)
            with pytest.raises(error):
                await accept(lambda: receiver, ours, context, SECONDS_MAX if sent else 0.01)
            assert await asyncio.to_thread(theirs.recv, 1) == b""
        assert not receiver.is_lost

    uvloop.run(test())
