"""Translations of kcat's lines keep the defaults of librdkafka."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import confluent_kafka
import pytest

from ottla.testing import Cluster
from tests.support.client import equivalents
from tests.support.client.command_line import run_in_process
from tests.support.client.habits import hinted
from tests.support.cluster.shell import SECONDS_MAX


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1) as running:
        yield running


@pytest.mark.parametrize("options", [[], ["-X", "transactional.id=keys"]])
def test_the_equivalent_of_kcat_puts_each_key_where_librdkafka_does(cluster, options) -> None:
    topic = cluster.fresh_topic(partitions=7)
    keys = [f"user-{number}" for number in range(30)]
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap})
    for key in keys:
        producer.produce(topic, "first", key)
    assert producer.flush(SECONDS_MAX) == 0
    hint = run_in_process("kcat", "-P", "-b", cluster.bootstrap, "-t", topic, "-K:", *options)
    lines = "".join(f"{key}:second\n" for key in keys)
    assert run_in_process(*hinted(hint), stdin=lines.encode()).code == 0
    records = cluster.wait_for_records(topic, 2 * len(keys))
    assert len({(one.raw_key, one.partition) for one in records}) == len(keys)


def test_the_translation_of_kcat_skips_aborted_records(cluster: Cluster) -> None:
    topic = cluster.fresh_topic(partitions=1)
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": topic}
    producer = confluent_kafka.Producer(settings)
    producer.init_transactions(SECONDS_MAX)
    for value, end in (("bad", producer.abort_transaction), ("good", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)
    cluster.wait_for_record(topic)
    assert run_in_process("kcat", "-C", "-b", cluster.bootstrap, "-t", topic, "-e").text == "good\n"


LINES = "alice:1\nbob:2:3\n\ncarol:\ndave:grüße \r\neve:last".encode()


def kcat(words: list[str], stdin: bytes = b"") -> bytes:
    done = subprocess.run(words, input=stdin, capture_output=True, check=True, timeout=SECONDS_MAX)
    return done.stdout


@pytest.mark.needs("kcat")
@pytest.mark.parametrize("options", ["-p 1", "-k alice -H source=shop", "-K: -z snappy"])
def test_the_closest_producer_differs_from_kcat_as_it_says(cluster: Cluster, options: str) -> None:
    line = f"kcat -P -t NAME {options}"
    theirs, ours = (cluster.fresh_topic(partitions=5) for _ in range(2))
    kcat(equivalents.words(line, cluster.bootstrap, theirs), LINES.replace(b"\r", b""))
    hint = run_in_process(*equivalents.words(line, cluster.bootstrap, ours))
    assert "drops a carriage return" in hint.errors
    assert "may send empty lines" in hint.errors
    run_in_process(*hinted(hint), stdin=LINES.replace(b"\n\n", b"\n"), code=0)
    read = ["kcat", "-C", "-b", cluster.bootstrap, "-e", "-f", r"%p %o %K %k %S %s %h\n", "-t"]
    expected = sorted(kcat([*read, theirs]).splitlines())
    assert sorted(kcat([*read, ours]).splitlines()) == expected != []


@pytest.mark.needs("kcat")
@pytest.mark.parametrize("line", equivalents.CONSUMING)
def test_the_equivalent_of_kcat_prints_the_same_bytes(cluster: Cluster, line: str) -> None:
    topic = cluster.fresh_topic(partitions=1)
    kcat(["kcat", "-P", "-b", cluster.bootstrap, "-t", topic, "-K:"], LINES)
    words = equivalents.words(line, cluster.bootstrap, topic)
    done = run_in_process(*words, code=0)
    assert "closest" not in done.errors
    assert done.output == kcat(words) != b""
