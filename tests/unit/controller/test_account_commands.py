from types import SimpleNamespace

import pytest

from broker.api.network.cut_offs import reason_to_close_connection
from broker.api.security.sasl.exchange import VerifiedIdentity
from broker.api.security.session import Session
from broker.archive.notes import OperatorNotes
from broker.archive.points import cluster_settings
from broker.control.metadata_cache import MetadataCache
from controller.decisions import account_commands
from controller.decisions.commands import apply, check_bounds
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import Account, ClusterState, DelegationToken, FeatureChanged
from ottla.core.clock import SystemClock
from ottla.core.errors import ErrorCode, ProtocolError

ALICE = "User:alice"


@pytest.fixture
def state():
    state = ClusterState()
    state.replay(FeatureChanged(METADATA_VERSION_FEATURE, 27))
    return state


def alter(state, principal=ALICE, **fields):
    command = pb.Command(alter_account=pb.AlterAccount(principal=principal, **fields))
    check_bounds(command)
    return apply(state, 1, command)


def test_an_account_is_forgotten_with_its_last_group(state):
    alter(state, join_groups=["a", "b"])
    alter(state, leave_groups=["a", "unknown"])
    assert state.groups_of(ALICE) == {"b"}
    alter(state, leave_groups=["b"])
    assert state.accounts == {}


def test_what_began_before_a_cut_off_stays_invalid_after_it_is_lifted(state):
    alter(state, is_blocked=True, timestamp_ms=1_000)
    alter(state, join_groups=["a"])
    assert not state.admits(ALICE)
    assert decode_snapshot(encode_snapshot(state, 1))[0] == state
    alter(state, is_blocked=False)
    assert [state.admits(ALICE, since) for since in (None, 1_000, 1_001)] == [True, False, True]
    alter(state, is_blocked=True, timestamp_ms=5)  # a controller whose clock is behind
    assert state.account(ALICE).cut_off_timestamp_ms == 1_001


@pytest.mark.parametrize("by_snapshot", [False, True])
def test_a_cut_off_ends_each_token_whose_secret_the_user_can_read(state, by_snapshot):
    for token in (
        DelegationToken("owned", ALICE, "User:admin", (), 0, 9, 9),
        DelegationToken("requested", "User:bob", ALICE, (), 0, 9, 9),
        DelegationToken("renewed", "User:carol", "User:carol", (ALICE,), 0, 9, 9),
        DelegationToken("other", "User:dave", "User:dave", (), 0, 9, 9),
    ):
        state.replay(token)
    known = [token for token in state.delegation_tokens.values() if token.token_id != "other"]
    cache, deltas = MetadataCache(), []
    cache.install(state.copy(), 1, 0)
    cache.subscribe(deltas.append)
    records = [*alter(state, is_blocked=True).records, *alter(state, is_blocked=False).records]
    assert list(state.delegation_tokens) == ["other"]
    if by_snapshot:
        cache.install(state.copy(), 2, 0)
    else:
        cache.apply(records, 2, 0)

    def ends(user, token_id=None):
        session = Session("1", "SAFE")
        session.principal = f"User:{user}"
        proof = VerifiedIdentity(session.principal, token_id=token_id)
        session.sasl = SimpleNamespace(proof=proof, claimed_user=None)
        return reason_to_close_connection(session, deltas[0], cache.state, SystemClock())

    assert all(ends(token.owner.removeprefix("User:"), token.token_id) for token in known)
    assert not ends("dave", "other")
    assert [bool(ends(user)) for user in ("alice", "bob", "carol")] == [True, False, False]


def test_two_administrators_cannot_cut_each_other_off(state):
    alter(state, is_blocked=True, requester="User:bob")
    result = alter(state, "User:bob", is_blocked=True, requester=ALICE).result
    assert result.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert state.admits("User:bob")


@pytest.mark.parametrize(
    "fields",
    [
        {"is_blocked": True, "requester": ALICE},
        {"is_blocked": True, "principal": "User:ANONYMOUS"},
        {"is_blocked": True, "principal": "User:*"},
        {"is_blocked": True, "principal": "User:"},
        *({"join_groups": [group]} for group in ("", "*", " a", "a\x1b[2J", "a" * 256)),
    ],
)
def test_a_change_that_cannot_be_meant_is_refused(state, fields):
    with pytest.raises(ProtocolError) as refused:
        alter(state, **fields)
    assert refused.value.code is ErrorCode.INVALID_REQUEST


def test_accounts_need_level_27(state):
    state.replay(FeatureChanged(METADATA_VERSION_FEATURE, 26))
    assert "ottla upgrade finalize" in alter(state, is_blocked=True).result.message


def test_groups_leave_room_for_cut_offs_and_only_a_lifted_one_is_forgotten(state, monkeypatch):
    monkeypatch.setattr(account_commands, "ACCOUNTS_MAX", 2)
    alter(state, join_groups=["a"])
    assert alter(state, "User:b", join_groups=["a"]).result.error_code
    assert not alter(state, "User:b", is_blocked=True).result.error_code
    assert alter(state, "User:c", is_blocked=True).result.error_code
    alter(state, "User:b", is_blocked=False)
    alter(state, "User:c", is_blocked=True)
    assert list(state.accounts) == [ALICE, "User:c"]


def test_a_restore_adds_accounts_except_that_of_its_operator(state):
    for principal in (ALICE, "User:operator", "User:own"):
        alter(state, principal, join_groups=["a"], is_blocked=True, timestamp_ms=7)
    old = cluster_settings.decode("key", cluster_settings.encode_current_settings(state))
    current = ClusterState()
    current.replay(Account("User:own", frozenset({"b"})))
    new = cluster_settings.missing_settings(old, current, 1, OperatorNotes(), "User:operator")
    assert new.accounts == {ALICE: Account(ALICE, frozenset({"a"}), True, 7)}


@pytest.mark.parametrize("level", [27, 28])
def test_a_cut_off_covers_each_case_of_an_address_from_level_28(state, level):
    state.replay(FeatureChanged(METADATA_VERSION_FEATURE, level))
    lower, upper = "User:élise@example.com", "User:Élise@Example.com"
    state.replay(DelegationToken("owned", upper, upper, (), 0, 9, 9))
    alter(state, lower, is_blocked=True, timestamp_ms=1_000)
    alter(state, ALICE, is_blocked=True)
    assert state.admits("User:Alice")
    assert state.admits(upper) == bool(state.delegation_tokens) == (level == 27)
    alter(state, upper, is_blocked=False)
    assert state.admits(lower) == (level == 28)
    assert state.admits(upper, 1_000) == (level == 27)
    alter(state, upper, is_blocked=True, timestamp_ms=5)
    assert state.cut_off_timestamp_ms(lower) == (1_001 if level == 28 else 1_000)


def test_nobody_cuts_off_another_case_of_their_own_address(state):
    state.replay(FeatureChanged(METADATA_VERSION_FEATURE, 28))
    result = alter(state, "User:a@b", is_blocked=True, requester="User:A@b").result
    assert result.error_code == ErrorCode.INVALID_REQUEST
