from __future__ import annotations

import dataclasses

import pytest

from controller.decisions import token_commands
from controller.decisions.bounds import TOKEN_COMMAND_BYTES_MAX
from controller.decisions.commands import check_bounds
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot, token_from_message
from controller.metadata.state import DelegationToken
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import Cluster

ALICE, BOB, CAROL, DAVE = (f"User:{name}" for name in ("alice", "bob", "carol", "dave"))
NOW, LIFETIME, RENEWAL = 1_000_000, 1_000, 100
FOR_EVER = 2**63 - 1


def times(
    now_ms: int = NOW, lifetime_ms: int = LIFETIME, renewal_ms: int = RENEWAL
) -> pb.TokenTimes:
    return pb.TokenTimes(
        timestamp_ms=now_ms, lifetime_ms_max=lifetime_ms, renewal_ms_max=renewal_ms
    )


def create(cluster: Cluster, token_id: str = "t", **changes: object) -> pb.Result:
    """Carol creates a token for Alice, which Bob may renew."""
    fields: dict[str, object] = {
        "owner": ALICE,
        "requester": CAROL,
        "renewers": [BOB],
        "times": times(),
        **changes,
    }
    command = pb.CreateDelegationToken(token_id=token_id, **fields)  # type: ignore[arg-type]
    return cluster.do(create_delegation_token=command)


def renew(
    cluster: Cluster, principal: str = ALICE, period_ms: int = -1, at: int = NOW
) -> pb.Result:
    command = pb.RenewDelegationToken(
        token_id="t", principal=principal, period_ms=period_ms, times=times(at)
    )
    return cluster.do(renew_delegation_token=command)


def expire(
    cluster: Cluster, principal: str = ALICE, period_ms: int = -1, at: int = NOW
) -> pb.Result:
    command = pb.ExpireDelegationToken(
        token_id="t", principal=principal, period_ms=period_ms, times=times(at)
    )
    return cluster.do(expire_delegation_token=command)


@pytest.fixture
def cluster() -> Cluster:
    return Cluster()


def test_a_token_is_stored_and_survives_a_snapshot(cluster: Cluster) -> None:
    token = DelegationToken("t", ALICE, CAROL, (BOB,), NOW, NOW + RENEWAL, NOW + LIFETIME)
    assert token_from_message(create(cluster).delegation_token) == token
    assert cluster.state.delegation_tokens == {"t": token}
    state, _ = decode_snapshot(encode_snapshot(cluster.state, 1))
    assert state == cluster.state


def test_a_repeated_creation_returns_the_token_of_the_first(cluster: Cluster) -> None:
    first = create(cluster)
    assert create(cluster, times=times(NOW + 50)) == first
    assert len(cluster.state.delegation_tokens) == 1


@pytest.mark.parametrize(
    ("wanted_ms", "limits", "expiry", "end"),
    [
        (-1, times(), NOW + RENEWAL, NOW + LIFETIME),
        (0, times(), NOW + RENEWAL, NOW + LIFETIME),
        (500, times(), NOW + RENEWAL, NOW + 500),
        (50, times(), NOW + 50, NOW + 50),
        (LIFETIME + 1, times(), NOW + RENEWAL, NOW + LIFETIME),
        (-1, times(NOW, FOR_EVER, FOR_EVER), FOR_EVER, FOR_EVER),
    ],
)
def test_a_token_lives_as_long_as_wanted_within_the_limits(
    cluster: Cluster, wanted_ms: int, limits: pb.TokenTimes, expiry: int, end: int
) -> None:
    token = create(cluster, lifetime_ms=wanted_ms, times=limits).delegation_token
    assert (token.expiry_timestamp_ms, token.max_timestamp_ms) == (expiry, end)


@pytest.mark.parametrize("principal", [ALICE, BOB])
def test_the_owner_and_the_renewers_renew_and_expire_a_token(
    cluster: Cluster, principal: str
) -> None:
    create(cluster)
    for wanted_ms, at, expiry in (
        (-1, NOW + 50, NOW + 50 + RENEWAL),
        (RENEWAL + 1, NOW + 60, NOW + 60 + RENEWAL),
        (20, NOW + 70, NOW + 90),
    ):
        assert (
            renew(cluster, principal, wanted_ms, at).delegation_token.expiry_timestamp_ms == expiry
        )
        assert cluster.state.delegation_tokens["t"].expiry_timestamp_ms == expiry
    assert expire(cluster, principal, 500).delegation_token.expiry_timestamp_ms == NOW + 500
    for change in (renew, expire):
        result = change(cluster, principal, FOR_EVER, NOW + 450)
        assert result.delegation_token.expiry_timestamp_ms <= NOW + LIFETIME
    assert expire(cluster, principal).delegation_token.expiry_timestamp_ms == NOW
    assert not cluster.state.delegation_tokens


def test_a_renewal_ends_at_the_end_of_the_token(cluster: Cluster) -> None:
    create(cluster, lifetime_ms=RENEWAL + 10)
    assert renew(cluster, at=NOW + 50).delegation_token.expiry_timestamp_ms == NOW + RENEWAL + 10


@pytest.mark.parametrize("principal", [CAROL, DAVE])
def test_others_cannot_change_a_token(cluster: Cluster, principal: str) -> None:
    create(cluster)
    before = dict(cluster.state.delegation_tokens)
    for change in (renew, expire):
        result = change(cluster, principal)
        assert result.error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert cluster.state.delegation_tokens == before


def test_an_expired_token_can_only_be_removed(cluster: Cluster) -> None:
    create(cluster)
    late = NOW + RENEWAL + 1
    assert renew(cluster, at=late - 1).error_code == 0
    create(cluster)
    late += RENEWAL
    for change in (renew, expire):
        code = change(cluster, ALICE, 10, late).error_code
        assert code == ErrorCode.DELEGATION_TOKEN_EXPIRED
    assert expire(cluster, ALICE, -1, late).error_code == 0
    for change in (renew, expire):
        result = change(cluster, period_ms=1)
        assert result.error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND


def test_a_repeated_removal_succeeds(cluster: Cluster) -> None:
    create(cluster)
    for _ in range(2):
        assert expire(cluster).delegation_token.expiry_timestamp_ms == NOW


def test_expired_tokens_are_removed_together(cluster: Cluster) -> None:
    for token_id, lifetime_ms in (("a", 10), ("b", 20), ("c", 30)):
        create(cluster, token_id, lifetime_ms=lifetime_ms)
    cluster.do(remove_expired_tokens=pb.RemoveExpiredTokens(timestamp_ms=NOW + 20))
    assert list(cluster.state.delegation_tokens) == ["b", "c"]


def test_the_number_of_tokens_is_limited_and_expired_ones_make_room(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(token_commands, "TOKENS_MAX", 2)
    assert [create(cluster, token_id).error_code for token_id in "abc"] == [
        0,
        0,
        ErrorCode.POLICY_VIOLATION,
    ]
    assert create(cluster, "a").error_code == 0
    assert create(cluster, "d", times=times(NOW + RENEWAL + 1)).error_code == 0
    assert list(cluster.state.delegation_tokens) == ["d"]


@pytest.mark.parametrize("missing", ["token_id", "owner", "requester"])
def test_an_incomplete_token_is_refused(cluster: Cluster, missing: str) -> None:
    fields = {"token_id": "t", "owner": ALICE, "requester": ALICE, missing: ""}
    command = pb.CreateDelegationToken(**fields, times=times())  # type: ignore[arg-type]
    result = cluster.do(create_delegation_token=command)
    assert result.error_code == ErrorCode.INVALID_REQUEST
    assert not cluster.state.delegation_tokens


def test_the_size_of_a_token_is_limited() -> None:
    command = pb.CreateDelegationToken(token_id="t", owner=ALICE, renewers=["User:" + "x" * 4000])
    check_bounds(pb.Command(create_delegation_token=command))
    command.renewers.append("User:" + "x" * 100)
    with pytest.raises(
        ProtocolError, match=f"at most {TOKEN_COMMAND_BYTES_MAX} are allowed"
    ) as refusal:
        check_bounds(pb.Command(create_delegation_token=command))
    assert refusal.value.code == ErrorCode.POLICY_VIOLATION


def test_a_cluster_of_the_first_level_stores_no_tokens() -> None:
    cluster = Cluster(level=25)
    for change in (create, renew, expire):
        result = change(cluster)
        assert result.error_code == ErrorCode.UNSUPPORTED_VERSION
        assert "metadata.version 26" in result.message


def test_the_groups_of_a_token_survive_a_renewal_and_a_snapshot(cluster: Cluster) -> None:
    create(cluster, groups=["guests"])
    renew(cluster)
    state, _ = decode_snapshot(encode_snapshot(cluster.state, 1))
    assert state.delegation_tokens["t"].groups == ("guests",)
    refused = create(Cluster(level=26), groups=["guests"])
    assert refused.error_code == ErrorCode.UNSUPPORTED_VERSION


@pytest.mark.parametrize("principal", [ALICE, CAROL])
def test_an_owner_or_requester_who_is_cut_off_gets_no_token(
    cluster: Cluster, principal: str
) -> None:
    cluster.do(alter_account=pb.AlterAccount(principal=principal, is_blocked=True, timestamp_ms=1))
    assert create(cluster).error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED


def test_a_token_is_valid_up_to_its_expiry() -> None:
    token = DelegationToken("t", ALICE, ALICE, (), NOW, NOW + 1, NOW + 1)
    assert not token.expired(NOW + 1)
    assert dataclasses.replace(token, expiry_timestamp_ms=NOW).expired(NOW + 1)
