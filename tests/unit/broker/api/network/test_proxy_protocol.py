import asyncio
import socket

import pytest

from broker.api.network.proxy_protocol import (
    TRUSTED_PROXIES_SETTING,
    ProxySettings,
    is_trusted,
    read_client_address,
)
from broker.ports.addresses import Address
from ottla.core.errors import ConfigError, DecodeError

IPV4 = bytes([192, 0, 2, 7, 10, 0, 0, 1]) + bytes.fromhex("c000 2384")
IPV6 = bytes.fromhex("20010db8" + "00" * 11 + "07" + "00" * 15 + "01" + "c000 2384")
EXTENSIONS = bytes.fromhex("030004 bce5951f 04004a") + bytes(74)


def binary(command, family, block):
    return b"\r\n\r\n\0\r\nQUIT\n" + bytes([command, family]) + len(block).to_bytes(2) + block


def read(sent, piece_bytes):
    """The client that the bytes name, and the bytes that stay unread."""

    async def story():
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.setblocking(False)
            reading = asyncio.create_task(read_client_address(ours))
            for start in range(0, len(sent), piece_bytes):
                theirs.sendall(sent[start : start + piece_bytes])
                await asyncio.sleep(0)
            theirs.close()
            return await reading, ours.recv(1_000)

    return asyncio.run(story())


@pytest.mark.parametrize("piece_bytes", [1, 1_000])
@pytest.mark.parametrize(
    ("header", "host"),
    [
        (b"PROXY TCP4 192.0.2.7 10.0.0.1 49152 9092\r\n", "192.0.2.7"),
        (b"PROXY TCP6 2001:DB8:0::7 ::1 49152 9092\r\n", "2001:db8::7"),
        (b"PROXY TCP6 ::ffff:192.0.2.7 ::1 49152 9092\r\n", "192.0.2.7"),
        (b"PROXY UNKNOWN\r\n", None),
        (b"PROXY UNKNOWN ".ljust(105, b"f") + b"\r\n", None),
        (binary(0x21, 0x11, IPV4), "192.0.2.7"),
        (binary(0x21, 0x11, IPV4 + EXTENSIONS), "192.0.2.7"),
        (binary(0x21, 0x21, IPV6), "2001:db8::7"),
        (binary(0x21, 0x00, b""), None),
        (binary(0x20, 0x00, b""), None),
        (binary(0x20, 0x11, IPV4 + EXTENSIONS), None),  # a health check of AWS's load balancer
    ],
)
def test_a_header_is_read_to_its_end_and_no_further(header, host, piece_bytes):
    assert read(header + b"\x16\x03", piece_bytes) == (host and Address(host, 49152), b"\x16\x03")


@pytest.mark.parametrize(
    "header",
    [
        b"\0\0\0\x0a",
        b"\x16\x03\x01",
        b"PROXY " + b"x" * 200,
        b"PROXY UNKNOWNS\r\n",
        b"PROXY TCP4 ::1 ::1 1 2\r\n",
        b"PROXY TCP4 192.0.2.07 10.0.0.1 1 2\r\n",
        b"PROXY TCP4 example.com 10.0.0.1 1 2\r\n",
        b"PROXY TCP6 fe80::1%\x1b[2J ::1 1 2\r\n",
        b"PROXY TCP4 192.0.2.7 10.0.0.1 65536 2\r\n",
        b"PROXY TCP4 192.0.2.7 10.0.0.1 \xff 2\r\n",
        binary(0x11, 0x11, IPV4),
        binary(0x22, 0x11, IPV4),
        binary(0x21, 0x41, IPV4),
        binary(0x21, 0x21, IPV4),
    ],
)
def test_anything_else_is_refused(header):
    with pytest.raises(DecodeError) as refusal:
        read(header, 1_000)
    assert str(refusal.value).isprintable()


@pytest.mark.parametrize("sent", [b"", b"PROXY TCP4", binary(0x21, 0x11, IPV4)[:-1]])
def test_a_proxy_that_leaves_early_has_not_broken_the_protocol(sent):
    with pytest.raises(ConnectionError):
        read(sent, 1_000)


def test_a_listener_trusts_its_own_proxies_or_else_the_general_ones():
    settings = ProxySettings(("10.0.0.0/24", "fe80::/10"))
    hosts = ("10.0.0.7", "::ffff:10.0.0.7", "fe80::1%eth0", "10.0.1.7")
    assert [is_trusted(one, settings.networks({})) for one in hosts] == [True, True, True, False]
    assert not is_trusted("10.0.0.7", settings.networks({TRUSTED_PROXIES_SETTING: ()}))
    with pytest.raises(ConfigError, match=TRUSTED_PROXIES_SETTING):
        ProxySettings(("balancer.example",)).networks({})
