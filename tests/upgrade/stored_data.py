"""The data that each release left after kill -9 of all nodes.

`COMMIT/data.tar.gz` has the folder `data` of an ``ottla up`` with three nodes, its `archive` if the
release had one, and `what.json`: what clients saw in that cluster.
"""

import contextlib
import hashlib
import json
import os
import subprocess
import tarfile
from pathlib import Path
from unittest.mock import patch

import confluent_kafka
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from ottla.client import Admin
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan
from tests.support.waiting import SECONDS_MAX, attempts
from tests.upgrade.releases import PRESENT, RELEASES

SAMPLES = {release: Path(__file__).with_name(release) / "data.tar.gz" for release in RELEASES}
PLACEMENT_SAMPLE = SAMPLES[RELEASES[0]].with_name("placement.tar.gz")
"""Topics of the first release that today's rules would place on other brokers."""
_YEARS_MS = 100 * 365 * 86_400_000
_NO_EXPIRY = {
    "OTTLA_LOG_RETENTION_CHECK_INTERVAL_MS": str(_YEARS_MS),
    "OTTLA_OFFSETS_RETENTION_MINUTES": str(2**31 - 1),
}
"""The samples grow older, and retention is not the subject here."""
_MIRROR_SOURCE_PORTS = (3497, 4817, 5097, 5197, 5297, 5397)
"""The mirror links in the samples from 0.4.0 on name these ports. No cluster may listen there."""


def sample_ports():
    """The ports are fixed, because the stored metadata contains them."""
    ports = {*_MIRROR_SOURCE_PORTS}
    for path in (*SAMPLES.values(), PLACEMENT_SAMPLE):
        with tarfile.open(path) as sample:
            state = next(one for one in sample if one.name.endswith("data/cluster.json"))
            plan = ClusterPlan.from_json(json.load(sample.extractfile(state)))
        ports.update(port for node in plan.nodes for port in node.ports)
    return sorted(ports)


@contextlib.contextmanager
def running_sample(path, folder, *options, first_start=None):
    """Start this version on the sample. Yields the bootstrap address and `what.json`.

    `first_start` is a function of hard_starts.py, which runs before ``ottla up``.
    """
    with tarfile.open(path) as sample:
        sample.extractall(folder, filter="data")
    data = folder / "data"
    state = json.loads((data / "cluster.json").read_text("utf-8"))
    if (folder / "archive").exists():
        state["settings"]["ottla.archive.url"] = str(folder / "archive")
        (data / "cluster.json").write_text(json.dumps(state), "utf-8")
    try:
        if first_start is not None:
            with patch.dict(os.environ, _NO_EXPIRY):
                first_start(LocalCluster.load(data))
        _ottla("up", "--detach", "--data", data, *options)
        yield state["bootstrap"], json.loads((folder / "what.json").read_text("utf-8"))
    finally:
        _ottla("down", "--data", data)


def consumer(bootstrap, isolation):
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": "reader",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "enable.partition.eof": True,
        "isolation.level": isolation,
    }
    return confluent_kafka.Consumer(settings)


def records(bootstrap, topic, partitions, isolation="read_committed"):
    """All that a reader gets, by partition."""
    found = {partition: [] for partition in partitions}
    left = set(partitions)
    reader = consumer(bootstrap, isolation)
    reader.assign([TopicPartition(topic, partition, 0) for partition in partitions])
    for _ in attempts(lambda: f"partitions {left} of {topic}", pause_seconds=0):
        for message in reader.consume(1000, 0.2):
            if message.error():
                left.discard(message.partition())
            else:
                found[message.partition()].append(message)
        if not left:
            break
    reader.close()
    return found


def digest(messages):
    rows = [(m.offset(), m.key(), m.value(), m.headers(), m.timestamp()) for m in messages]
    return hashlib.sha256(repr(rows).encode()).hexdigest()


def check_records(bootstrap, what):
    """Assert that each partition has the records and offsets that `what.json` lists."""
    topics = {name: one for name, one in what.items() if isinstance(one, dict) and "bounds" in one}
    assert len(topics) >= 3
    for topic, stored in topics.items():
        bounds = {int(partition): ends for partition, ends in stored["bounds"].items()}
        found = records(bootstrap, topic, bounds)
        reader = consumer(bootstrap, "read_uncommitted")
        for partition, (start, end) in bounds.items():
            now = _watermarks(reader, TopicPartition(topic, partition))
            # A transaction that was open is aborted meanwhile, which adds its marker.
            assert now[0] == start
            assert now[1] >= end
            expected = stored["committed"].get(str(partition))
            assert len(found[partition]) == (expected["count"] if expected else 0)
            assert expected is None or digest(found[partition]) == expected["sha"]
        reader.close()


def finalized_levels(bootstrap):
    with Admin(bootstrap) as admin:
        return {levels.finalized for levels in admin.describe_levels().values()}


def replicas_by_topic(bootstrap):
    """The replicas of each partition of the users' topics."""
    topics = AdminClient({"bootstrap.servers": bootstrap}).list_topics(timeout=SECONDS_MAX).topics
    return {
        name: [partition.replicas for _, partition in sorted(topic.partitions.items())]
        for name, topic in topics.items()
        if not name.startswith("_")
    }


def _watermarks(reader, partition):
    """After a start, leaderships return to the preferred leaders at any moment."""
    for _ in attempts(f"a leader of {partition}"):
        try:
            return reader.get_watermark_offsets(partition, SECONDS_MAX)
        except confluent_kafka.KafkaException as error:
            if error.args[0].code() != confluent_kafka.KafkaError.NOT_LEADER_FOR_PARTITION:
                raise
            reader.list_topics(partition.topic, SECONDS_MAX)
    raise AssertionError("`attempts` raises when the time is up")


def _ottla(*words):
    done = subprocess.run(
        [PRESENT, *words], capture_output=True, text=True, timeout=120, env=os.environ | _NO_EXPIRY
    )
    assert done.returncode == 0, done.stderr
