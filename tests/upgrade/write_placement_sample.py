"""Writes `cc8873f/placement.tar.gz`: topics that today's rules would place on other brokers.

In the other samples, nearly every partition has a replica on each node, whichever rules decide the
stored commands. Run ``python -m tests.upgrade.write_placement_sample``.
"""

from __future__ import annotations

import json
import tarfile
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.waiting import SECONDS_MAX
from tests.upgrade.releases import RELEASES, released
from tests.upgrade.stored_data import PLACEMENT_SAMPLE, replicas_by_topic
from tests.upgrade.write_sample import ReleasedCluster, send

PORT = 5492
TOPICS = [f"pair-{number}" for number in range(10)]
PARTITION_COUNT = 4
RECORD_COUNT = 5


def fill_and_kill(cluster: ReleasedCluster) -> dict[str, object]:
    """Return the content of `what.json`."""
    admin, producer = AdminClient({"bootstrap.servers": cluster.bootstrap}), cluster.producer({})
    for topic in TOPICS:
        created = admin.create_topics([NewTopic(topic, PARTITION_COUNT, 2)])
        created[topic].result(SECONDS_MAX)
        for partition in range(PARTITION_COUNT):
            send(producer, topic, partition, range(RECORD_COUNT), repeats=1)
    replicas = replicas_by_topic(cluster.bootstrap)
    cluster.kill()
    return {"replicas": replicas, "record count": RECORD_COUNT}


def write_placement_sample() -> None:
    with TemporaryDirectory(prefix="released-") as name:
        folder = Path(name)
        with closing(ReleasedCluster(released(RELEASES[0]), folder / "data", PORT)) as cluster:
            cluster.start()
            what = fill_and_kill(cluster)
        (folder / "what.json").write_text(json.dumps(what, sort_keys=True), "utf-8")
        with tarfile.open(PLACEMENT_SAMPLE, "w:gz") as sample:
            for member in ("data", "what.json"):
                sample.add(folder / member, member)


if __name__ == "__main__":
    write_placement_sample()
