"""One secure broker, whose limits a client exhausts. A load balancer stands at 127.0.0.2."""

import base64
import contextlib
import http.client
import socket
import ssl
import sys

import pytest

from broker.web.api.app import READ_REQUESTS_PER_USER_MAX
from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.waiting import wait_until

CONNECTIONS_MAX = 16
TOKEN = "the-token-of-this-test"
API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000001 0000")
SETTINGS = {
    "max.connections": CONNECTIONS_MAX,
    "max.connections.per.ip.overrides": "192.0.2.66:0",
    "ottla.proxy.protocol.trusted.proxies": "127.0.0.2",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN",
    "http.metrics.token": TOKEN,
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, secure=True, settings=SETTINGS) as started:
        with Admin(started.bootstrap, security=started.security) as admin:
            admin.create_topic("news", 1)
            admin.set_password("board", "secret")
            entry = (ResourceType.TOPIC, PatternType.LITERAL, "news", "User:board", "*")
            admin.create_acls([Acl(*entry, Operation.READ, AclPermission.ALLOW)])
        yield started


@pytest.fixture
def stack():
    with contextlib.ExitStack() as opened:
        yield opened


def get(stack, cluster, path, authorization=""):
    link = http.client.HTTPConnection(cluster.http_address(1), timeout=60)
    stack.callback(link.close)
    link.request("GET", path, headers={"authorization": authorization})
    return stack.enter_context(link.getresponse())


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def connect(stack, cluster, header=b"", source="127.0.0.1"):
    """A connection with TLS to the client listener."""
    port = int(cluster.address(1).rpartition(":")[2])
    plain = stack.enter_context(socket.create_connection(("127.0.0.1", port), 60, (source, 0)))
    plain.sendall(header)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return stack.enter_context(context.wrap_socket(plain))


def exchange(link, frame):
    link.sendall(frame)
    with link.makefile("rb") as responses:
        return responses.read(int.from_bytes(responses.read(4)))


def request(key, body):
    content = key.to_bytes(2) + bytes.fromhex("0001 00000001 0000") + body
    return len(content).to_bytes(4) + content


def log_in(link, user, password):
    token = f"\0{user}\0{password}".encode()
    assert exchange(link, request(17, b"\0\x05PLAIN"))[4:6] == b"\0\0"
    assert exchange(link, request(36, len(token).to_bytes(4) + token))[4:6] == b"\0\0"
    return link


def is_served(link):
    with contextlib.suppress(OSError):
        return bool(exchange(link, API_VERSIONS))
    return False


def test_the_streams_of_one_user_leave_readers_for_others(cluster, stack):
    board, admin = basic("board", "secret"), basic("admin", cluster.security.password)
    wait_until(lambda: get(stack, cluster, "/v1/topics/news", board).status == 200)
    streams = [
        get(stack, cluster, "/v1/topics/news/events", board)
        for _ in range(READ_REQUESTS_PER_USER_MAX + 1)
    ]
    assert [one.status for one in streams] == [200] * READ_REQUESTS_PER_USER_MAX + [503]
    assert get(stack, cluster, "/v1/topics/news/records", admin).status == 200


def test_the_connections_of_one_user_yield_to_another_user_but_not_all_to_strangers(cluster, stack):
    leaked = [log_in(connect(stack, cluster), "board", "secret") for _ in range(CONNECTIONS_MAX)]
    admin = log_in(connect(stack, cluster), "admin", cluster.security.password)
    for _ in range(CONNECTIONS_MAX):
        assert is_served(connect(stack, cluster))
    assert is_served(admin)
    assert CONNECTIONS_MAX // 2 < sum(map(is_served, leaked)) < CONNECTIONS_MAX


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
def test_only_a_trusted_load_balancer_names_the_client(cluster, stack):
    def header(address):
        return f"PROXY TCP4 {address} 127.0.0.1 4000 9092\r\n".encode()

    assert is_served(connect(stack, cluster, header("192.0.2.7"), "127.0.0.2"))
    with contextlib.suppress(OSError):
        assert not is_served(connect(stack, cluster, header("192.0.2.66"), "127.0.0.2"))
    wait_until(lambda: "192.0.2.66:4000) refused: 0 connections" in cluster.log(1))
    for sent, source in ((b"", "127.0.0.2"), (header("192.0.2.7"), "127.0.0.1")):
        with pytest.raises((ssl.SSLError, ConnectionError)):
            connect(stack, cluster, sent, source)
    wait_until(lambda: "it sent no PROXY header" in cluster.log(1))


def test_metrics_need_the_token_and_probes_do_not(cluster, stack):
    for wrong in ("", "Bearer", f"Bearer {TOKEN}x", "Bearer \xe4", f"Basic {TOKEN}"):
        refusal = get(stack, cluster, "/metrics", wrong)
        assert (refusal.status, refusal.headers["www-authenticate"][:6]) == (401, "Bearer")
    assert get(stack, cluster, "/metrics", f"bearer {TOKEN}").status == 200
    assert get(stack, cluster, "/health/live").status == 200
    assert TOKEN not in cluster.log(1)
