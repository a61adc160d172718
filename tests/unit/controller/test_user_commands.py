from __future__ import annotations

import pytest

from controller.decisions import user_commands
from controller.decisions.commands import apply
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot, scram_credential_message
from controller.metadata.state import ClusterState
from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramCredential, ScramMechanism
from tests.support.controller.cluster_states import Cluster

SHA_256, SHA_512 = ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512
CREDENTIAL = ScramCredential(b"salt", b"stored", b"server", 4096)


def upsertion(user: str, mechanism: int = SHA_256, **changes: object) -> pb.ScramCredentialRecord:
    message = scram_credential_message(user, SHA_256, CREDENTIAL)
    message.mechanism = mechanism
    for name, value in changes.items():
        setattr(message, name, value)
    return message


def alter(
    cluster: Cluster, *upsertions: pb.ScramCredentialRecord, deletions: tuple[str, ...] = ()
) -> list[int]:
    command = pb.AlterScramCredentials(
        upsertions=upsertions,
        deletions=[
            pb.RemoveScramCredentialRecord(user=user, mechanism=SHA_256) for user in deletions
        ],
    )
    result = cluster.do(alter_scram_credentials=command)
    assert result.error_code == 0
    assert all(bool(one.message) == bool(one.error_code) for one in result.items)
    return [one.error_code for one in result.items]


@pytest.fixture
def cluster() -> Cluster:
    return Cluster()


def test_credentials_are_set_replaced_and_removed(cluster: Cluster) -> None:
    assert alter(cluster, upsertion("alice"), upsertion("alice", SHA_512)) == [0, 0]
    assert cluster.state.scram_credentials == {
        ("alice", SHA_256): CREDENTIAL,
        ("alice", SHA_512): CREDENTIAL,
    }
    state, _ = decode_snapshot(encode_snapshot(cluster.state, 1))
    assert state == cluster.state
    assert alter(cluster, upsertion("alice", salt=b"other")) == [0]
    assert cluster.state.scram_credentials["alice", SHA_256].salt == b"other"
    assert alter(cluster, deletions=("alice", "bob")) == [0, ErrorCode.RESOURCE_NOT_FOUND]
    assert list(cluster.state.scram_credentials) == [("alice", SHA_512)]


@pytest.mark.parametrize(
    ("wrong", "code"),
    [
        (upsertion(""), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("u" * 256), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("u", 3), ErrorCode.UNSUPPORTED_SASL_MECHANISM),
        (upsertion("u", iterations=4095), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("u", iterations=16385), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("u", salt=b""), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("u", salt=bytes(1025)), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("u", stored_key=b""), ErrorCode.UNACCEPTABLE_CREDENTIAL),
    ],
)
def test_a_wrong_item_changes_nothing_and_the_others_apply(
    cluster: Cluster, wrong: pb.ScramCredentialRecord, code: ErrorCode
) -> None:
    assert alter(cluster, upsertion("alice"), wrong) == [0, code]
    assert list(cluster.state.scram_credentials) == [("alice", SHA_256)]


def test_all_changes_of_a_user_fail_together(cluster: Cluster) -> None:
    wrong = upsertion("alice", SHA_512, iterations=1)
    code = ErrorCode.UNACCEPTABLE_CREDENTIAL
    assert alter(cluster, upsertion("alice"), upsertion("bob"), wrong) == [code, 0, code]
    assert list(cluster.state.scram_credentials) == [("bob", SHA_256)]
    twice = ErrorCode.DUPLICATE_RESOURCE
    assert alter(cluster, upsertion("alice"), upsertion("alice")) == [twice, twice]
    assert alter(cluster, upsertion("bob"), deletions=("bob",)) == [twice, twice]
    assert list(cluster.state.scram_credentials) == [("bob", SHA_256)]


def test_the_number_of_credentials_is_limited(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(user_commands, "CREDENTIALS_MAX", 1)
    assert alter(cluster, upsertion("a"), upsertion("b")) == [
        0,
        ErrorCode.UNACCEPTABLE_CREDENTIAL,
    ]
    assert alter(cluster, upsertion("a")) == [0]
    assert alter(cluster, upsertion("a", SHA_512), deletions=("a",)) == [0, 0]


def test_the_keys_of_a_credential_are_not_shown() -> None:
    assert repr(CREDENTIAL) == "ScramCredential(iterations=4096)"


def test_a_new_cluster_begins_with_the_users_of_its_first_controller() -> None:
    first = pb.ActivateController(
        controller_id=1,
        cluster_id="c",
        level_of_new_cluster=26,
        first_credentials=[upsertion("admin")],
    )
    state = ClusterState()
    apply(state, 1, pb.Command(controller_epoch=1, activate_controller=first))
    assert state.scram_credentials == {("admin", SHA_256): CREDENTIAL}
    first.first_credentials[0].user = "other"
    apply(state, 2, pb.Command(controller_epoch=2, activate_controller=first))
    assert list(state.scram_credentials) == [("admin", SHA_256)]
