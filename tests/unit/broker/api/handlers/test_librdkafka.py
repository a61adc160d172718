"""The integration tests show that these remedies work. These show whom they leave alone."""

import asyncio

import pytest

from broker.api.handlers import librdkafka
from broker.api.handlers.librdkafka import TXN_OFFSETS_WAITS_MAX, TxnOffsetsWatchdog, is_librdkafka
from broker.api.security.session import Session


@pytest.mark.parametrize(
    ("software", "expected"),
    [
        ("librdkafka/2.0.2", True),
        ("confluent-kafka-python/2.16.1-rdkafka-2.16.0", True),
        ("confluent-kafka-dotnet/2.6.0", True),
        ("rust-rdkafka/0.39.0", True),
        ("apache-kafka-java/4.3.1", False),
        ("kgo/1.22.3", False),
        ("", False),
    ],
)
def test_only_librdkafka_and_its_wrappers_are_recognized(software, expected):
    session = Session("c", "P")
    session.client_software = software
    assert is_librdkafka(session) is expected


def ends(monkeypatch, has_coordinator, *, sends_offsets=False):
    """How often the connection of a producer that announces offsets twice is ended."""
    monkeypatch.setattr(librdkafka, "OFFSETS_WAIT_MS", 0)
    session, ended = Session("c", "P"), []
    session.end = ended.append

    async def run():
        awaited = TxnOffsetsWatchdog()
        for _ in range(2):
            awaited.expect("worker", session, has_coordinator)
        if sends_offsets:
            awaited.forget("worker")
        for _ in range(3 * TXN_OFFSETS_WAITS_MAX):
            await asyncio.sleep(0)
        assert not awaited._timers

    asyncio.run(run())
    return len(ended)


def test_a_producer_that_sends_its_offsets_keeps_its_connection(monkeypatch):
    assert ends(monkeypatch, lambda: True, sends_offsets=True) == 0


def test_a_producer_is_woken_once_its_group_has_a_coordinator(monkeypatch):
    responses = [False, False, True]
    assert ends(monkeypatch, lambda: responses.pop(0)) == 1
    assert responses == []


def test_the_wait_for_a_coordinator_is_bounded(monkeypatch):
    assert ends(monkeypatch, lambda: False) == 1
