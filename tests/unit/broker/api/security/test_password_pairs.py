"""One password for both SCRAM mechanisms ends for both when a Kafka tool replaces it."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from broker.archive.notes import OperatorNotes
from broker.archive.points import cluster_settings
from broker.control.security_admin import ScramUserAdmin
from broker.node.recovery.plan import _new_user_records
from broker.node.testing.clearing import _restore_users, read_users
from controller.decisions.commands import apply
from controller.decisions.user_commands import has_pair
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState, FeatureChanged, ScramCredentialChanged
from controller.quorum.first_users import new_user_credentials
from ottla.core.levels import Level
from ottla.core.security.scram import ScramCredential, ScramMechanism
from tests.support.controller.cluster_states import Cluster

SHA_256, SHA_512 = ScramMechanism
LEVELS = [Level.PASSWORD_PAIRS - 1, Level.PASSWORD_PAIRS]


def keys(password):
    return ScramCredential(b"salt", password.encode(), b"server", 4096)


class Users(Cluster):
    """A controller's state with the user ann, and a broker's client of that controller."""

    def __init__(self, level=Level.LATEST):
        super().__init__(level=level)
        self.admin = ScramUserAdmin(self, self)

    async def execute(self, command, timeout_ms, *, wait_for_brokers):
        result = self.do(alter_scram_credentials=command.alter_scram_credentials)
        return SimpleNamespace(result=result, offset=0, repeated=False)

    async def wait_offset(self, offset, timeout_ms):
        pass

    def send(self, passwords, **options):
        changes = [("ann", key, text and keys(text)) for key, text in passwords.items()]
        assert asyncio.run(self.admin.alter(changes, 1, **options)) == {"ann": (0, None)}

    def add(self, password, **options):
        self.send(dict.fromkeys(ScramMechanism, password), ends_old_logins=True, **options)

    def restore(self, source):
        point = cluster_settings.encode_current_settings(source.state)
        old = cluster_settings.decode("key", point)
        new = cluster_settings.missing_settings(old, self.state, 1, OperatorNotes())
        asyncio.run(self.admin.restore(new, 1))

    @property
    def passwords(self):
        stored = self.state.scram_credentials
        return {key: credential.stored_key.decode() for (_, key), credential in stored.items()}


@pytest.fixture
def users():
    users = Users()
    users.add("leaked")
    return users


@pytest.mark.parametrize("mechanism", ScramMechanism)
@pytest.mark.parametrize("password", ["new", "leaked"])
def test_replacing_one_credential_of_a_pair_removes_the_other(users, mechanism, password):
    users.send({mechanism: password})
    assert users.passwords == {mechanism: password}


def test_replacing_one_credential_also_ends_a_kept_password(users):
    users.add("second", old_expiry_timestamp_ms=5_000)
    users.send({SHA_512: "new"})
    assert users.passwords == {SHA_512: "new"}
    assert users.state.scram_credentials["ann", SHA_512].old is None


def test_deleting_one_credential_leaves_the_other_and_ends_the_pair(users):
    users.send({SHA_256: None})
    assert users.passwords == {SHA_512: "leaked"}
    users.send({SHA_256: "separate"})
    users.send({SHA_512: "new"})
    assert users.passwords == {SHA_256: "separate", SHA_512: "new"}


@pytest.mark.parametrize(
    "requests", [[{SHA_256: "a", SHA_512: "b"}], [{SHA_256: "a"}, {SHA_512: "b"}]]
)
def test_a_tool_that_sets_both_ends_with_two_independent_credentials(users, requests):
    for request in requests:
        users.send(request)
    assert users.passwords == {SHA_256: "a", SHA_512: "b"}
    users.send({SHA_512: "c"})
    assert users.passwords == {SHA_256: "a", SHA_512: "c"}


def test_a_password_from_before_the_level_is_no_pair_until_it_is_set_again():
    users = Users(Level.PASSWORD_PAIRS - 1)
    users.add("old")
    users.state.replay(FeatureChanged("metadata.version", Level.PASSWORD_PAIRS))
    users.send({SHA_512: "new"})
    assert users.passwords == {SHA_256: "old", SHA_512: "new"}
    users.add("old")
    assert has_pair(users.state, "ann")


@pytest.mark.parametrize("level", LEVELS)
def test_a_first_user_has_a_pair_if_the_level_allows_it(level):
    first = pb.ActivateController(
        controller_id=1,
        cluster_id="c",
        level_of_new_cluster=level,
        first_credentials=new_user_credentials("ann", "secret"),
    )
    state = ClusterState()
    apply(state, 1, pb.Command(controller_epoch=1, activate_controller=first))
    assert has_pair(state, "ann") == (level == Level.PASSWORD_PAIRS)


@pytest.mark.parametrize("level", LEVELS)
def test_a_restore_keeps_a_pair_if_the_level_allows_it(users, level):
    target = Users(level)
    target.restore(users)
    assert target.passwords == users.passwords
    assert has_pair(target.state, "ann") == (level == Level.PASSWORD_PAIRS)


def test_a_restore_that_completes_a_pair_marks_it(users):
    target = Users()
    target.send({SHA_256: "leaked"})
    target.restore(users)
    assert has_pair(target.state, "ann")


def test_a_restore_keeps_separate_credentials_independent(users):
    users.send({SHA_256: "a", SHA_512: "b"})
    target = Users()
    target.restore(users)
    target.send({SHA_512: "c"})
    assert target.passwords == {SHA_256: "a", SHA_512: "c"}


@pytest.mark.parametrize("level", LEVELS)
def test_a_recovery_adds_a_pair_and_revives_no_replaced_password(level):
    users = Users(level)
    wanted = [ScramCredentialChanged("ann", key, keys("leaked")) for key in ScramMechanism]
    marks = [record.credential.is_paired for record in _new_user_records(users.state, wanted)]
    assert marks == [level == Level.PASSWORD_PAIRS] * 2
    users.send({SHA_512: "new"})
    assert _new_user_records(users.state, wanted) == []


def test_clearing_a_test_cluster_brings_its_pair_back(users, monkeypatch):
    broker = SimpleNamespace(
        services=SimpleNamespace(metadata=users), client=SimpleNamespace(users=users.admin)
    )
    monkeypatch.setattr(
        "broker.node.testing.clearing.require_running_broker",
        lambda node: SimpleNamespace(broker=broker),
    )
    saved = read_users(None)
    users.send({SHA_512: "new"})
    asyncio.run(_restore_users(broker, saved))
    assert users.passwords == dict.fromkeys(ScramMechanism, "leaked")
    assert has_pair(users.state, "ann")
