"""Writes `COMMIT/data.tar.gz`, the sample that stored_data.py opens.

``python -m tests.upgrade.write_sample COMMIT PORT`` starts a cluster of that release, fills it,
records what clients see, and kills all nodes during a transaction. The brokers listen from PORT on,
and the source of the mirror link at PORT + 5. Choose ports that no other sample has.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import tarfile
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

import confluent_kafka
from confluent_kafka import TopicPartition

from ottla.tools.local.processes import ProcessIdentity
from tests.support.cluster.shell import plain_environment
from tests.support.waiting import SECONDS_MAX, wait_until
from tests.upgrade.releases import released
from tests.upgrade.stored_data import consumer, digest, records

SETTINGS = (
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "log.retention.check.interval.ms=2000",
    "log.retention.ms=-1",
    "offsets.retention.minutes=5256000",
)
CHANGES = (
    "topic create orders -p 3 -c retention.ms=-1",
    "topic create payments -p 2",
    "topic create profiles -p 2 -c cleanup.policy=compact -c segment.bytes=1048576",
    "topic create history -p 1 -c remote.storage.enable=true -c segment.bytes=1048576"
    " -c local.retention.ms=1000",
    "topic create jobs removed -p 1",
    "topic delete removed",
    "config set message.max.bytes=2000000 --all-brokers",
    "config set consumer.session.timeout.ms=50000 --group shipping",
    "config set share.auto.offset.reset=earliest --group workers",
    "quota set producer_byte_rate=100000000 --any-client",
    "user add alice --generate",
    "acl allow User:alice consume topic:orders group:billing",
    "acl deny User:alice write topic:pay --prefix --host 192.0.2.0/24",
)
QUERIES = (
    "acl list",
    "config describe --all-brokers",
    "config describe --group shipping",
    "config describe --topic orders",
    "quota describe",
    "user list",
)
PARTITION_COUNTS = {"copied": 1, "history": 1, "jobs": 1, "orders": 3, "payments": 2}
GROUP_OFFSETS = {"billing": ("orders", 1, 900), "shipping": ("orders", 0, 1600)}
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}


class ReleasedCluster:
    """A cluster that the command line of a release starts and changes."""

    def __init__(self, program: Path, data: Path, port: int) -> None:
        self._program, self._port = program, port
        self.data, self.bootstrap = data, f"127.0.0.1:{port}"

    def start(self, *options: str) -> None:
        self.run("up --detach", f"--data={self.data}", f"--port={self._port}", *options)

    def close(self) -> None:
        self.run("down", f"--data={self.data}")

    def kill(self) -> None:
        state = json.loads((self.data / "cluster.json").read_text("utf-8"))
        assert len(state["processes"]) == len(state["nodes"])
        for _, pid, started in state["processes"]:
            assert ProcessIdentity(pid, started).send(signal.SIGKILL)

    def run(self, command: str, *words: str, text: str = "") -> str:
        done = subprocess.run(
            [self._program, *command.split(), *words],
            env=plain_environment() | {"OTTLA_BOOTSTRAP": self.bootstrap},
            input=text,
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert done.returncode == 0, done
        return done.stdout

    def producer(self, settings: dict[str, object]) -> confluent_kafka.Producer:
        common = {"bootstrap.servers": self.bootstrap, "enable.idempotence": True}
        return confluent_kafka.Producer(common | {"batch.num.messages": 50} | settings)


def send(
    producer: confluent_kafka.Producer,
    topic: str,
    partition: int,
    numbers: Iterable[int],
    repeats: int = 10,
) -> None:
    for number in numbers:
        value, headers = f"{topic} {number};" * repeats, {"number": str(number)}
        producer.produce(topic, value, f"k{number}", partition, headers=headers)
    assert producer.flush(SECONDS_MAX) == 0


def write_records(cluster: ReleasedCluster) -> dict[str, str]:
    """Fill the topics without transactions. Return the last values of the compacted topic."""
    for partition, codec in enumerate(("gzip", "lz4", "zstd")):
        send(cluster.producer({"compression.type": codec}), "orders", partition, range(2500))
    producer = cluster.producer({})
    send(producer, "history", 0, range(4000), repeats=60)
    send(producer, "jobs", 0, range(40))
    values = {}
    for version in range(8):
        for number in range(200):
            is_deleted = version == 7 and number % 10 == 0
            values[f"p{number}"] = None if is_deleted else f"{version}:{number};" * 20
            producer.produce("profiles", values[f"p{number}"], f"p{number}", number % 2)
    assert producer.flush(SECONDS_MAX) == 0
    return {key: value for key, value in values.items() if value is not None}


def write_transactions(cluster: ReleasedCluster) -> confluent_kafka.Producer:
    """Commit, abort and commit a transaction. Return the producer, with a fourth one open."""
    producer = cluster.producer({"transactional.id": "payer", "transaction.timeout.ms": 20_000})
    producer.init_transactions(SECONDS_MAX)
    commit, abort = producer.commit_transaction, producer.abort_transaction
    for index, end in enumerate((commit, abort, commit, None)):
        producer.begin_transaction()
        for partition in range(PARTITION_COUNTS["payments"]):
            send(producer, "payments", partition, range(25 * index, 25 * index + 25))
        if end is not None:
            end(SECONDS_MAX)
    return producer


def commit_offsets(cluster: ReleasedCluster) -> None:
    """Commit as a member of a classic group, and of a group of the consumer protocol."""
    for (group, offset), protocol in zip(
        GROUP_OFFSETS.items(), ("classic", "consumer"), strict=True
    ):
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": group,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
        with closing(confluent_kafka.Consumer(settings)) as member:
            member.subscribe(["orders"])
            assert member.poll(SECONDS_MAX) is not None
            member.commit(offsets=[TopicPartition(*offset)], asynchronous=False)


def describe_topic(cluster: ReleasedCluster, topic: str) -> dict[str, object]:
    partitions = range(PARTITION_COUNTS[topic])
    with closing(consumer(cluster.bootstrap, "read_uncommitted")) as reader:
        bounds = {
            partition: reader.get_watermark_offsets(TopicPartition(topic, partition), SECONDS_MAX)
            for partition in partitions
        }
    committed = {
        partition: {"count": len(found), "last": found[-1].offset(), "sha": digest(found)}
        for partition, found in records(cluster.bootstrap, topic, partitions).items()
    }
    return {"bounds": bounds, "committed": committed}


def mirror(source: ReleasedCluster, cluster: ReleasedCluster) -> None:
    source.run("topic create copied -p 1")
    send(source.producer({}), "copied", 0, range(300))
    cluster.run(
        "mirror create old --topic copied --no-rights --no-schemas --from", source.bootstrap
    )
    wait_until(lambda: "copied" in cluster.run("topic list"))
    wait_until(lambda: len(records(cluster.bootstrap, "copied", [0])[0]) == 300)


def fill_and_kill(source: ReleasedCluster, cluster: ReleasedCluster) -> dict[str, object]:
    """Return the content of `what.json`."""
    for change in CHANGES:
        cluster.run(change)
    cluster.run("schema register orders-value - --type avro", text=json.dumps(SCHEMA))
    what: dict[str, object] = {"profiles": {"values": write_records(cluster)}}
    commit_offsets(cluster)
    cluster.run("consume jobs --share workers --max-messages 15")
    cluster.run("topic delete-records orders --partition 0 --before 700")
    mirror(source, cluster)
    cluster.run("backup create sample")
    what |= {query: json.loads(cluster.run(query, "--json")) for query in QUERIES}
    what |= {f"group {group}": [offset] for group, offset in GROUP_OFFSETS.items()}
    producer = write_transactions(cluster)
    what |= {topic: describe_topic(cluster, topic) for topic in PARTITION_COUNTS}
    cluster.kill()
    producer.purge()
    return what


def without_ballast(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Omit the ballast, which only reserves disk space and cannot be compressed."""
    return None if "ballast" in Path(member.name).parts else member


def write_sample(release: str, port: int) -> None:
    program, target = released(release), Path(__file__).with_name(release)
    with TemporaryDirectory(prefix="released-") as name:
        folder = Path(name)
        with ExitStack() as stack:
            source = stack.enter_context(
                closing(ReleasedCluster(program, folder / "old", port + 5))
            )
            source.start("--brokers=1")
            cluster = stack.enter_context(closing(ReleasedCluster(program, folder / "data", port)))
            cluster.start(
                f"--archive={folder / 'archive'}", *(f"--set={pair}" for pair in SETTINGS)
            )
            what = fill_and_kill(source, cluster)
        (folder / "what.json").write_text(json.dumps(what, indent=0, sort_keys=True), "utf-8")
        target.mkdir(exist_ok=True)
        with tarfile.open(target / "data.tar.gz", "w:gz") as sample:
            for member in ("archive", "data", "what.json"):
                sample.add(folder / member, member, filter=without_ballast)


if __name__ == "__main__":
    write_sample(sys.argv[1], int(sys.argv[2]))
