"""Clients that authenticate by SASL, against brokers in memory."""

from __future__ import annotations

from dataclasses import replace

import pytest

from ottla.client import (
    Admin,
    AuthenticationError,
    ConnectionLostError,
    Consumer,
    NoClusterError,
    Producer,
    Security,
)
from ottla.client.connections.authentication import SaslError, _scram_exchange
from ottla.client.options import ClientOptions
from ottla.core.errors import ConfigError, ErrorCode, OttlaError
from ottla.protocol.api import ApiKey
from tests.support.client.fake_kafka import FakeKafka
from tests.support.client.sasl_kafka import SaslKafka

ALICE = Security(user="alice", password="secret")


@pytest.fixture
def kafka() -> SaslKafka:
    return SaslKafka()


def options_of(kafka: FakeKafka, security: Security | None) -> ClientOptions:
    return replace(kafka.options(), security=security)


def topics(kafka: FakeKafka, security: Security | None) -> list[str]:
    with Admin(kafka.bootstrap, options=options_of(kafka, security)) as admin:
        return [topic.name for topic in admin.list_topics()]


def why_refused(kafka: FakeKafka, security: Security | None) -> str:
    started_ms = kafka.clock.now_ms()
    with pytest.raises(AuthenticationError) as refused:
        topics(kafka, security)
    assert kafka.clock.now_ms() - started_ms < 1_000, "a refusal is not retried"
    assert "secret" not in str(refused.value)
    return str(refused.value)


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_a_user_is_admitted_with_the_right_password(kafka: SaslKafka, mechanism: str) -> None:
    kafka.create("t")
    security = Security(user="alice", password="secret", mechanism=mechanism)  # type: ignore[arg-type]
    assert topics(kafka, security) == ["t"]
    wrong = Security(user="alice", password="guess", mechanism=mechanism)  # type: ignore[arg-type]
    assert why_refused(kafka, wrong) == (
        "the broker at broker:9001 refused the user 'alice': Authentication failed"
    )


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256"])
def test_names_and_passwords_are_sent_as_they_are_typed(kafka: SaslKafka, mechanism: str) -> None:
    kafka.create("t")
    kafka.passwords = {"a,l=2Ce": "½ e\u0301\U0001f511,="}
    security = Security(user="a,l=2Ce", password="½ e\u0301\U0001f511,=", mechanism=mechanism)  # type: ignore[arg-type]
    assert topics(kafka, security) == ["t"]


def test_every_connection_of_a_client_authenticates(kafka: SaslKafka) -> None:
    kafka.create("t", 3)
    options = options_of(kafka, ALICE)
    with Producer(kafka.bootstrap, options=options) as producer:
        for partition in range(3):
            producer.send("t", b"v", partition=partition)
    with Consumer(kafka.bootstrap, group="g", offset_reset="earliest", options=options) as consumer:
        consumer.subscribe(["t"])
        assert len(consumer.poll(10)) == 3


def test_a_token_is_asked_for_at_each_connection(kafka: SaslKafka) -> None:
    kafka.create("t", 3)
    tokens = iter(["good", "good", "good", "bad"])
    security = Security(token=lambda: next(tokens))
    with Producer(kafka.bootstrap, options=options_of(kafka, security)) as producer:
        for partition in range(2):
            producer.send("t", b"v", partition=partition)
    assert "refused the token" in why_refused(kafka, security)


def test_a_mechanism_that_the_broker_lacks_is_named_with_the_others(kafka: SaslKafka) -> None:
    kafka.mechanisms = ["PLAIN", "SCRAM-SHA-256"]
    assert why_refused(kafka, ALICE) == (
        "the broker at broker:9001 does not accept SCRAM-SHA-512; it accepts PLAIN, SCRAM-SHA-256"
    )


def test_a_client_without_a_user_learns_that_the_port_expects_one(kafka: SaslKafka) -> None:
    for security in (None, Security()):
        assert why_refused(kafka, security) == (
            "the broker at broker:9001 expects a user or a token; it accepts "
            "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER"
        )


def test_a_client_with_a_user_learns_that_the_port_expects_none(kafka: SaslKafka) -> None:
    kafka.errors[ApiKey.SASL_HANDSHAKE].append(ErrorCode.ILLEGAL_SASL_STATE)
    assert "does not authenticate users on this port" in why_refused(kafka, ALICE)


def test_a_connection_that_breaks_for_another_reason_is_retried() -> None:
    kafka = FakeKafka()
    kafka.create("t")
    kafka.lose_answers[ApiKey.METADATA] = 1
    assert topics(kafka, None) == ["t"]


@pytest.mark.parametrize(
    "closing", [{ApiKey.API_VERSIONS}, {ApiKey.METADATA, ApiKey.SASL_HANDSHAKE}]
)
def test_a_port_that_closes_every_connection_is_asked_for_the_reason_only_once(
    kafka: SaslKafka, closing: set[ApiKey]
) -> None:
    for key in closing:
        kafka.lose_answers[key] = 1_000_000
    kafka.session_ms = 0
    with Admin(kafka.bootstrap, options=options_of(kafka, None)) as admin:
        cluster = admin._cluster
        with pytest.raises(
            (NoClusterError, ConnectionLostError), match="the connection was closed"
        ):
            cluster.metadata(None)
    assert len(kafka.requests(ApiKey.API_VERSIONS)) <= len(kafka.brokers)


def test_a_broker_that_does_not_know_the_password_is_not_trusted(kafka: SaslKafka) -> None:
    kafka.lies = True
    assert "cannot be trusted: its proof is wrong" in why_refused(kafka, ALICE)


def test_a_session_is_renewed_before_it_ends(kafka: SaslKafka) -> None:
    kafka.create("t")
    kafka.session_ms = 10_000
    with Producer(kafka.bootstrap, options=options_of(kafka, ALICE), linger_ms=0) as producer:
        for _ in range(30):
            producer.send("t", b"v")
            producer.flush()
            kafka.clock.advance(1_000)
    assert len(kafka.topics["t"][0].values()) == 30
    assert kafka.retries == []
    # Two connections, and three renewals of the one that is used.
    assert len(kafka.requests(ApiKey.SASL_HANDSHAKE)) == 5


def test_a_renewal_keeps_the_requests_that_are_in_flight(kafka: SaslKafka) -> None:
    kafka.create("t")
    kafka.session_ms = 10_000
    with Admin(kafka.bootstrap, options=options_of(kafka, ALICE)) as admin:
        connection = admin._cluster.control()
        from ottla.protocol.messages.metadata_request import MetadataRequest
        from ottla.protocol.messages.metadata_response import MetadataResponse

        first = connection.send(ApiKey.METADATA, MetadataRequest())
        kafka.clock.advance(9_000)
        second = connection.send(ApiKey.METADATA, MetadataRequest())
        for pending in (second, first):
            assert connection.receive(pending, MetadataResponse).cluster_id == "fake"


def test_a_user_who_was_removed_is_refused_at_the_renewal(kafka: SaslKafka) -> None:
    kafka.session_ms = 10_000
    with Admin(kafka.bootstrap, options=options_of(kafka, ALICE)) as admin:
        admin.list_topics()
        kafka.passwords["alice"] = "changed"
        kafka.clock.advance(9_000)
        with pytest.raises(AuthenticationError, match="refused the user 'alice'"):
            admin.list_topics()


@pytest.mark.parametrize(
    "security",
    [
        Security(user="al\0ice", password="secret", mechanism="PLAIN"),
        Security(token=""),
        Security(token="two words"),
        Security(token="line\x01end"),
    ],
)
def test_credentials_that_a_mechanism_cannot_carry(kafka: SaslKafka, security: Security) -> None:
    with pytest.raises(ConfigError) as wrong:
        topics(kafka, security)
    assert not {"secret", "words"} & set(str(wrong.value).split())


def test_messages_of_a_strange_broker_are_errors(
    kafka: SaslKafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    for message in (b"", b"\xff", b"r=x,s=y,i=1", b"r=,s=,i=99999999999", b"e=other-error"):

        def strange(message: bytes = message) -> object:
            yield b""
            yield message

        monkeypatch.setattr(kafka, "_scram", lambda name, strange=strange: strange())
        with pytest.raises(OttlaError, match="cannot be trusted"):
            topics(kafka, ALICE)


@pytest.mark.parametrize(
    "challenge",
    [
        "r={}x,s=YWJj,i=4095",
        "r={}x,s=YWJj,i=10000001",
        "r={},s=YWJj,i=4096",
        "r=x{},s=YWJj,i=4096",
        "r={}x,s=,i=4096",
        "r={}x,s=YWJ,i=4096",
        "r={}x,s=YWJj,i=4096,m=mandatory",
        "e=other-error",
    ],
)
def test_a_wrong_scram_challenge_receives_no_proof(challenge: str) -> None:
    def respond(text: str) -> bytes:
        exchange = _scram_exchange("SCRAM-SHA-256", "alice", "secret")
        return exchange.send(text.format(next(exchange).decode().partition(",r=")[2]).encode())

    assert b",p=" in respond("r={}x,s=YWJj,i=4096")  # Kafka allows so short a salt
    with pytest.raises(SaslError, match="its challenge"):
        respond(challenge)
