from __future__ import annotations

import hashlib
import hmac

import pytest
from scramp import ScramMechanism as Reference

from ottla.client import Admin
from ottla.client.administration.users import is_portable
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey
from tests.support.client.access_kafka import AccessKafka


@pytest.fixture
def kafka() -> AccessKafka:
    return AccessKafka()


def test_a_password_is_salted_and_hashed_as_scram_wants_it(kafka: AccessKafka) -> None:
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        admin.set_password("alice", "pässword", iterations=5000)
        (found,) = admin.describe_users()
    assert found.name == "alice"
    assert dict(found.iterations) == dict.fromkeys(ScramMechanism, 5000)
    salts = set()
    for mechanism in ScramMechanism:
        sent = kafka.users["alice"][mechanism]
        salts.add(bytes(sent.salt))
        key = hmac.digest(sent.salted_password, b"Client Key", mechanism.hash_name)
        _, stored_key, _, _ = Reference(mechanism.sasl_name).make_auth_info(
            "pässword", 5000, bytes(sent.salt)
        )
        assert hashlib.new(mechanism.hash_name, key).digest() == stored_key
    assert len(salts) == 2


@pytest.mark.parametrize("password", ["a\tb", "½", "e\u0301", "a\u00a0b", "\U0001f511"])
def test_a_password_that_some_clients_would_change_is_recognised(password: str) -> None:
    assert not is_portable(password)
    assert is_portable("correct horse; battéry=staple,")


def test_an_empty_password_is_refused(kafka: AccessKafka) -> None:
    with (
        Admin(kafka.bootstrap, options=kafka.options()) as admin,
        pytest.raises(ConfigError, match="the password is empty"),
    ):
        admin.set_password("alice", "")
    assert kafka.users == {}


def test_a_removal_whose_response_is_lost_is_no_error(kafka: AccessKafka) -> None:
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        admin.set_password("alice", "secret")
        kafka.lose_answers[ApiKey.ALTER_USER_SCRAM_CREDENTIALS] = 1
        admin.delete_user("alice")
        assert admin.describe_users() == []
        with pytest.raises(ProtocolError, match="user 'alice' does not exist") as missing:
            admin.delete_user("alice")
    assert missing.value.code is ErrorCode.RESOURCE_NOT_FOUND
