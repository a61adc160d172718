"""docs/deploy/machines.md on empty machines with a real systemd. Needs root."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.chaos.namespaces import address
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
from tests.support.machine.systemd import Machine, ipv6_address, machines
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = pytest.mark.needs("systemctl", "useradd", "unshare", "nsenter", "ip", "nft")


def wait_for_log(machine: Machine, pattern: str) -> None:
    machine.run(f"until journalctl -u ottla | grep -m1 -E '{pattern}'; do sleep 1; done")


def test_the_page_leads_to_a_cluster_that_grows_and_survives_a_dead_machine(tmp_path: Path) -> None:
    with machines(5, tmp_path) as hosts:
        admin, first = hosts["admin"], hosts["kafka-1"]
        outputs = follow("Create the cluster", hosts)
        assert len(outputs) <= 5
        assert "waits for kafka-2:29092, kafka-3:29092" in outputs[1]
        assert "Node 3 is ready" in outputs[3]
        assert re.fullmatch(r". All is well.*\n", outputs[4])
        assert first.run("systemd-analyze verify /etc/systemd/system/ottla.service") == ""
        assert first.run("stat -c '%a %U %G' /etc/ottla/node.key") == "640 root ottla\n"
        first.run("grep -rFf kafka-1/admin.password /etc /var", code=1)
        first.run("journalctl -u ottla | grep ERROR", code=1)
        stranger = "ottla --bootstrap kafka-1:9092 --tls-ca ottla-cluster/clients/ca.pem"
        assert "expects a user" in admin.run(f"{stranger} topic list", code=1)

        follow("Use it", hosts)
        check_foreign_client(admin)
        start_load(admin)
        first_run = run_of(first)
        first.run("systemctl reload ottla")

        def is_in_sync(node_id: int) -> bool:
            (topic,) = json.loads(admin.run(f"{OTTLA} topic describe orders --json"))
            return any(node_id in one["isr"] for one in topic["partitions"])

        hosts["kafka-3"].power_off()
        wait_for_writes(admin)
        assert re.fullmatch(r". All is well.*\n", follow("Replace a dead machine", hosts)[-1])
        assert is_in_sync(3)
        hosts["kafka-3"].boot()
        wait_for_log(first, "is refused.*revokes")
        quorum = admin.run(f"{OTTLA} quorum describe --json")
        assert "kafka-5" in quorum
        assert "kafka-3" not in quorum
        wait_for_writes(admin)
        hosts["kafka-3"].power_off()

        follow("Add a machine", hosts)
        wait_until(lambda: is_in_sync(4), seconds_max=2 * SECONDS_MAX, pause_seconds=5)

        assert "still responds" in admin.run("ottla deploy remove kafka-4", code=1)
        follow("Remove a machine", hosts)
        hosts["kafka-4"].run("test ! -e /etc/ottla -a -e /var/lib/ottla/log/meta.properties")
        assert run_of(first) == first_run

        with open(admin.home / "ottla-cluster/settings.toml", "a") as settings:
            settings.writelines(blocks(PAGE, "toml"))
        follow("Change settings and renew certificates", hosts)
        assert run_of(first) != first_run
        assert (hosts["kafka-2"].root / "mnt/disk-2/ottla/meta.properties").exists()

        account_for_load(admin)
        admin.run(f"{OTTLA} backup create last && ottla backup verify --archive /mnt/backup")


def test_machines_known_by_their_addresses_are_restarted_and_replaced_safely(
    tmp_path: Path,
) -> None:
    names = [address(1), ipv6_address(2), ipv6_address(3)]
    with machines(4, tmp_path) as hosts:
        admin, first, _, third, spare = hosts.values()

        def install(node_id: int, options: str = "", on: Machine | None = None, code: int = 0):
            machine, name = on or hosts[f"kafka-{node_id}"], names[node_id - 1].replace(":", "_")
            machine.receive(admin.home / "ottla-cluster/machines" / name)
            return machine.run(f"ottla deploy install {name} {options}", code)

        admin.run(f"ottla deploy init {' '.join(names)} --archive /mnt/backup --port 7000")
        for node_id in (3, 2, 1):
            install(node_id)
        admin.run(f"{OTTLA} topic create orders && echo kept | {OTTLA} produce orders")

        assert "does not have the address" in install(3, on=spare, code=1)
        assert "the same node.id" in install(3, "--ignore host", on=spare, code=1)
        assert spare.run("systemctl is-enabled ottla", code=1) == "disabled\n"
        spare.power_off()
        assert "needs no restart" in install(3)

        assert "still responds" in admin.run(f"ottla deploy replace {names[2]}", code=1)
        third.erase()
        admin.run(f"ottla deploy replace {names[2]}")
        assert "needs no restart" in install(2)
        admin.run("echo num.partitions=2 >>ottla-cluster/settings.toml && ottla deploy update")
        before = run_of(first)
        assert "may not stop" in install(1, "--wait 1s", code=1)
        assert run_of(first) == before
        third.boot()
        assert "Node 3 is ready" in install(3)
        assert "Restarting" in install(1)

        first.run("systemctl stop ottla && rm -r /var/lib/ottla/*")
        assert "mount its disk" in install(1, code=1)
        assert "Node 1 is ready" in install(1, "--ignore disk")
        assert admin.run(f"{OTTLA} consume orders --from-beginning --max-messages 1") == "kept\n"


def test_a_mistake_on_a_machine_is_refused_before_it_changes_the_node(tmp_path: Path) -> None:
    with machines(3, tmp_path) as hosts:
        machine = hosts["kafka-1"]
        init = "ottla deploy init kafka-1 kafka-2 kafka-3"
        install = "ottla deploy install ottla-cluster/machines/kafka-1"
        other = "ottla deploy install other/machines/kafka-1"
        archive = "/root/50% of backups"
        secret = 'a "b" $c \\d #e'
        (machine.home / "keys.env").write_text(f"export SECRET='{secret}'\r\n")
        machine.run(f"{init} --archive '{archive}' --env-file keys.env && {init} --out other")

        assert "is not a folder" in machine.run(install, code=1)
        assert "own disk" in machine.run(f"mkdir '{archive}' && {install}", code=1)
        assert "ottla" not in machine.run("ls -R /etc; cat /etc/passwd")
        machine.run(f"mount --bind /mnt/backup '{archive}' && touch /mnt/backup/x /root/diary")
        assert "cannot write to the archive" in machine.run(install, code=1)
        machine.run(f"rm /mnt/backup/x && {install}")

        pid = machine.run("systemctl show --value --property=MainPID ottla").strip()
        assert f"SECRET={secret}" in machine.run(f"cat /proc/{pid}/environ").split("\0")
        as_service = f"nsenter --mount --target={pid} --setuid=$(id -u ottla)"
        machine.run(f"{as_service} touch '{archive}/y' && rm /mnt/backup/y")
        assert "diary" not in machine.run(f"{as_service} ls /root")

        before = run_of(machine)
        shutil.copytree(machine.home / "ottla-cluster/machines/kafka-1", machine.home / "old")
        assert "needs no restart" in machine.run(f"ottla deploy update && {install}")
        machine.run("cmp /etc/ottla/node.pem ottla-cluster/authority/node-1.pem")
        assert "is older" in machine.run("ottla deploy install old", code=1)
        assert "was edited" in machine.run(f"echo >>/etc/ottla/node.toml && {install}", code=1)
        machine.run(f"{install} --ignore edits")
        assert "this machine is node 1" in machine.run(other, code=1)
        edit = "ottla-cluster/settings.toml && ottla deploy update"
        assert "num.partitons" in machine.run(f"echo num.partitons=2 >>{edit} && {install}", code=1)
        assert run_of(machine) == before

        unusable = "sed -i 's|num.partitons=2|log.file=\"/usr/ottla.log\"|'"
        assert "cannot write /usr/ottla.log" in machine.run(f"{unusable} {edit} && {install}", 1)
        machine.run("ottla deploy uninstall && ottla deploy uninstall")
        assert "has the data of node 1" in machine.run(other, code=1)
        machine.run(f"chown -R 4711 /var/lib/ottla/* && sed -i /log.file/d {edit} && {install}")
