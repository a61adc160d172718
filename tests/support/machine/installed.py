"""A user's project, with Ottla installed outside the checkout.

The project has packages of the names that the server's own packages have.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.cluster.shell import first_port

VERSIONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
PYENV = Path.home() / ".pyenv/versions"
TEST = """
import re
from http.client import HTTPConnection

import broker
import controller
import storage

from ottla.client import Consumer, Producer


def test_records_arrive_and_our_own_packages_are_ours(ottla_cluster):
    assert [one.OURS for one in (broker, controller, storage)] == [True] * 3
    with Producer(ottla_cluster.bootstrap) as producer:
        producer.send("arrivals", b"one")
    with Consumer(ottla_cluster.bootstrap) as consumer:
        consumer.assign_topic("arrivals", "earliest")
        assert [record.value for record in consumer.records(idle_seconds=1.0)] == [b"one"]
    http = HTTPConnection(ottla_cluster.http_address(1), timeout=30)
    for path in ("/console/topics/arrivals/records", "/v1/topics/arrivals/records"):
        http.request("GET", path)
        assert re.search(b'[>"]one[<"]', http.getresponse().read())
"""
FAILOVER = """
from ottla.client import Consumer, Producer
from ottla.testing import Cluster

COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.ms": 3_600_000}


def write(cluster, topic, keys, value):
    with Producer(cluster.bootstrap, compression="lz4") as producer:
        for key in keys:
            producer.send(topic, value, b"%d" % key)
    return {b"%d" % key: value for key in keys}


with Cluster(brokers=3) as cluster:
    topic = cluster.fresh_topic(partitions=1, replication_factor=3, settings=COMPACTED)
    acknowledged = write(cluster, topic, range(600), b"first")
    acknowledged |= write(cluster, topic, range(300), b"second")
    leader = cluster.leader(topic, 0)
    cluster.kill(leader)
    acknowledged |= write(cluster, topic, range(500, 700), b"third")
    cluster.start(leader)
    cluster.wait_in_sync(topic)
    cluster.advance(hours=2)  # compacts the topic
    records = []
    with Consumer(cluster.bootstrap) as consumer:
        consumer.assign_topic(topic, "earliest")
        for record in consumer.records(idle_seconds=60.0):
            records.append((record.key, record.value))
            if record.key == b"699":
                break
    assert sorted(records) == sorted(acknowledged.items())
    print(*(cluster.log(node) for node in cluster.node_ids))
"""


def pythons():
    """Interpreters by version. pyenv has commands for versions that are not chosen; these fail."""
    found = {}
    for version in VERSIONS:
        candidates = [*map(str, PYENV.glob(f"{version}.*/bin/python")), f"python{version}"]
        for path in filter(shutil.which, candidates):
            if subprocess.run([path, "-c", ""], capture_output=True, check=False).returncode == 0:
                found[version] = path
    return found


def create_project(folder, python, requirements, *, has_compiler=True):
    """Install into a new environment, and return a function that runs its commands in `folder`."""
    environment = folder / "venv"
    subprocess.run([python, "-m", "venv", "--without-pip", environment], check=True)
    bin_folder = environment / "bin"
    # Python compiles the modules that the tests import, which are a small part of the libraries.
    pip = (sys.executable, "-m", "pip", "--python", environment, "--disable-pip-version-check")
    wanted = (*requirements, "pytest")
    subprocess.run(
        [*pip, "install", "-q", "--no-compile", *wanted],
        check=True,
        timeout=600,
        env=os.environ | ({} if has_compiler else {"CC": "/nonexistent"}),
    )
    for name in ("broker", "controller", "storage"):
        (folder / name).mkdir()
        (folder / name / "__init__.py").write_text("OURS = True\n")
    (folder / "test_arrivals.py").write_text(TEST)
    variables = {"PATH": f"{bin_folder}:{os.environ['PATH']}", "HOME": str(folder)}

    def run(*words, stdin="", code=0):
        done = subprocess.run(
            [bin_folder / words[0], *words[1:]],
            cwd=folder,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
            env=variables,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stderr if code else done.stdout

    run.variables = variables
    return run


def check_command_line(project):
    port = ("--port", first_port(1))
    project("ottla", "up", "--brokers", "1", "--detach", *port, "--archive", "backup")
    try:
        project("ottla", "produce", "orders", stdin="hello\n")
        read = ("consume", "orders", "--from-beginning", "--max-messages", "1")
        assert project("ottla", *read) == "hello\n"
        project("ottla", "log", "verify", ".ottla/node-1/log")
        project("ottla", "backup", "create", "first")
        dump = ("log", "dump", "--archive", "backup", "--records", "orders")
        assert "value 'hello'" in project("ottla", *dump)
    finally:
        project("ottla", "down")


def check_test_cluster(project):
    assert "1 passed" in project("python", "-m", "pytest", "-q", "-p", "no:cacheprovider")


def check_form(project, form):
    """`form` is "compiled" or "interpreted"."""
    assert f"\nrecord loops: {form}" in project("ottla-server", "--version")


def check_failover(project, form):
    """A compacted topic loses no acknowledged record when its leader is killed."""
    logs = project("python", "-c", FAILOVER)
    assert {*re.findall(r"record loops: (\w+)", logs)} == {form}
