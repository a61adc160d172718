from __future__ import annotations

import base64
import hashlib
import hmac
import random
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.delegation_tokens import DelegationTokens
from broker.api.security.sasl.authentication import Authentication, SaslListener
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.exchange import VerifiedIdentity
from broker.api.security.sasl.scram import ScramExchange
from broker.api.security.sasl.settings import SaslSettings
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from broker.control.security_admin import DelegationTokenAdmin
from controller.metadata.state import Account, AclAdded
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_delegation_token_request import (
    CreatableRenewers,
    CreateDelegationTokenRequest,
)
from ottla.protocol.messages.describe_delegation_token_request import (
    DescribeDelegationTokenOwner,
    DescribeDelegationTokenRequest,
)
from ottla.protocol.messages.expire_delegation_token_request import ExpireDelegationTokenRequest
from ottla.protocol.messages.renew_delegation_token_request import RenewDelegationTokenRequest
from tests.support.broker.authorizer import Refusing
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker
from tests.support.security.sasl import converse, scram_client

CREATE, RENEW = ApiKey.CREATE_DELEGATION_TOKEN, ApiKey.RENEW_DELEGATION_TOKEN
EXPIRE, DESCRIBE = ApiKey.EXPIRE_DELEGATION_TOKEN, ApiKey.DESCRIBE_DELEGATION_TOKEN
DAY_MS = 24 * 60 * 60 * 1000
REQUESTS = {
    CREATE: CreateDelegationTokenRequest(max_lifetime_ms=-1),
    RENEW: RenewDelegationTokenRequest(b"x", 1),
    EXPIRE: ExpireDelegationTokenRequest(b"x", 1),
    DESCRIBE: DescribeDelegationTokenRequest(None),
}


def versions(*keys: ApiKey) -> Sequence[Any]:
    return [
        pytest.param(spec.api_key, version, id=f"{spec.api_key.name}-{version}")
        for spec in load_all_handlers()
        if spec.api_key in keys
        for version in range(spec.min_version, spec.max_version + 1)
    ]


def user(name: str, *, by_token: bool = False) -> Session:
    session = Session("c-1", "CLIENTS", "127.0.0.1")
    session.authenticate(f"User:{name}", "SCRAM-SHA-512", None, by_token=by_token)
    return session


@pytest.fixture
def controller(fake_broker: FakeBroker) -> DecidingController:
    controller = DecidingController()
    admin = DelegationTokenAdmin(cast(Any, controller), controller.cache, random.Random(1))
    fake_broker.services.controller.tokens = admin
    fake_broker.services.metadata = controller.cache
    fake_broker.services.tokens = DelegationTokens(controller.cache, "key", controller.clock)
    return controller


def create(
    fake_broker: FakeBroker,
    who: str,
    owner: str = "",
    renewers: Sequence[str] = (),
    version: int = 3,
) -> Any:
    request = CreateDelegationTokenRequest(
        "User" if owner else None,
        owner or None,
        [CreatableRenewers("User", name) for name in renewers],
        -1,
    )
    return ask(fake_broker.services, CREATE, version, request, session=user(who))


def described(fake_broker: FakeBroker, who: str, *owners: str) -> set[str]:
    wanted = [DescribeDelegationTokenOwner("User", name) for name in owners]
    request = DescribeDelegationTokenRequest(wanted or None)
    response = ask(fake_broker.services, DESCRIBE, 3, request, session=user(who))
    assert response.error_code == 0
    return {token.token_id for token in response.tokens}


@pytest.mark.parametrize(("key", "version"), versions(CREATE))
def test_a_created_token_has_its_hmac_and_its_times(
    fake_broker: FakeBroker, controller: DecidingController, key: ApiKey, version: int
) -> None:
    token = create(fake_broker, "anna", renewers=["ben"], version=version)
    now_ms = controller.clock.timestamp_ms()
    assert (token.error_code, token.principal_type, token.principal_name) == (0, "User", "anna")
    assert token.token_requester_principal_name == ("anna" if version >= 3 else "")
    assert token.issue_timestamp_ms == now_ms
    assert token.expiry_timestamp_ms == now_ms + DAY_MS
    assert token.max_timestamp_ms == now_ms + 7 * DAY_MS
    assert token.hmac == hmac.digest(b"key", token.token_id.encode(), hashlib.sha512)
    stored = controller.cache.state.delegation_tokens[token.token_id]
    assert (stored.owner, stored.renewers) == ("User:anna", ("User:ben",))


@pytest.mark.parametrize(("key", "version"), versions(DESCRIBE))
def test_a_description_has_everything(
    fake_broker: FakeBroker, controller: DecidingController, key: ApiKey, version: int
) -> None:
    created = create(fake_broker, "anna", owner="carl", renewers=["ben", "dora"])
    request = DescribeDelegationTokenRequest(None)
    (token,) = ask(fake_broker.services, key, version, request, session=user("ben")).tokens
    assert (token.principal_type, token.principal_name) == ("User", "carl")
    assert token.token_requester_principal_name == ("anna" if version >= 3 else "")
    assert [one.principal_name for one in token.renewers] == ["ben", "dora"]
    assert (token.token_id, token.hmac) == (created.token_id, created.hmac)
    assert token.issue_timestamp == created.issue_timestamp_ms
    assert token.expiry_timestamp == created.expiry_timestamp_ms
    assert token.max_timestamp == created.max_timestamp_ms


@pytest.mark.parametrize("repeat", [False, True], ids=["once", "repeated"])
@pytest.mark.parametrize("version", [1, 2])
def test_a_token_is_renewed_and_expired_by_its_hmac(
    fake_broker: FakeBroker, controller: DecidingController, version: int, repeat: bool
) -> None:
    controller.repeat = repeat
    token = create(fake_broker, "anna")
    controller.clock.advance(1_000)
    now_ms = controller.clock.timestamp_ms()
    request: Any = RenewDelegationTokenRequest(token.hmac, -1)
    renewed = ask(fake_broker.services, RENEW, version, request, session=user("anna"))
    assert (renewed.error_code, renewed.expiry_timestamp_ms) == (0, now_ms + DAY_MS)
    for period_ms, expiry_ms in ((5_000, now_ms + 5_000), (-1, now_ms)):
        request = ExpireDelegationTokenRequest(token.hmac, period_ms)
        expired = ask(fake_broker.services, EXPIRE, version, request, session=user("anna"))
        assert (expired.error_code, expired.expiry_timestamp_ms) == (0, expiry_ms)
    assert not controller.cache.state.delegation_tokens
    for key, request in (
        (RENEW, RenewDelegationTokenRequest(token.hmac, -1)),
        (EXPIRE, ExpireDelegationTokenRequest(token.hmac, -1)),
    ):
        response = ask(fake_broker.services, key, version, request, session=user("anna"))
        assert response.error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND
        assert response.expiry_timestamp_ms == -1


def test_a_stranger_cannot_change_a_token(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    token = create(fake_broker, "anna")
    request = ExpireDelegationTokenRequest(token.hmac, -1)
    response = ask(fake_broker.services, EXPIRE, 2, request, session=user("ben"))
    assert response.error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert token.token_id in controller.cache.state.delegation_tokens


def test_a_super_user_changes_every_token(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    token = create(fake_broker, "anna")
    fake_broker.services.authorizer = AclAuthorizer(controller.cache, super_users=["User:admin"])
    renewal, deletion = (
        RenewDelegationTokenRequest(token.hmac, 9),
        ExpireDelegationTokenRequest(token.hmac, -1),
    )
    refused = ask(fake_broker.services, EXPIRE, 2, deletion, session=user("ben"))
    assert refused.error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert ask(fake_broker.services, RENEW, 2, renewal, session=user("admin")).error_code == 0
    assert ask(fake_broker.services, EXPIRE, 2, deletion, session=user("admin")).error_code == 0
    assert not controller.cache.state.delegation_tokens


def test_a_former_super_user_changes_no_token(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    token = create(fake_broker, "anna")
    cache = MetadataCache()
    cache.apply([Account("User:admin", frozenset({"admins"}))], 1, 1)
    fake_broker.services.authorizer = AclAuthorizer(cache, super_users=["Group:admins"])

    async def catch_up(timeout_ms: int) -> None:
        cache.apply([Account("User:admin", frozenset())], 2, 1)

    fake_broker.services.controller.catch_up = SimpleNamespace(wait=catch_up)
    request = ExpireDelegationTokenRequest(token.hmac, -1)
    response = ask(fake_broker.services, EXPIRE, 2, request, session=user("admin"))
    assert response.error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH


def proven(fake_broker: FakeBroker, left_ms: int | None, *groups: str) -> Session:
    """Anna's session by SASL, on a listener that lets her authenticate again each second."""
    session, clock = Session("c-1", "CLIENTS", "127.0.0.1"), fake_broker.services.clock
    listener = SaslListener("CLIENTS", "SASL_SSL", SaslSettings(reauth_ms_max=1_000), {})
    session.sasl = Authentication(listener, session)
    end_ms = None if left_ms is None else clock.timestamp_ms() + left_ms
    proof = VerifiedIdentity("User:anna", expires_timestamp_ms=end_ms, groups=frozenset(groups))
    session.sasl.on_identity_verified(proof, clock.now_ms(), clock.timestamp_ms())
    return session


@pytest.mark.parametrize("owner", [None, "carl"])
@pytest.mark.parametrize(
    ("left_ms", "wanted_ms", "lifetime_ms"),
    [
        (4_000, -1, 4_000),
        (4_000, 0, 4_000),
        (4_000, DAY_MS, 4_000),
        (4_000, 3_000, 3_000),
        (0, -1, 1),
        (30 * DAY_MS, -1, 7 * DAY_MS),
        (None, -1, 7 * DAY_MS),
    ],
)
def test_a_token_ends_with_the_credential_that_created_it(
    fake_broker: FakeBroker,
    controller: DecidingController,
    owner: str | None,
    left_ms: int | None,
    wanted_ms: int,
    lifetime_ms: int,
) -> None:
    by_certificate = Session("c-2", "CLIENTS", "127.0.0.1")
    end_ms = None if left_ms is None else fake_broker.services.clock.now_ms() + left_ms
    by_certificate.authenticate("User:anna", "SSL", end_ms)
    request = CreateDelegationTokenRequest("User" if owner else None, owner, [], wanted_ms)
    for session in (proven(fake_broker, left_ms), by_certificate):
        token = ask(fake_broker.services, CREATE, 3, request, session=session)
        assert token.max_timestamp_ms - token.issue_timestamp_ms == lifetime_ms


@pytest.mark.parametrize(("owner", "groups"), [(None, {"guests"}), ("carl", set())])
def test_a_token_has_the_groups_of_an_owner_who_created_it(
    fake_broker: FakeBroker, controller: DecidingController, owner: str | None, groups: set[str]
) -> None:
    request = CreateDelegationTokenRequest("User" if owner else None, owner, [], -1)
    token = ask(
        fake_broker.services, CREATE, 3, request, session=proven(fake_broker, DAY_MS, "guests")
    )
    mechanism = ScramMechanism.SCRAM_SHA_256
    proof = converse(
        ScramExchange(mechanism, CredentialLookup(controller.cache, fake_broker.services.tokens)),
        scram_client(mechanism, token.token_id, base64.b64encode(token.hmac).decode()),
        extensions=",tokenauth=true",
    )
    assert (proof.groups, proof.issued_timestamp_ms) == (groups, token.issue_timestamp_ms)


@pytest.mark.parametrize(("key", "version"), versions(*REQUESTS))
def test_a_client_that_authenticated_with_a_token_gets_no_tokens(
    fake_broker: FakeBroker, controller: DecidingController, key: ApiKey, version: int
) -> None:
    session = user("anna", by_token=True)
    response = ask(fake_broker.services, key, version, REQUESTS[key], session=session)
    assert response.error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    assert not controller.commands


@pytest.mark.parametrize(("key", "version"), versions(*REQUESTS))
def test_without_a_secret_key_there_are_no_tokens(
    fake_broker: FakeBroker, controller: DecidingController, key: ApiKey, version: int
) -> None:
    fake_broker.services.tokens = None
    response = ask(fake_broker.services, key, version, REQUESTS[key], session=user("anna"))
    assert response.error_code == ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED
    assert not controller.commands


def test_only_a_user_with_the_right_creates_tokens_for_others(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    fake_broker.services.authorizer = Refusing((Operation.CREATE_TOKENS, "User:carl"))
    refused = create(fake_broker, "anna", owner="carl")
    assert refused.error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
    assert (refused.principal_name, refused.expiry_timestamp_ms) == ("carl", -1)
    assert not controller.commands
    assert create(fake_broker, "anna", owner="dora").error_code == 0
    assert create(fake_broker, "carl", owner="carl").error_code == 0


@pytest.mark.parametrize(
    "request_",
    [
        CreateDelegationTokenRequest("Group", "g", [], -1),
        CreateDelegationTokenRequest(None, None, [CreatableRenewers("Group", "g")], -1),
        CreateDelegationTokenRequest(None, None, [CreatableRenewers("User", "")], -1),
    ],
)
def test_tokens_belong_to_users(
    fake_broker: FakeBroker, controller: DecidingController, request_: CreateDelegationTokenRequest
) -> None:
    response = ask(fake_broker.services, CREATE, 3, request_, session=user("anna"))
    assert response.error_code == ErrorCode.INVALID_PRINCIPAL_TYPE
    assert not controller.commands


def test_a_client_sees_its_own_tokens_and_those_that_it_may_describe(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    own = create(fake_broker, "anna").token_id
    renewable = create(fake_broker, "ben", renewers=["anna"]).token_id
    requested = create(fake_broker, "anna", owner="ben").token_id
    other = create(fake_broker, "carl").token_id
    assert described(fake_broker, "anna") == {own, renewable, requested, other}
    of_carl = (Operation.DESCRIBE_TOKENS, "User:carl")
    fake_broker.services.authorizer = Refusing(of_carl, (Operation.DESCRIBE, other))
    assert described(fake_broker, "anna") == {own, renewable, requested}
    assert described(fake_broker, "anna", "ben") == {renewable, requested}
    assert described(fake_broker, "anna", "carl", "dora") == set()
    for right in (of_carl, (Operation.DESCRIBE, other)):
        fake_broker.services.authorizer = Refusing(right)
        assert described(fake_broker, "anna", "carl") == {other}


def allowing(operation: Operation, resource: ResourceType, name: str) -> AclAuthorizer:
    """An authorizer that allows Anna nothing else."""
    cache = MetadataCache()
    literal, allow = PatternType.LITERAL, AclPermission.ALLOW
    cache.apply([AclAdded(Acl(resource, literal, name, "User:anna", "*", operation, allow))], 1, 1)
    return AclAuthorizer(cache)


def test_one_right_is_enough(fake_broker: FakeBroker, controller: DecidingController) -> None:
    token_id = create(fake_broker, "carl").token_id
    for operation, resource, name in (
        (Operation.DESCRIBE, ResourceType.DELEGATION_TOKEN, token_id),
        (Operation.DESCRIBE_TOKENS, ResourceType.USER, "User:carl"),
    ):
        fake_broker.services.authorizer = allowing(operation, resource, name)
        assert described(fake_broker, "anna") == {token_id}
        assert described(fake_broker, "ben") == set()
    right = (Operation.CREATE_TOKENS, ResourceType.USER, "User:carl")
    fake_broker.services.authorizer = allowing(*right)
    assert create(fake_broker, "anna", owner="carl").error_code == 0
    for who, owner in (("anna", "dora"), ("ben", "carl")):
        code = create(fake_broker, who, owner=owner).error_code
        assert code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED


def test_a_description_of_no_owners_is_empty(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    create(fake_broker, "anna")
    request = DescribeDelegationTokenRequest([])
    response = ask(fake_broker.services, DESCRIBE, 3, request, session=user("anna"))
    assert (response.error_code, response.tokens) == (0, [])
