"""One process of the Kafka Streams application in Sums.java."""

from __future__ import annotations

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.chaos.exactly_once.application import GROUP, INPUT, OUTPUT
from tests.support.kafka.apache_kafka import JARS_VARIABLE, STOP_SECONDS_MAX, TOOL_SECONDS_MAX

SESSION_MS = 6_000
HEARTBEAT_MS = 500
_TUNING = ("-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
_STATE = re.compile(r"^state (\w+) (\d+) (\d+) (\d+)$", re.M)


@dataclass(frozen=True, slots=True)
class State:
    """What an instance reports about itself."""

    name: str = "STARTING"
    active: int = 0
    standby: int = 0
    endpoints: int = 0
    """The instances that it would send interactive queries to, including itself."""


def compile_application(folder: Path) -> None:
    source = Path(__file__).with_name("Sums.java")
    options = [*(f"-J{option}" for option in _TUNING), "-proc:none", "-cp", _class_path(folder)]
    subprocess.run(["javac", *options, "-d", folder, source], check=True, timeout=TOOL_SECONDS_MAX)


def _class_path(folder: Path) -> str:
    return os.pathsep.join([str(folder), os.path.join(os.environ[JARS_VARIABLE], "*")])


class Instance:
    """A running instance. It keeps its state folder when it restarts."""

    def __init__(self, number: int, protocol: str, bootstrap: str, folder: Path) -> None:
        self._folder = folder
        self._settings = folder / f"instance-{number}.properties"
        self._log = folder / f"instance-{number}.log"
        settings: dict[str, object] = {
            "bootstrap.servers": bootstrap,
            "application.id": GROUP,
            "group.protocol": protocol,
            "processing.guarantee": "exactly_once_v2",
            "state.dir": folder / f"state-{number}",
            "application.server": f"127.0.0.1:{number + 1}",  # only announced, never opened
            "num.stream.threads": 2 if number == 0 else 1,
            "statestore.cache.max.bytes": 0,  # every sum is written, not just the last of a commit
        }
        if protocol == "classic":  # with the streams protocol, the broker has these settings
            settings["num.standby.replicas"] = 1
            settings["consumer.session.timeout.ms"] = SESSION_MS
            settings["consumer.heartbeat.interval.ms"] = HEARTBEAT_MS
        self._settings.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.start()

    def start(self) -> None:
        # RocksDB unpacks its library into the temporary folder, and SIGKILL leaves it there.
        java = ["java", *_TUNING, f"-Djava.io.tmpdir={self._folder}"]
        command = [*java, "-cp", _class_path(self._folder), "Sums", str(self._settings)]
        with self._log.open("ab", buffering=0) as log:
            log.write(b"state STARTING 0 0 0\n")
            self._process = subprocess.Popen([*command, INPUT, OUTPUT], stdout=log, stderr=log)

    def state(self) -> State:
        """Return the last report. Raises AssertionError if the process has ended."""
        text = self._log.read_text()
        assert self._process.poll() is None, f"an instance has ended:\n{text[-4000:]}"
        name, *counts = _STATE.findall(text)[-1]
        return State(name, *map(int, counts))

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(STOP_SECONDS_MAX)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait(STOP_SECONDS_MAX)
