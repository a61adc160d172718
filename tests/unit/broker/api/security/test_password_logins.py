"""Which changes of a password end a connection, from the controller's decision to the broker."""

from dataclasses import dataclass, replace

import pytest

from broker.api.network.cut_offs import reason_to_close_connection
from broker.api.security.password_logins import SPARED_MS, sparing_requester
from broker.api.security.sasl.authentication import Authentication, SaslListener
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.exchange import MatchedPassword, VerifiedIdentity
from broker.api.security.sasl.settings import SaslSettings
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from controller.decisions import user_commands
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message, record_message, scram_credential_message
from controller.metadata.state import ClusterState
from ottla.core.levels import Level
from ottla.core.security.scram import ScramCredential, ScramMechanism

SHA_256, SHA_512 = ScramMechanism
KEPT = {"ends_old_logins": True, "old_expiry_timestamp_ms": 5_000}


@dataclass
class Clock:
    ms: int = 1_000

    def now_ms(self):
        return self.ms

    timestamp_ms = now_ms


def keys(password, salt=b"salt"):
    return ScramCredential(salt, password.encode(), password.encode(), 4096)


class World:
    """A controller's state, and a broker that receives its changes at `deliver`."""

    def __init__(self, *, by_snapshot):
        self.level, self.by_snapshot, self.clock = Level.PASSWORD_IDS, by_snapshot, Clock()
        self.state, self.cache, self.records, self.deltas = ClusterState(), MetadataCache(), [], []
        self.cache.subscribe(self.deltas.append)

    def change(self, credential, mechanism=SHA_512, **options):
        command = pb.AlterScramCredentials(**options)
        if credential is None:
            command.deletions.add(user="ann", mechanism=mechanism)
        else:
            command.upsertions.append(scram_credential_message("ann", mechanism, credential))
        decision = user_commands.alter_scram_credentials(self.state, command)
        for record in decision.records:
            self.state.replay(record)
            self.records.append(record_from_message(record_message(record)))
        return decision.result.items[0].message

    def deliver(self):
        if self.by_snapshot:
            self.cache.install(self.state.copy(), self.cache.offset + 1, 0)
        else:
            self.cache.apply(self.records, self.cache.offset + 1, 0)
        self.records = []

    def log_in(self):
        self.deliver()
        session = Session("1", "SAFE")
        session.sasl = Authentication(SaslListener("SAFE", "SASL_SSL", SaslSettings(), {}), session)
        used = MatchedPassword("ann", SHA_512, self.cache.state.scram_credentials["ann", SHA_512])
        session.sasl.on_identity_verified(VerifiedIdentity("User:ann", password=used), 0, 0)
        return session

    def closes(self, session):
        self.deliver()
        delta, state = self.deltas[-1], self.cache.state
        return reason_to_close_connection(session, delta, state, self.clock) is not None

    def accepted(self):
        self.deliver()
        lookup = CredentialLookup(self.cache, clock=self.clock)
        return lookup.accepted(lookup.user_credential("ann", SHA_512))


@pytest.fixture(params=[False, True], ids=["records", "snapshot"])
def world(request, monkeypatch):
    world = World(by_snapshot=request.param)
    monkeypatch.setattr(user_commands, "finalized_level", lambda state: world.level)
    monkeypatch.setattr(user_commands, "check_level_for_access_control", lambda state: None)
    world.change(keys("first"))
    return world


@pytest.mark.parametrize("level", [Level.PASSWORD_IDS - 1, Level.PASSWORD_IDS])
def test_kafkas_request_ends_a_connection_only_by_removing_its_mechanism(world, level):
    world.level = level
    world.change(None)
    world.change(keys("first"))
    session = world.log_in()
    for change in ((keys("second"),), (keys("second"), SHA_256), (None, SHA_256)):
        world.change(*change)
        assert not world.closes(session)
    world.change(None)
    assert world.closes(session)


def test_a_broker_that_missed_a_removal_closes_the_connection_although_the_user_is_back(world):
    session = world.log_in()
    world.change(None)
    world.change(keys("second"))
    assert world.closes(session)
    assert not world.state.accounts


def test_a_new_password_ends_connections_that_kafkas_request_left_open(world):
    session = world.log_in()
    world.change(keys("second"))
    world.change(keys("third"), ends_old_logins=True)
    assert world.closes(session)


def test_a_new_password_removes_the_other_mechanism(world):
    world.change(keys("second"), SHA_256, ends_old_logins=True)
    assert [*world.state.scram_credentials] == [("ann", SHA_256)]


def test_a_kept_password_and_its_connections_last_until_its_expiry(world):
    session = world.log_in()
    world.change(keys("second"), **KEPT)
    assert not world.closes(session)
    assert (session.expires_ms, world.accepted()) == (5_000, (keys("second"), keys("first")))
    world.clock.ms = 5_000
    assert world.accepted() == (keys("second"),)
    assert world.closes(session)


@pytest.mark.parametrize("options", [{}, {"ends_old_logins": True}, KEPT])
def test_the_next_change_ends_a_kept_password(world, options):
    session = world.log_in()
    world.change(keys("second"), **KEPT)
    world.change(keys("third"), **options)
    assert world.closes(session)
    assert keys("first") not in world.accepted()


def test_a_repeated_command_does_not_displace_the_kept_password(world):
    for _ in range(2):
        world.change(keys("second"), **KEPT)
    assert world.accepted() == (keys("second"), keys("first"))


def test_a_return_to_the_kept_password_lifts_the_expiry_of_its_connections(world):
    session = world.log_in()
    for password, expires_ms in (("second", 5_000), ("first", None)):
        world.change(keys(password), **KEPT)
        assert (world.closes(session), session.expires_ms) == (False, expires_ms)


def test_a_password_cannot_be_kept_with_other_salts_or_mechanisms(world):
    assert "cannot be kept" in world.change(keys("second", b"other"), **KEPT)
    assert "cannot be kept" in world.change(replace(keys("second"), iterations=5000), **KEPT)
    assert "cannot be kept" in world.change(keys("second"), SHA_256, **KEPT)
    assert world.accepted() == (keys("first"),)


def test_the_connection_that_removes_its_password_lasts_a_minute_unless_it_sets_one(world):
    session = world.log_in()

    def change_own(credential):
        changes = [("ann", SHA_512, credential)]
        with sparing_requester(session.sasl, changes, world.cache, world.clock):
            world.change(credential)
            assert not world.closes(session)

    end_ms = world.clock.ms + SPARED_MS
    for _ in range(2):
        change_own(None)
        assert session.expires_ms == end_ms
        world.clock.ms += 1
    change_own(keys("second"))
    assert session.expires_ms is None
    world.change(None)
    assert world.closes(session)
