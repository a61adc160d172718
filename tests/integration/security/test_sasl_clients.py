"""Real clients that authenticate at a running broker, with and without TLS."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

import confluent_kafka
import kafka
import pytest
from confluent_kafka.admin import (
    AdminClient,
)
from kafka.errors import KafkaTimeoutError
from kafka.net.sasl.oauth import AbstractTokenProvider

from tests.support.security.sasl_cluster import (
    MECHANISMS,
    PASSWORD,
    PROTOCOLS,
    PROVIDER,
    REAUTH_MS,
    SECONDS_MAX,
    USER,
    Secured,
    sasl_cluster,
)
from tests.support.waiting import attempts, wait_until


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    with sasl_cluster(tmp_path_factory.mktemp("sasl")) as found:
        yield found


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_clients_write_and_read_with_a_password(
    secured: Secured, protocol: str, mechanism: str
) -> None:
    how = (protocol, mechanism, USER, PASSWORD)
    value = " ".join(how[:2]).encode()
    producer = kafka.KafkaProducer(**secured.python(*how))
    producer.send("orders", value).get(SECONDS_MAX)
    producer.close()
    consumer = confluent_kafka.Consumer(
        secured.confluent(*how, **{"group.id": value.decode(), "auto.offset.reset": "earliest"})
    )
    consumer.subscribe(["orders"])
    for _ in attempts("the record", pause_seconds=0):
        record = consumer.poll(1)
        if record is not None and not record.error() and record.value() == value:
            break
    consumer.close()


def authentication_error(settings: dict[str, Any]) -> str:
    """What confluent-kafka reports when it cannot authenticate."""
    errors: list[confluent_kafka.KafkaError] = []
    client = AdminClient({**settings, "error_cb": errors.append})

    def reported() -> list[str]:
        client.poll(0.1)
        return [str(error) for error in errors if error.code() == error._AUTHENTICATION]

    return wait_until(reported, lambda: f"an authentication error in {errors}")[0]


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_wrong_password_is_reported_as_such(
    secured: Secured, mechanism: str, caplog: pytest.LogCaptureFixture
) -> None:
    how = ("SASL_PLAINTEXT", mechanism, "alice", "hunter2")
    assert "Authentication failed" in authentication_error(secured.confluent(*how))
    for _ in attempts("the cause in the client's log"):
        with pytest.raises(KafkaTimeoutError):  # kafka-python tries again, and logs the cause
            kafka.KafkaAdminClient(**secured.python(*how), bootstrap_timeout_ms=1_000)
        if "SaslAuthenticationFailedError: Authentication failed" in caplog.text:
            break
    assert "hunter2" not in secured.cluster.log(1)


def test_a_client_without_sasl_is_not_served(secured: Secured) -> None:
    address = f"127.0.0.1:{secured.ports['SASL_PLAINTEXT']}"
    with pytest.raises(confluent_kafka.KafkaException):
        AdminClient({"bootstrap.servers": address}).list_topics(timeout=2)
    wait_until(lambda: "set its security.protocol to SASL_PLAINTEXT" in secured.cluster.log(1))


def test_a_client_with_sasl_learns_that_a_listener_has_none(secured: Secured) -> None:
    settings = secured.confluent("SASL_PLAINTEXT", "PLAIN", "alice", "x")
    settings["bootstrap.servers"] = secured.cluster.bootstrap
    assert "SASL" in authentication_error(settings)
    wait_until(lambda: "it uses SASL, but this listener does not" in secured.cluster.log(1))


def test_a_producer_authenticates_again_and_loses_nothing_until_its_user_is_removed(
    secured: Secured,
) -> None:
    secured.set_password("carol", "secret")
    failed: list[Any] = []
    sent = 0
    errors: list[confluent_kafka.KafkaError] = []
    producer = confluent_kafka.Producer(
        secured.confluent("SASL_SSL", "SCRAM-SHA-512", "carol", "secret", error_cb=errors.append)
    )

    def produce(seconds: float) -> None:
        nonlocal sent
        until_s = time.monotonic() + seconds
        while time.monotonic() < until_s or sent <= 50:
            producer.produce(
                "orders", b"x", on_delivery=lambda error, _: error and failed.append(error)
            )
            sent += 1
            producer.poll(0.01)

    produce(3 * REAUTH_MS / 1000)
    assert producer.flush(SECONDS_MAX) == 0
    assert (failed, errors) == ([], [])
    secured.set_password("carol", None)
    for _ in attempts("an authentication error", pause_seconds=0):
        if any(error.code() == error._AUTHENTICATION for error in errors):
            break
        produce(0.1)
    producer.purge()
    producer.flush(SECONDS_MAX)


class Tokens(AbstractTokenProvider):  # type: ignore[misc]
    """What kafka-python asks for a token."""

    def token(self) -> str:
        return PROVIDER.token("alice")


def test_clients_write_and_read_with_tokens(secured: Secured) -> None:
    how = ("SASL_SSL", "OAUTHBEARER", "", "")
    settings = secured.python(*how) | {"sasl_oauth_token_provider": Tokens()}
    producer = kafka.KafkaProducer(**settings)
    producer.send("orders", b"by token").get(SECONDS_MAX)
    producer.close()
    given = []

    def token(_: str) -> tuple[str, float]:
        given.append(time.time() + 5)
        return PROVIDER.token("alice", exp=int(given[-1])), given[-1]

    settings = secured.confluent(*how, oauth_cb=token, **{"group.id": "tokens"})
    settings["auto.offset.reset"] = "earliest"
    del settings["sasl.username"], settings["sasl.password"]
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe(["orders"])
    found = []
    until_s = time.monotonic() + 10
    for _ in attempts("the record", pause_seconds=0):
        if time.monotonic() >= until_s and b"by token" in found:
            break
        record = consumer.poll(1)
        if record is not None:
            assert record.error() is None
            found.append(record.value())
    consumer.close()
    assert len(given) > 1


def test_a_token_of_another_issuer_is_refused(secured: Secured) -> None:
    settings = secured.confluent("SASL_PLAINTEXT", "OAUTHBEARER", "", "")
    settings["oauth_cb"] = lambda _: (PROVIDER.token(iss="https://other"), time.time() + 99)
    del settings["sasl.username"], settings["sasl.password"]
    assert "the token is not valid for this broker" in authentication_error(settings)
    wait_until(lambda: "the token has another issuer" in secured.cluster.log(1))
