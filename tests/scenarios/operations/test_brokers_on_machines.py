"""Three machines of two brokers from `ottla deploy`, with a real systemd. Needs root."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.support.cluster.code_blocks import blocks
from tests.support.machine.deployed import (
    OTTLA,
    PAGE,
    account_for_load,
    check_foreign_client,
    follow,
    run_of,
    start_load,
    wait_for_writes,
)
from tests.support.machine.systemd import Machine, machines
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("systemctl", "useradd", "unshare", "nsenter", "ip", "nft")


def create(hosts: dict[str, Machine]) -> None:
    follow("Use every core", hosts)
    *_, installed, doctor = follow("Create the cluster", hosts, slice(1, None))
    assert "Node 3 is ready, with 2 brokers" in installed
    assert re.fullmatch(r". All is well.*\n", doctor)
    follow("Use it", hosts)
    check_foreign_client(hosts["admin"])


def install(hosts: dict[str, Machine], name: str, options: str = "", code: int = 0) -> str:
    hosts[name].receive(hosts["admin"].home / "ottla-cluster/machines" / name)
    return hosts[name].run(f"ottla deploy install {name} {options}", code)


def check_placement(admin: Machine) -> None:
    (topic,) = json.loads(admin.run(f"{OTTLA} topic describe orders --json"))
    for one in topic["partitions"]:
        assert sorted(broker_id % 1000 for broker_id in one["replicas"]) == [1, 2, 3]
        assert sorted(one["isr"]) == sorted(one["replicas"])
    assert len({broker_id for one in topic["partitions"] for broker_id in one["isr"]}) == 6


def test_a_dead_machine_is_replaced_as_one_and_no_record_is_lost(tmp_path: Path) -> None:
    with machines(4, tmp_path) as hosts:
        admin, first = hosts["admin"], hosts["kafka-1"]
        create(hosts)
        assert first.run("systemd-analyze verify /etc/systemd/system/ottla.service") == ""
        start_load(admin)
        check_placement(admin)

        assert "the same node.id" in install_twin(hosts)
        hosts["kafka-3"].power_off()
        wait_for_writes(admin)
        admin.run("ottla deploy replace kafka-3 kafka-4")
        assert "needs no restart" in install(hosts, "kafka-2")
        admin.run("echo num.partitions=2 >>ottla-cluster/settings.toml && ottla deploy update")
        before = run_of(first)
        assert "may not stop" in install(hosts, "kafka-1", "--wait 1s", code=1)
        assert run_of(first) == before
        assert "Node 3 is ready, with 2 brokers" in install(hosts, "kafka-4")
        check_placement(admin)

        for name in ("kafka-1", "kafka-2"):
            assert "Restarting" in install(hosts, name)
        check_placement(admin)
        account_for_load(admin)
        admin.run(f"{OTTLA} doctor --production")


def install_twin(hosts: dict[str, Machine]) -> str:
    """Install the folder of a running machine on the spare one, and erase that again."""
    spare = hosts["kafka-4"]
    spare.receive(hosts["admin"].home / "ottla-cluster/machines/kafka-3")
    output = spare.run("ottla deploy install kafka-3 --ignore host", code=1)
    assert spare.run("systemctl is-enabled ottla", code=1) == "disabled\n"
    spare.erase()
    spare.boot()
    return output


@pytest.mark.needs("prometheus", "promtool")
def test_a_machine_grows_and_shrinks_and_prometheus_finds_its_brokers(tmp_path: Path) -> None:
    with machines(3, tmp_path) as hosts:
        admin, first = hosts["admin"], hosts["kafka-1"]
        create(hosts)
        (job,) = blocks(PAGE, "yaml")
        file = "ottla-cluster/clients/prometheus.yml"
        (admin.home / file).write_text(f"global: {{scrape_interval: 5s}}\n{job}")
        admin.run(f"prometheus --config.file={file} >prometheus.log 2>&1 &")
        start_load(admin)

        section = "Change the number of brokers"
        assert "ready, with 3 brokers" in follow(section, hosts, slice(3))[-1]
        admin.run(f"{OTTLA} broker fill 2001")
        query = "promtool query instant http://localhost:9090 'sum(up)'"
        wait_until(lambda: "=> 7 @" in admin.run(query, code=None), pause_seconds=2)

        before = run_of(first)
        admin.run("ottla deploy resize kafka-1 --brokers 2")
        assert "ottla broker drain 2001" in install(hosts, "kafka-1", code=1)
        assert run_of(first) == before
        follow(section, hosts, slice(3, None))
        check_placement(admin)
        account_for_load(admin)

        admin.run(f"{OTTLA} broker ok-to-stop 1 --wait 30s")
        crowded = {"topic": "orders", "partition": 0, "replicas": [1, 1001, 2]}
        (admin.home / "plan.json").write_text(json.dumps({"version": 1, "partitions": [crowded]}))
        admin.run(f"{OTTLA} reassign apply plan.json")
        assert "on this machine" in admin.run(f"{OTTLA} broker ok-to-stop 1", code=1)
        admin.run("echo num.partitions=2 >>ottla-cluster/settings.toml && ottla deploy update")
        assert "on this machine" in install(hosts, "kafka-1", "--wait 1s", code=1)
