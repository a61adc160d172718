"""Runs the commands of docs/deploy/machines.md on the machines of systemd.py."""

from __future__ import annotations

import re

from tests.support.machine.systemd import Machine
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/deploy/machines.md"
OTTLA = "ottla --cluster ./ottla-cluster"


def follow(section: str, hosts: dict[str, Machine], part: slice = slice(None)) -> list[str]:
    """Run each command of a section where its prompt says. Return the outputs, besides copying."""
    text = PAGE.read_text("utf-8").partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    outputs = []
    for name, line in re.findall(r"^([\w-]+)\$ (?:sudo )?(.*)$", text, re.M)[part]:
        if "scp " in line:
            for copy in hosts[name].run(line.replace("scp -r", "echo")).splitlines():
                folder, target = copy.split()
                hosts[target.removesuffix(":")].receive(hosts[name].home / folder)
        else:
            outputs.append(hosts[name].run(line))
    assert outputs
    return outputs


def run_of(machine: Machine) -> str:
    return machine.run("systemctl show --property=InvocationID,ActiveState ottla")


def wait_for_writes(admin: Machine) -> None:
    (mark := admin.home / "mark").touch()
    wait_until(lambda: not mark.exists(), (admin.home / "load.log").read_text)


def check_foreign_client(admin: Machine) -> None:
    settings = '"$(cat ottla-cluster/clients/python.json)"'
    admin.run(f"python -m tests.support.cluster.foreign_client {settings}")


def start_load(admin: Machine) -> None:
    load = "python -m tests.support.cluster.steady_load ottla-cluster/clients/python.json"
    admin.run(f"({load}; touch ended) >load.log 2>&1 &")
    wait_for_writes(admin)


def account_for_load(admin: Machine) -> None:
    wait_for_writes(admin)
    (admin.home / "stop").touch()
    wait_until((admin.home / "ended").exists)
    assert "accounted for" in admin.run("tail -20 load.log")
