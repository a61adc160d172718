"""Users and their passwords, by the AdminClients of others, on a cluster of three brokers."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import confluent_kafka.admin as confluent
import kafka.admin as kafka_python
import pytest

from ottla.client.connections.connection import Connection
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_user_scram_credentials_request import (
    DescribeUserScramCredentialsRequest,
)
from ottla.protocol.messages.describe_user_scram_credentials_response import (
    DescribeUserScramCredentialsResponse,
)
from ottla.testing import Cluster

SECONDS_MAX = 60


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3) as cluster:
        yield cluster


def users_of_each_broker(cluster: Cluster) -> list[dict[str, dict[int, int]]]:
    """The iterations by user and mechanism, as each broker describes them at the moment."""
    found = []
    for node_id in cluster.node_ids:
        host, port = cluster.address(node_id).split(":")
        connection = Connection.open(Address(host, int(port)), ClientOptions.make(SECONDS_MAX))
        with contextlib.closing(connection):
            response = connection.request(
                ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
                DescribeUserScramCredentialsRequest(None),
                DescribeUserScramCredentialsResponse,
            )
        found.append(
            {
                one.user: {info.mechanism: info.iterations for info in one.credential_infos}
                for one in response.results
            }
        )
    return found


def test_every_broker_knows_a_change_once_the_request_has_succeeded(cluster: Cluster) -> None:
    admin = confluent.AdminClient({"bootstrap.servers": cluster.bootstrap})
    sha_512 = confluent.ScramMechanism.SCRAM_SHA_512
    anna = confluent.UserScramCredentialUpsertion(
        "anna", confluent.ScramCredentialInfo(sha_512, 5000), b"secret"
    )
    for future in admin.alter_user_scram_credentials([anna]).values():
        future.result(SECONDS_MAX)
    assert users_of_each_broker(cluster) == [{"anna": {2: 5000}}] * 3
    described = admin.describe_user_scram_credentials(["anna"])["anna"].result(SECONDS_MAX)
    assert [(one.mechanism, one.iterations) for one in described.scram_credential_infos] == [
        (sha_512, 5000)
    ]
    removal = confluent.UserScramCredentialDeletion("anna", sha_512)
    for future in admin.alter_user_scram_credentials([removal]).values():
        future.result(SECONDS_MAX)
    assert users_of_each_broker(cluster) == [{}] * 3


def test_kafka_python_sets_describes_and_removes_passwords(cluster: Cluster) -> None:
    admin = kafka_python.KafkaAdminClient(bootstrap_servers=cluster.bootstrap)
    with contextlib.closing(admin):
        sha_256 = kafka_python.ScramMechanism.SCRAM_SHA_256
        ben = kafka_python.UserScramCredentialUpsertion("ben", sha_256, "secret")
        removal = kafka_python.UserScramCredentialDeletion("ben", sha_256)
        assert admin.alter_user_scram_credentials([ben]) == {"ben": None}
        described = admin.describe_user_scram_credentials()["ben"]["credential_infos"]
        assert [one["mechanism"] for one in described] == [sha_256]
        assert admin.alter_user_scram_credentials([removal]) == {"ben": None}
        assert admin.describe_user_scram_credentials() == {}
