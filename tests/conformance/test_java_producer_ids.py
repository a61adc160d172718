"""Java's producer returns to its bootstrap addresses when all brokers are gone (KIP-899)."""

import contextlib
from pathlib import Path
from subprocess import PIPE, Popen

import pytest

from tests.support.cluster.two_histories import HISTORIES, assert_both_producers_keep_their_records
from tests.support.kafka.apache_kafka import java

SENDER = Path(__file__).parent / "kafka" / "SendLines.java"


@contextlib.contextmanager
def java_producer(bootstrap):
    def send(topic, value):
        print(topic, value, file=process.stdin, flush=True)
        return "acknowledged\n" in process.stdout

    with Popen(java(str(SENDER), bootstrap), stdin=PIPE, stdout=PIPE, text=True) as process:
        yield send


@pytest.mark.parametrize("histories", HISTORIES)
def test_a_running_producer_erases_no_record_in_another_history(histories, tmp_path):
    assert_both_producers_keep_their_records(histories(tmp_path), java_producer)
