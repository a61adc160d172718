"""What an app does with a tombstone if it cannot sample the topic."""

import pytest
from confluent_kafka import KafkaError, KafkaException

from ottla.app import SendError, tombstones
from ottla.app.connection import DefaultPartitioner
from ottla.client.errors import NoClusterError
from ottla.core.errors import ConfigError


class Owner:
    def describe(self, topic):
        raise KafkaException(KafkaError(KafkaError._TRANSPORT))


def guard_that_fails_with(error, monkeypatch):
    def connect(settings):
        raise error

    monkeypatch.setattr(tombstones, "_connect", connect)
    settings = {"partitioner": DefaultPartitioner("murmur2_random")}
    return tombstones.TombstoneGuard(settings, Owner().describe)


def test_an_outage_fails_a_tombstone_without_blaming_its_record(monkeypatch):
    guard = guard_that_fails_with(NoClusterError("down", problem="down"), monkeypatch)
    with pytest.raises(SendError, match="skips this check") as raised:
        guard.check("customers", b"alice")
    assert raised.value.code == KafkaError._TRANSPORT


def test_a_login_that_only_librdkafka_has_skips_the_check_with_a_warning(monkeypatch, caplog):
    guard = guard_that_fails_with(ConfigError("a key store"), monkeypatch)
    guard.check("customers", b"alice")
    guard.check("customers", b"bob")
    assert caplog.text.count("cannot check") == 1


def test_a_foreign_error_of_the_sample_quotes_no_key(monkeypatch):
    guard = guard_that_fails_with(KeyError("alice"), monkeypatch)
    with pytest.raises(SendError, match="skips this check") as raised:
        guard.check("customers", b"alice")
    assert "alice" not in str(raised.value)
