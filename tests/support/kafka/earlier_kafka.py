"""One broker of an Apache Kafka before 4.0, with its ZooKeeper. Maven fetches the jars once."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
from pathlib import Path

from ottla.tools.local.ports import free_ports
from tests.support.kafka.apache_kafka import JARS_VARIABLE, SMALL_JVM, START_SECONDS_MAX
from tests.support.paths import ROOT
from tests.support.waiting import attempts

_POM = ROOT / "tests" / "conformance" / "kafka" / "release.xml"
_PROPERTIES = (
    "-Dzookeeper.admin.enableServer=false",
    "-Dzookeeper.forceSync=no",
    "-Dzookeeper.jmx.log4j.disable=true",
    "-Dlog4j.configuration=file:log4j.properties",
)
_ONE_LOGGER = "-DexcludeArtifactIds=log4j,slf4j-log4j12,logback-classic"
_LOGGING = {
    "log4j.rootLogger": "WARN, out",
    "log4j.appender.out": "org.apache.log4j.ConsoleAppender",
    "log4j.appender.out.layout": "org.apache.log4j.SimpleLayout",
}


def jars_of(version: str) -> Path:
    folder = Path(os.environ[JARS_VARIABLE], version).absolute()
    if not (folder / ".ready").exists():
        goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", _ONE_LOGGER]
        chosen = [f"-Dkafka.version={version}", f"-DoutputDirectory={folder}"]
        env = {"MAVEN_OPTS": " ".join(SMALL_JVM), **os.environ}
        subprocess.run(
            ["mvn", "-q", "-B", "-f", _POM, *goal, *chosen], check=True, env=env, timeout=600
        )
        (folder / ".ready").touch()
    return folder


@contextlib.contextmanager
def earlier_kafka(version, folder, settings):
    """Yields the broker's address."""
    jars, (port, zookeeper_port) = jars_of(version), free_ports(2)
    _write(folder / "log4j.properties", _LOGGING)
    zookeeper = {
        "dataDir": folder / "zookeeper",
        "clientPortAddress": "127.0.0.1",
        "clientPort": zookeeper_port,
    }
    broker = {
        "broker.id": 1,
        "listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "zookeeper.connect": f"127.0.0.1:{zookeeper_port}",
        "zookeeper.session.timeout.ms": 60_000,
        "log.dirs": folder / "data",
        "log.cleaner.dedupe.buffer.size": 2 << 20,
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
    }
    zookeeper_class = "org.apache.zookeeper.server.ZooKeeperServerMain"
    with (
        _serving(jars, zookeeper_class, folder, zookeeper, zookeeper_port),
        _serving(jars, "kafka.Kafka", folder, broker | settings, port),
    ):
        yield f"127.0.0.1:{port}"


def _write(file, settings):
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()), "utf-8")


@contextlib.contextmanager
def _serving(jars, main_class, folder, settings, port):
    file, log = folder / f"{main_class}.properties", folder / f"{main_class}.log"
    _write(file, settings)
    command = ["java", *SMALL_JVM, *_PROPERTIES, "-cp", jars / "*", main_class, file]
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, cwd=folder)
    try:
        for _ in attempts(lambda: log.read_text("utf-8"), seconds_max=START_SECONDS_MAX):
            assert process.poll() is None, log.read_text("utf-8")
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    break
        yield
    finally:
        process.kill()
        process.wait()
