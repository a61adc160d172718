"""`ottla scrub` and the commands of docs/operate/damage.md, with real brokers."""

import json
import os
import subprocess
from datetime import timedelta

from broker.node.recovery.metadata_copy import read_copy
from controller.quorum.raft_log import RaftLog
from ottla.client import Admin, Consumer, Producer
from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from storage.vfs import OsVfs
from tests.support.cluster.operating import documented, log_directory, ottla, read, reported
from tests.support.cluster.shell import BIN
from tests.support.storage.rot import batches, flip, flip_at, replica_folder
from tests.support.waiting import wait_until

COUNT = 30


def fill_orders(cluster):
    """Three segments, with one record in each batch."""
    settings = {"segment.bytes": "1048576"}
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", 1, len(cluster.node_ids), configs=settings)
    cluster.wait_in_sync("orders")
    with Producer(cluster.bootstrap) as producer:
        for number in range(COUNT):
            producer.send("orders", b"%100000d" % number, partition=0)
            producer.flush()


def test_a_scrub_repairs_every_file_of_every_node():
    with Cluster(3) as cluster:
        fill_orders(cluster)
        for node in cluster.node_ids:
            folder = replica_folder(cluster, node, "orders")
            assert len({path for path, *_ in batches(folder)}) == 3
            for first, field in [(0, "records"), (10, "base_offset"), (20, "length")]:
                flip(folder, first + 2 * node, field)
            flip_at(folder / "partition.metadata", 25)
            for name in ("meta.properties", "stop.mark", "metadata.copy"):
                flip_at(folder.parent / name, 20)
            for name in ("journal", "voter.mark"):
                flip_at(folder.parents[1] / "metadata" / name, 20)
        assert "Repaired" in documented(cluster, "ottla scrub")
        cluster.kill_all()
        folders = [str(log_directory(cluster, node)) for node in cluster.node_ids]
        assert all(read_copy(OsVfs(), folder) for folder in folders)
        verified = ottla(cluster, f"ottla log verify --deep --json {' '.join(folders)}")
        assert verified.code == 0, verified.output
        assert '"warning"' not in verified.output
        cluster.start_all()
        assert read(cluster, "orders") == [(number, number) for number in range(COUNT)]
        assert "keeps damaging data" in reported(cluster, 1, "disk_damages_data")
        documented(cluster, "ottla scrub reset-count --broker 1")
        cluster.kill(3)
        done = ottla(cluster, "ottla scrub --topic orders --json")
        assert done.code == 1
        assert "broker 3 is not fully checked" in done.error
        assert done.json["brokers"][0]["directories"][0]["damage_count"] == 0


def test_a_scrub_writes_open_segments_again_that_were_removed_or_replaced():
    with Cluster(1) as cluster:
        fill_orders(cluster)
        folder = replica_folder(cluster, 1, "orders")
        first, second, active = sorted(folder.glob("*.log"))
        written = read(cluster, "orders")
        first.rename(second)
        active.with_name("other").write_bytes(b"other")
        active.with_name("other").rename(active)
        assert "Repaired" in documented(cluster, "ottla scrub")
        kept = {path.read_bytes() for path in folder.glob("*.replaced")}
        assert kept == {first.read_bytes(), b"other"}
        cluster.kill_all()
        cluster.start_all()
        assert read(cluster, "orders") == written


def test_the_weekly_scrub_finds_a_lost_range_and_the_doctors_command_gives_it_up(tmp_path):
    audit = tmp_path / "audit.log"
    settings = {"audit.log.file": str(audit), "log.retention.ms": -1}
    with Cluster(1, settings=settings) as cluster:
        fill_orders(cluster)
        flip(replica_folder(cluster, 1, "orders"), 4)
        cluster.advance(timedelta(days=8))
        assert "ottla scrub give-up orders 0 4" in reported(cluster, 1, "records_damaged")
        documented(cluster, "ottla scrub give-up orders 0 OFFSET --dry-run", OFFSET=4)
        done = ottla(cluster, f"ottla scrub --bootstrap {cluster.bootstrap}")
        assert done.code == 1
        assert f"give-up orders 0 4 --bootstrap {cluster.bootstrap}" in done.output
        assert "no running broker" in ottla(cluster, "ottla scrub give-up orders 0 5").error
        documented(cluster, "ottla scrub give-up orders 0 OFFSET", OFFSET=4)
        with Consumer(cluster.bootstrap) as consumer:
            consumer.assign({("orders", 0): 4})
            assert wait_until(lambda: consumer.poll(0.2))[0].offset == 5
        ottla(cluster, "ottla scrub --topic orders --broker 1 --detach", code=0)
        ottla(cluster, "ottla scrub stop", code=0)
        documented(cluster, "ottla scrub status")
        (kept,) = replica_folder(cluster, 1, "orders").glob("*.given-up")
        wait_until(lambda: str(kept) in ottla(cluster, "ottla doctor").output)
        documented(cluster, "ottla doctor")
        assert ottla(cluster, f"ottla log verify {log_directory(cluster, 1)}").code == 0
    entries = [json.loads(line) for line in audit.read_text().splitlines()]
    (entry,) = [one for one in entries if one["resource_name"] == "/scrub/give-up"]
    assert (entry["resource_type"], entry["result"]) == ("SCRUB", "allowed")
    assert "orders" in str(entry)


def test_a_controller_that_is_no_broker_repairs_its_raft_log_by_itself(tmp_path):
    raft, internal, http = (f"127.0.0.1:{port}" for port in free_ports(3))
    settings = {
        "NODE_ID": "1",
        "PROCESS_ROLES": "controller",
        "METADATA_LOG_DIR": str(tmp_path),
        "CONTROLLER_QUORUM_VOTERS": f"1@{raft}",
        "INTERNAL_LISTENER": internal,
        "HTTP_LISTENER": http,
        "OTTLA_SCRUB_INTERVAL_MS": "100",
        "RAFT_LISTENER": raft,
        "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": internal,
        "CLUSTER_ID": "b3R0bGEtY29tcG9zZS0wMQ",
    }
    with subprocess.Popen(
        [BIN / "ottla-server", "--initialize", "--exit-with-parent"],
        env=os.environ | {f"OTTLA_{name}": value for name, value in settings.items()},
        stdin=subprocess.PIPE,
        cwd=tmp_path,
    ) as node:
        raft_log = tmp_path / "journal"
        wait_until(lambda: raft_log.exists() or node.poll())
        flip_at(raft_log, 0)
        wait_until(lambda: raft_log.read_bytes().startswith(b"OTTLA"))
    assert RaftLog.read(OsVfs(), str(tmp_path))[1]
