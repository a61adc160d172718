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

import confluent_kafka
from confluent_kafka import TopicPartition

from ottla.tools.local.plan import ClusterPlan
from tests.support.waiting import attempts
from tests.upgrade.releases import PRESENT, RELEASES

_YEARS_MS = 100 * 365 * 86_400_000
_NO_EXPIRY = {
    "OTTLA_LOG_RETENTION_CHECK_INTERVAL_MS": str(_YEARS_MS),
    "OTTLA_OFFSETS_RETENTION_MINUTES": str(2**31 - 1),
}
"""The samples grow older, and retention is not the subject here."""
_MIRROR_SOURCE_PORTS = (4817, 5097, 5197, 5297, 5397)
"""The mirror links in the samples from 0.4.0 on name these ports. No cluster may listen there."""


def sample_ports():
    """The ports are fixed, because the stored metadata contains them."""
    ports = {*_MIRROR_SOURCE_PORTS}
    for release in RELEASES:
        with _open(release) as sample:
            state = next(one for one in sample if one.name.endswith("data/cluster.json"))
            plan = ClusterPlan.from_json(json.load(sample.extractfile(state)))
        ports.update(port for node in plan.nodes for port in node.ports)
    return sorted(ports)


@contextlib.contextmanager
def running_sample(release, folder, *options):
    """Start this version on the sample. Yields the bootstrap address and `what.json`."""
    with _open(release) as sample:
        sample.extractall(folder, filter="data")
    data = folder / "data"
    if (folder / "archive").exists():
        options = ("--archive", folder / "archive", *options)
    try:
        _ottla("up", "--detach", "--data", data, *options)
        bootstrap = json.loads((data / "cluster.json").read_text("utf-8"))["bootstrap"]
        yield bootstrap, json.loads((folder / "what.json").read_text("utf-8"))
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


def _open(release):
    return tarfile.open(Path(__file__).with_name(release) / "data.tar.gz")


def _ottla(*words):
    done = subprocess.run(
        [PRESENT, *words], capture_output=True, text=True, timeout=120, env=os.environ | _NO_EXPIRY
    )
    assert done.returncode == 0, done.stderr
