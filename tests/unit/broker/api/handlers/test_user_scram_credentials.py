from __future__ import annotations

from typing import Any, cast

import pytest
from scramp import ScramClient
from scramp import ScramMechanism as ScrampMechanism

from broker.control.security_admin import ScramUserAdmin
from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramMechanism, salted_password
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_user_scram_credentials_request import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from ottla.protocol.messages.describe_user_scram_credentials_request import (
    DescribeUserScramCredentialsRequest,
    UserName,
)
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker

SHA_256, SHA_512 = ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512
SALT = b"0123456789abcdef"


def upsertion(
    user: str, mechanism: int = SHA_256, password: str = "secret", iterations: int = 4096
) -> ScramCredentialUpsertion:
    salted = salted_password(SHA_512 if mechanism == SHA_512 else SHA_256, password, SALT, 4096)
    return ScramCredentialUpsertion(user, mechanism, iterations, SALT, salted)


@pytest.fixture
def controller(fake_broker: FakeBroker) -> DecidingController:
    controller = DecidingController()
    fake_broker.services.controller.users = ScramUserAdmin(cast(Any, controller), controller.cache)
    fake_broker.services.metadata = controller.cache
    return controller


def alter(
    fake_broker: FakeBroker,
    *upsertions: ScramCredentialUpsertion,
    deletions: tuple[tuple[str, int], ...] = (),
) -> dict[str, int]:
    request = AlterUserScramCredentialsRequest(
        [ScramCredentialDeletion(*one) for one in deletions], list(upsertions)
    )
    results = ask(fake_broker.services, ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, request).results
    assert all(bool(one.error_message) == bool(one.error_code) for one in results)
    return {one.user: one.error_code for one in results}


def described(fake_broker: FakeBroker, names: list[str] | None) -> dict[str, Any]:
    request = DescribeUserScramCredentialsRequest(
        None if names is None else [UserName(name) for name in names]
    )
    response = ask(fake_broker.services, ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, request)
    assert (response.error_code, response.error_message) == (0, None)
    assert all(bool(one.error_message) == bool(one.error_code) for one in response.results)
    return {
        one.user: one.error_code
        or {info.mechanism: info.iterations for info in one.credential_infos}
        for one in response.results
    }


def logs_in(controller: DecidingController, user: str, password: str, mechanism: int) -> bool:
    """Whether scramp accepts the password with what the cluster stored."""
    name = ScramMechanism(mechanism).sasl_name

    def stored(_: str) -> tuple[bytes, bytes, bytes, int]:
        credential = controller.cache.state.scram_credentials[user, ScramMechanism(mechanism)]
        return (
            credential.salt,
            credential.stored_key,
            credential.server_key,
            credential.iterations,
        )

    client, server = ScramClient([name], user, password), ScrampMechanism(name).make_server(stored)
    server.set_client_first(client.get_client_first())
    client.set_server_first(server.get_server_first())
    try:
        server.set_client_final(client.get_client_final())
        client.set_server_final(server.get_server_final())
    except Exception:
        return False
    return True


@pytest.mark.parametrize("mechanism", [SHA_256, SHA_512])
def test_the_stored_credential_accepts_the_password_and_no_other(
    fake_broker: FakeBroker, controller: DecidingController, mechanism: int
) -> None:
    assert alter(fake_broker, upsertion("anna", mechanism)) == {"anna": 0}
    assert logs_in(controller, "anna", "secret", mechanism)
    assert not logs_in(controller, "anna", "Secret", mechanism)
    assert alter(fake_broker, upsertion("anna", mechanism, "changed")) == {"anna": 0}
    assert not logs_in(controller, "anna", "secret", mechanism)
    assert logs_in(controller, "anna", "changed", mechanism)


def test_users_are_described_without_salt_and_keys(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    assert described(fake_broker, None) == {}
    alter(fake_broker, upsertion("ben", SHA_512, iterations=8192), upsertion("anna"))
    alter(fake_broker, upsertion("anna", SHA_512))
    anna, ben = {SHA_256: 4096, SHA_512: 4096}, {SHA_512: 8192}
    assert described(fake_broker, None) == described(fake_broker, []) == {"anna": anna, "ben": ben}
    assert described(fake_broker, ["ben", "nobody", "anna", "anna"]) == {
        "ben": ben,
        "nobody": ErrorCode.RESOURCE_NOT_FOUND,
        "anna": ErrorCode.DUPLICATE_RESOURCE,
    }


@pytest.mark.parametrize("repeat", [False, True])
def test_each_user_has_its_own_result(
    fake_broker: FakeBroker, controller: DecidingController, repeat: bool
) -> None:
    controller.repeat = repeat
    without_password = ScramCredentialUpsertion("carl", SHA_256, 4096, SALT, b"")
    assert alter(
        fake_broker,
        upsertion("anna"),
        upsertion("ben", 3),
        without_password,
        deletions=(("dora", SHA_256), ("emil", 9)),
    ) == {
        "anna": 0,
        "ben": ErrorCode.UNSUPPORTED_SASL_MECHANISM,
        "carl": ErrorCode.UNACCEPTABLE_CREDENTIAL,
        "dora": 0 if repeat else ErrorCode.RESOURCE_NOT_FOUND,
        "emil": ErrorCode.UNSUPPORTED_SASL_MECHANISM,
    }
    assert described(fake_broker, None) == {"anna": {SHA_256: 4096}}


def test_a_removal_whose_response_was_lost_succeeds(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    alter(fake_broker, upsertion("anna"), upsertion("ben"))
    controller.repeat = True
    change = upsertion("ben", SHA_512)
    assert alter(fake_broker, change, deletions=(("anna", SHA_256), ("ben", SHA_256))) == {
        "anna": 0,
        "ben": 0,
    }
    assert described(fake_broker, None) == {"ben": {SHA_512: 4096}}


def test_a_change_that_never_applied_does_not_succeed_when_it_is_repeated(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    controller.repeat = True
    missing = ("anna", SHA_256)
    assert alter(fake_broker, upsertion("anna", SHA_512), deletions=(missing,)) == {
        "anna": ErrorCode.RESOURCE_NOT_FOUND
    }


def test_a_request_for_too_many_users_fails_for_each(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    deletions = tuple((f"user-{number}", SHA_256) for number in range(10_001))
    results = alter(fake_broker, deletions=deletions)
    assert len(results) == 10_001
    assert set(results.values()) == {ErrorCode.POLICY_VIOLATION}
