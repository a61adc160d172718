"""librdkafka reads what the broker compresses. The stage `lowest` repeats this with old codecs."""

import json
import random
import re
import struct
import time
from pathlib import Path

import confluent_kafka
import pytest

from ottla.testing import Cluster
from tests.support.client.command_line import run_in_process
from tests.support.storage.cut_batches import PAIRS, cut_batch
from tests.support.waiting import SECONDS_MAX, attempts

EAGER = {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": "0"}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, settings={"log.cleaner.backoff.ms": 100}) as cluster:
        yield cluster


def write(cluster, topic, pairs):
    producer = confluent_kafka.Producer({**cluster.client_config, "linger.ms": 10_000})
    producer.list_topics(topic, SECONDS_MAX)
    errors = []
    for key, value in pairs:
        producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush(SECONDS_MAX)
    assert errors == [None] * len(pairs)


def write_cut_batch(cluster, topic, offset):
    """A leader refuses this batch, but a log of an earlier release can have it."""
    cut = bytearray(cut_batch(timestamp_ms=int(time.time() * 1000)))
    struct.pack_into(">q", cut, 0, offset)
    struct.pack_into(">i", cut, 12, 0)  # the leader epoch
    cluster.kill(1)
    with open(f"{cluster.directory}/node-1/log/{topic}-0/{0:020}.log", "ab") as file:
        file.write(cut)
    cluster.start(1)


def read(cluster, topic, offset=confluent_kafka.OFFSET_BEGINNING):
    """The key and the value at each offset."""
    settings = {"group.id": "g", "enable.auto.commit": False, "enable.partition.eof": True}
    found = {}
    with confluent_kafka.Consumer(
        cluster.client_config | settings | {"fetch.wait.max.ms": 10}
    ) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, offset)])
        while not (record := consumer.poll(SECONDS_MAX)).error():
            found[record.offset()] = record.key(), record.value()
    assert record.error().code() == confluent_kafka.KafkaError._PARTITION_EOF
    return found


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_every_key_survives_recompression_and_compaction(cluster, codec):
    topic = cluster.fresh_topic(partitions=1, settings={**EAGER, "compression.type": codec})
    pairs = [*PAIRS, (b"incompressible", random.Random(1).randbytes(150_000))]
    write(cluster, topic, pairs)
    for _ in attempts("the first record is compacted"):
        found = read(cluster, topic)
        assert dict(found.values()) == dict(pairs)
        if 0 not in found:
            break
        write(cluster, topic, pairs[:1])
    assert "cramjam" not in cluster.log(1)


def save_options():
    """The options of the manual's command that saves the readable records."""
    manual = (Path(__file__).parents[3] / "docs/operate/damage.md").read_text()
    (options,) = re.findall(r"ottla consume orders (.*) > saved.jsonl", manual)
    return options


def test_the_manuals_save_command_ends_on_a_healthy_partition(cluster):
    options, count = re.subn(r"--timeout \d+", "--timeout 2", save_options())
    assert count == 1
    topic = cluster.fresh_topic(partitions=1)
    write(cluster, topic, [(b"earlier", b"intact")])
    saved = run_in_process("consume", topic, *options.split(), "-b", cluster.bootstrap, code=0)
    assert json.loads(saved.text)["key"] == "earlier"


def test_the_readable_records_before_a_cut_can_be_saved(cluster):
    def consume(options):
        return run_in_process("consume", topic, *options.split(), "-b", cluster.bootstrap, code=1)

    topic = cluster.fresh_topic(partitions=1)
    write(cluster, topic, [(b"earlier", b"intact")])
    write_cut_batch(cluster, topic, 1)
    stored = consume("--to-end")
    assert stored.text == "intact\n"
    assert "continue at offset 201" in str(stored)
    saved = consume(save_options())
    keys = [json.loads(line)["key"] for line in saved.text.splitlines()]
    assert keys[:31] == ["earlier", *(key.decode() for key, _ in PAIRS[:30])]


def test_the_manuals_procedure_finds_and_removes_a_cut_batch(cluster):
    def ottla(line):
        return run_in_process(*line.split(), "--bootstrap", cluster.bootstrap, code=0)

    topic = cluster.fresh_topic(partitions=1)
    write_cut_batch(cluster, topic, 0)
    verify = ("log", "verify", "--deep", "--verbose", f"{cluster.directory}/node-1/log/{topic}-0")
    report = str(run_in_process(*verify, code=1))
    assert "offsets 0 to 199 has a valid CRC, but" in report
    assert "intact" not in report

    ottla(f"config set --topic {topic} " + " ".join(f"{k}={v}" for k, v in EAGER.items()))
    for _ in attempts("compaction passes the batch"):
        write(cluster, topic, PAIRS)
        if 200 not in read(cluster, topic, 200):
            break
    for _ in attempts("the pass ends with a warning"):  # readers see its segments earlier
        if "cannot read the records of the batch at offset 0," in cluster.log(1):
            break

    ottla(f"config set --topic {topic} retention.ms=-1 retention.bytes=-1 cleanup.policy+=delete")
    ottla(f"topic delete-records {topic} --partition 0 --before 200")
    ottla(f"config set --topic {topic} cleanup.policy-=delete")
    assert dict(read(cluster, topic).values()) == dict(PAIRS)
