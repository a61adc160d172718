"""`ottla-server` with more commands on its control channel (broker/node/testing/channel.py).

Kafka's tests look into their brokers. Where no request of Kafka's protocol has the answer, one of
these commands reads it. This is the only file of the suite that knows the inside of a broker.
"""

import base64
import json
import socket
import sys

import ottla_server

from broker.api.network import connection, login
from broker.api.quotas.client_quotas import quota_client_of
from broker.api.quotas.connection_rates import limits_by_address, parse_address
from broker.api.quotas.table import QuotaKind, QuotaTable
from broker.api.security.sasl.authentication import Authentication, State
from broker.api.security.session import Session
from broker.generated.gateway_pb2 import Forward
from broker.http.gateway.forwarding import ForwardedRequestHandler
from broker.node.testing.channel import COMMANDS
from broker.node.testing.settling import require_running_broker
from broker.replication import assigned_partitions
from broker.shares.delivery import loaded
from ottla.core.errors import ProtocolError


def services_of(node):
    return require_running_broker(node).broker.services


async def request(node, frame, principal):
    """Serve a Kafka request. The frames are in base64, without their lengths."""
    server = require_running_broker(node).server
    forward = Forward(
        principal=principal,
        host="127.0.0.1",
        listener_name=server.listeners[0].name,
        frame=base64.b64decode(frame),
    )
    response, _ = await ForwardedRequestHandler(server, services_of(node).metadata).serve(forward)
    return base64.b64encode(response).decode()


def replica(node, topic, index):
    """The state of this broker's replica, or None if it has no open log of the partition."""
    try:
        partition = services_of(node).replicas.partition(topic, index)
        folder = partition.usable_log.folder
    except ProtocolError:
        return None
    return {
        "folder": folder,
        "is_leader": partition.is_leader,
        "leader_id": partition.leader_id,
        "leader_epoch": partition.leader_epoch,
        "log_start_offset": partition.log_start_offset,
        "log_end_offset": partition.log_end_offset,
        "high_watermark": partition.high_watermark,
    }


def quota(node, kind, user, client_id):
    table = QuotaTable(services_of(node).metadata.state.quotas)
    found = table.find(QuotaKind(kind), quota_client_of(f"User:{user}", client_id))
    return None if found is None else found.limit


def throttled_ms(node, kind):
    return services_of(node).quotas.throttled_ms[QuotaKind(kind)]


def connection_rate(node, host):
    limits = limits_by_address(services_of(node).metadata.state.quotas)
    return limits.get(parse_address(host), limits.get(None))


def connection_count(node, host):
    return sum(session.host == host for session in require_running_broker(node).server.sessions())


def authentications(node):
    counts = {"succeeded": 0, "failed": 0, "expired": CountingAuthentication.expired_count}
    for _, _, has_succeeded, count in require_running_broker(node).server.authentications():
        counts["succeeded" if has_succeeded else "failed"] += count
    return counts


class CountingAuthentication(Authentication):
    """Counts the connections that close because the client did not authenticate again."""

    __slots__ = ()
    expired_count = 0

    def refusal(self, api_key, now_ms):
        reason = super().refusal(api_key, now_ms)
        if reason is not None and self.state is State.AUTHENTICATED:
            CountingAuthentication.expired_count += 1
        return reason


def read_uncommitted_by_default(node):
    """Let share groups have Kafka's default isolation level."""
    group_rules = loaded.group_rules

    def with_kafkas_default(broker, overrides, **options):
        overrides = {"share.isolation.level": "read_uncommitted", **overrides}
        return group_rules(broker, overrides, **options)

    loaded.group_rules = with_kafkas_default


def reuse_lost_offsets(node):
    """Let a leader continue at its log end after an unclean election, as Kafka does."""
    assigned_partitions.require_gap = lambda *_, **__: None


def build_principals(node, path):
    """Let the test's principal.builder.class name each client, through Principals.java."""
    settings = node.parts.settings

    def built(listener, name):
        facts = {"cluster_id": settings.cluster_id, "node_id": settings.node_id}
        with socket.socket(socket.AF_UNIX) as builder:
            builder.connect(path)
            builder.sendall(json.dumps(facts | {"listener": listener, "name": name}).encode())
            builder.shutdown(socket.SHUT_WR)
            return builder.recv(4096).decode()

    class SessionWithBuiltPrincipal(Session):
        __slots__ = ()

        def __init__(self, connection_id, listener_name):
            super().__init__(connection_id, listener_name)
            self.principal = built(listener_name, None) or self.principal

        def authenticate(self, principal, *arguments, **options):
            name = principal.partition(":")[2]
            super().authenticate(
                built(self.listener_name, name) or principal, *arguments, **options
            )

    connection.Session = SessionWithBuiltPrincipal


if __name__ == "__main__":
    sys.modules["broker.node.testing.suite"] = sys.modules[__name__]
    for command in (
        request,
        replica,
        quota,
        throttled_ms,
        connection_rate,
        connection_count,
        authentications,
        read_uncommitted_by_default,
        reuse_lost_offsets,
        build_principals,
    ):
        COMMANDS[command.__name__] = f"suite:{command.__name__}"
    login.Authentication = CountingAuthentication
    ottla_server.main()
