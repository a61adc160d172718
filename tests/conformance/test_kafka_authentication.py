"""Apache Kafka's own client authenticates at a broker by each mechanism."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.kafka.apache_kafka import run_tool
from tests.support.security.sasl_cluster import (
    MECHANISMS,
    PASSWORD,
    PROTOCOLS,
    PROVIDER,
    REAUTH_MS,
    USER,
    Secured,
    sasl_cluster,
)

TOPICS = "org.apache.kafka.tools.TopicCommand"
PERFORMANCE = "org.apache.kafka.tools.ProducerPerformance"
_SECURITY = "org.apache.kafka.common.security"


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    with sasl_cluster(tmp_path_factory.mktemp("sasl")) as found:
        yield found


def client_file(
    secured: Secured, folder: Path, protocol: str, mechanism: str, password: str = PASSWORD
) -> Path:
    """The properties of a client with a password."""
    module = "plain.Plain" if mechanism == "PLAIN" else "scram.Scram"
    file = folder / "client.properties"
    file.write_text(
        f"bootstrap.servers=127.0.0.1:{secured.ports[protocol]}\n"
        f"security.protocol={protocol}\n"
        f"sasl.mechanism={mechanism}\n"
        f"sasl.jaas.config={_SECURITY}.{module}LoginModule required "
        f'username="{USER}" password={json.dumps(password)};\n'  # it escapes as Java does
        f"ssl.truststore.type=PEM\n"
        f"ssl.truststore.location={secured.authority}\n",
        "ascii",
    )
    return file


def topics(secured: Secured, protocol: str, file: Path) -> str:
    address = f"127.0.0.1:{secured.ports[protocol]}"
    return run_tool(TOPICS, address, "--list", "--command-config", str(file))


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_client_with_a_password_is_served(
    secured: Secured, tmp_path: Path, protocol: str, mechanism: str
) -> None:
    file = client_file(secured, tmp_path, protocol, mechanism)
    assert "orders" in topics(secured, protocol, file)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_wrong_password_is_an_authentication_error(
    secured: Secured, tmp_path: Path, mechanism: str
) -> None:
    file = client_file(secured, tmp_path, "SASL_PLAINTEXT", mechanism, "hunter2")
    with pytest.raises(AssertionError, match="Authentication failed"):
        topics(secured, "SASL_PLAINTEXT", file)


def produce(secured: Secured, file: Path, *properties: str) -> str:
    """Send records for three sessions of a connection."""
    return run_tool(
        PERFORMANCE,
        f"127.0.0.1:{secured.ports['SASL_SSL']}",
        *("--topic", "orders", "--record-size", "100", "--throughput", "100"),
        *("--num-records", str(3 * REAUTH_MS // 10), "--command-config", str(file)),
        properties=properties,
    )


def test_a_producer_authenticates_again_while_it_sends(secured: Secured, tmp_path: Path) -> None:
    file = client_file(secured, tmp_path, "SASL_SSL", "SCRAM-SHA-512")
    assert f"{3 * REAUTH_MS // 10} records sent" in produce(secured, file)


def test_a_client_with_a_token_is_served(secured: Secured, tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text(PROVIDER.token(USER, scope="kafka"))
    package = f"{_SECURITY}.oauthbearer"
    file = tmp_path / "client.properties"
    file.write_text(
        "security.protocol=SASL_SSL\n"
        "sasl.mechanism=OAUTHBEARER\n"
        f"sasl.jaas.config={package}.OAuthBearerLoginModule required;\n"
        f"sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler\n"
        f"sasl.oauthbearer.jwt.retriever.class={package}.FileJwtRetriever\n"
        f"sasl.oauthbearer.token.endpoint.url={token.as_uri()}\n"
        "ssl.truststore.type=PEM\n"
        f"ssl.truststore.location={secured.authority}\n"
    )
    allowed = "org.apache.kafka.sasl.oauthbearer.allowed"
    properties = (f"-D{allowed}.urls={token.as_uri()}", f"-D{allowed}.files={token}")
    assert "records sent" in produce(secured, file, *properties)
