"""The most expensive requests about one broker: its logs, and the sessions of its clients."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from broker.api.network.dispatch import ELEMENTS_MAX
from broker.api.network.listener import Listener
from broker.api.security.delegation_tokens import DelegationTokens
from broker.api.security.sasl.authentication import SaslListener
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.settings import SaslSettings
from broker.api.telemetry.receiver import TelemetryReceiver
from controller.decisions.token_commands import TOKENS_MAX
from controller.decisions.user_commands import ITERATIONS_MAX
from controller.metadata.state import CLIENT_METRICS, DelegationToken
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.scram import ScramCredential, ScramMechanism, salted_password
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages import alter_replica_log_dirs_request as dirs
from ottla.protocol.messages import create_delegation_token_request as create_token
from ottla.protocol.messages import delete_records_request as deletions
from ottla.protocol.messages import offset_for_leader_epoch_request as epochs
from ottla.protocol.messages.describe_delegation_token_request import DescribeDelegationTokenRequest
from ottla.protocol.messages.describe_log_dirs_request import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
)
from ottla.protocol.messages.get_telemetry_subscriptions_request import (
    GetTelemetrySubscriptionsRequest,
)
from ottla.protocol.messages.push_telemetry_request import PushTelemetryRequest
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from ottla.protocol.wire import write_uvarint
from tests.support.broker.partitions import Host, fill
from tests.support.broker.telemetry_payloads import gauge, payload
from tests.support.turns.large_cluster import ELEMENTS, PARTITIONS, LargeCluster, topic_name
from tests.support.turns.measuring import (
    LISTENER,
    Meter,
    Response,
    case,
    exchange,
    frame_of,
    serving,
)

WITHOUT_LISTS = (
    ApiKey.API_VERSIONS,
    ApiKey.DESCRIBE_CLUSTER,
    ApiKey.EXPIRE_DELEGATION_TOKEN,
    ApiKey.OTTLA_CALL,
    ApiKey.REMOVE_RAFT_VOTER,
    ApiKey.RENEW_DELEGATION_TOKEN,
    ApiKey.UNREGISTER_BROKER,
    ApiKey.UNREGISTER_CONTROLLER,
)


def with_tags(key: ApiKey, count: int) -> bytes:
    """An empty request of the latest version with unknown tagged fields."""
    api = api_spec(key)
    body = bytearray(api.request_type().encode(api.max_version)[:-1])
    write_uvarint(body, count)
    return bytes(body) + b"\x7f\x00" * count


@case(*WITHOUT_LISTS)
async def requests_with_many_tagged_fields(meter: Meter) -> None:
    services = LargeCluster().services
    for key in WITHOUT_LISTS:
        body = with_tags(key, ELEMENTS if meter.is_full else 5_000)
        assert (await meter.send(services, key, api_spec(key).max_version, body)).frame


@case(ApiKey.API_VERSIONS)
async def request_beyond_the_limit(meter: Meter) -> None:
    key = ApiKey.API_VERSIONS
    body = with_tags(key, 4 * ELEMENTS_MAX)
    assert not (
        await meter.send(LargeCluster().services, key, api_spec(key).max_version, body)
    ).frame


@case(ApiKey.DESCRIBE_LOG_DIRS)
async def sizes_of_all_logs(meter: Meter) -> None:
    cluster = LargeCluster()
    directory = SimpleNamespace(path="/a", offline=False, is_cordoned=False)
    logs = [
        SimpleNamespace(directory=directory, topic=topic_name(number), partition=0, size_bytes=1)
        for number in range(meter.size(PARTITIONS))
    ]
    cast(Any, cluster.services.replicas).log_manager = SimpleNamespace(
        directories=[directory],
        logs=lambda: logs,
        moving=SimpleNamespace(copies={}, pending=SimpleNamespace(all=list)),
        disk_space=lambda directory: (1, 1),
    )
    for named in (None, [DescribableLogDirTopic(log.topic, [0]) for log in logs]):
        response = await cluster.send(meter, DescribeLogDirsRequest(named))
    assert len(response.decode().results[0].topics) == len(logs)


@case(ApiKey.DELETE_RECORDS, ApiKey.OFFSET_FOR_LEADER_EPOCH, ApiKey.ALTER_REPLICA_LOG_DIRS)
async def requests_for_many_replicas(meter: Meter) -> None:
    """The client may use every other topic, so that each request is split."""
    count = meter.size(ELEMENTS, 8_000) // 2
    cluster = LargeCluster(rights=min(count, 100_000))
    partition = Host().partition(0, replicas=(1,))
    fill(partition, b"a")

    def refuse(*_: object) -> None:
        raise ProtocolError(ErrorCode.LOG_DIR_NOT_FOUND)

    vars(cluster.services.replicas).update(
        partition=lambda *_: partition,
        maybe_partition=lambda *_: partition,
        log_moves=SimpleNamespace(request=refuse),
    )
    names = [topic_name(number) for number in range(count)]
    first = [deletions.DeleteRecordsPartition(0, 0)]
    wanted = [deletions.DeleteRecordsTopic(name, first) for name in names]
    response = await cluster.send(meter, deletions.DeleteRecordsRequest(wanted, 0))
    assert len(response.decode().topics) == count
    asked = [
        epochs.OffsetForLeaderTopic(name, [epochs.OffsetForLeaderPartition()]) for name in names
    ]
    await cluster.send(meter, epochs.OffsetForLeaderEpochRequest(topics=asked))
    moved = [dirs.AlterReplicaLogDirTopic(name, [0]) for name in names]
    await cluster.send(
        meter, dirs.AlterReplicaLogDirsRequest([dirs.AlterReplicaLogDir("/", moved)])
    )


@case(
    ApiKey.SASL_HANDSHAKE,
    ApiKey.SASL_AUTHENTICATE,
    ApiKey.CREATE_DELEGATION_TOKEN,
    ApiKey.DESCRIBE_DELEGATION_TOKEN,
)
async def logins_and_tokens(meter: Meter) -> None:
    """The key of a password is derived with the most iterations, for several clients at once."""
    cluster = LargeCluster()
    services, mechanism = cluster.services, ScramMechanism.SCRAM_SHA_512
    salted = salted_password(mechanism, "secret", b"salt", ITERATIONS_MAX)
    cluster.state.scram_credentials["alice", mechanism] = ScramCredential.from_salted_password(
        mechanism, salted, b"salt", ITERATIONS_MAX
    )
    for number in range(meter.size(TOKENS_MAX, 3_000)):
        token = DelegationToken(str(number), "User:alice", "User:alice", (), 0, 1 << 60, 1 << 60)
        cluster.state.delegation_tokens[token.token_id] = token
    services.tokens = DelegationTokens(services.metadata, "key", services.clock)
    settings = SaslSettings(mechanisms=("PLAIN", "SCRAM-SHA-512"), failure_delay_ms=0)
    offered = SaslMechanismFactory(CredentialLookup(services.metadata)).offered(settings)
    sasl = SaslListener(LISTENER, "SASL_PLAINTEXT", settings, offered)

    def login(name: str, token: bytes) -> list[bytes]:
        return [
            frame_of(ApiKey.SASL_HANDSHAKE, 1, SaslHandshakeRequest(name)),
            frame_of(ApiKey.SASL_AUTHENTICATE, 2, SaslAuthenticateRequest(token)),
        ]

    alice = login("PLAIN", b"\0alice\0secret")
    long_scram = login("SCRAM-SHA-512", b"n,,n=" + b"a" * 500_000 + b",r=nonce")
    renewers = [create_token.CreatableRenewers("User", "bob")] * meter.size(ELEMENTS, 10_000)
    create = create_token.CreateDelegationTokenRequest(renewers=renewers)
    describe = frame_of(ApiKey.DESCRIBE_DELEGATION_TOKEN, 3, DescribeDelegationTokenRequest(None))
    stories = {
        ApiKey.SASL_HANDSHAKE: [login("x" * 32_767, b"")[:1]],
        ApiKey.SASL_AUTHENTICATE: [*[alice] * 4, long_scram],
        ApiKey.CREATE_DELEGATION_TOKEN: [
            [*alice, frame_of(ApiKey.CREATE_DELEGATION_TOKEN, 3, create)]
        ],
        ApiKey.DESCRIBE_DELEGATION_TOKEN: [[*alice, describe]],
    }
    async with serving(services, None, Listener(LISTENER, "127.0.0.1", 0, sasl=sasl)) as port:
        await exchange(port, *login("SCRAM-SHA-512", b"n,,n=a,r=nonce"))  # imports
        await exchange(port, *alice, describe)
        for key, clients in stories.items():
            with meter.measuring(key.name):
                received = await asyncio.gather(*(exchange(port, *frames) for frames in clients))
    assert len(Response(key, 3, b"".join(received[0])).decode().tokens) == number + 1


@case(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, ApiKey.PUSH_TELEMETRY)
async def many_metrics_of_a_client(meter: Meter) -> None:
    cluster = LargeCluster()
    cache = cluster.services.metadata
    cluster.services.telemetry = TelemetryReceiver(cache, cluster.services.clock, bytes_max=1 << 20)
    for number in range(meter.size(1_000)):
        values = {"metrics": "org.", "match": f"client_software_name=.*|{number}"}
        cluster.state.configs[CLIENT_METRICS, str(number)] = values
    cache.install(cluster.state, cache.offset, 1)
    given = (await cluster.send(meter, GetTelemetrySubscriptionsRequest())).decode()
    metrics = payload(gauge(f"org.m{n}", 1.0, a="b") for n in range(meter.size(20_000)))
    push = PushTelemetryRequest(given.client_instance_id, given.subscription_id, False, 0, metrics)
    assert not (await cluster.send(meter, push)).decode().error_code
