"""Apache Kafka itself, as the oracle of the on-disk format: its tools and a broker, from its jars.

`make conformance` resolves the jars with Maven into a folder, names it in OTTLA_KAFKA_JARS and runs
the tests that are marked `apache_kafka`.
"""

from __future__ import annotations

import atexit
import os
import re
import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from ottla.tools.local.ports import free_ports
from tests.support.paths import ROOT
from tests.support.waiting import attempts

JARS_VARIABLE = "OTTLA_KAFKA_JARS"
START_SECONDS_MAX = 90.0
STOP_SECONDS_MAX = 60.0
TOOL_SECONDS_MAX = 120.0
SMALL_JVM = ("-Xmx320m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
"""The tests' machines are small: one collector thread, no time spent on optimizing."""
_TOOLS = ROOT / "tests" / "conformance" / "kafka" / "Tools.java"
_RECORD = re.compile(r"^\| offset: (\d+) ")
_GAP_BEFORE_A_FILE = re.compile(
    r"^Non-consecutive offsets in \S*/(?P<base>\d{20})\.log\n  -1 is followed by (?P<offset>\d+)\n",
    re.M,
)
_USUAL = (
    "Dumping ",
    "Log starting offset: ",
    "baseOffset: ",
    "| offset: ",
    "offset: ",
    "timestamp: ",
    "version: ",
)
_SETTING = re.compile(
    r'<h4><a id="([^"]+)">.*?<th>Type:</th><td>(.*?)</td>.*?<th>Default:</th><td>(.*?)</td>', re.S
)
_BATCH = re.compile(r"^baseOffset: (\d+) lastOffset: (\d+) count: (\d+) .* isvalid: (\w+)$", re.M)


def java(*arguments: str) -> list[str]:
    """The command of a JVM that has Kafka's jars."""
    jars = os.path.join(os.environ[JARS_VARIABLE], "*")
    return ["java", *SMALL_JVM, "-cp", jars, *arguments]


class _Tools:
    """The JVM that runs Kafka's tools for this process. Tools.java describes the protocol."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.Lock()
        atexit.register(self._close)

    def run(self, *words: str) -> tuple[str, str]:
        """The standard output and error of a tool. AssertionError unless its exit code is 0."""
        with self._lock:
            is_last = True
            try:
                code, output, errors, is_last = self._exchange(words)
            finally:
                if is_last:
                    self._close()
        errors = re.sub(r"(?m)^SLF4J.*\n", "", errors)
        assert code == 0, output + errors
        return output, errors

    def _exchange(self, words: Sequence[str]) -> tuple[int, str, str, bool]:
        process = self._process = self._process or subprocess.Popen(
            java(str(_TOOLS)), stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert process.stdin is not None
        assert process.stdout is not None
        timer = threading.Timer(TOOL_SECONDS_MAX, process.kill)
        timer.start()
        try:
            process.stdin.write("\0".join(words).encode() + b"\n")
            process.stdin.flush()
            header = process.stdout.readline()
        finally:
            timer.cancel()
        if not header:
            raise RuntimeError(f"the JVM ended, or took {TOOL_SECONDS_MAX:.0f} s, for {words}")
        code, *sizes, is_last = map(int, header.split())
        output, errors = (process.stdout.read(size).decode(errors="replace") for size in sizes)
        return code, output, errors, bool(is_last)

    def _close(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
            self._process = None


_tools = _Tools()


class DumpedLog:
    """What `DumpLogSegments` printed about files."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.batches = [
            (int(first), int(last), int(count), valid == "true")
            for first, last, count, valid in _BATCH.findall(text)
        ]
        self.record_offsets = [
            int(found[1]) for line in text.splitlines() if (found := _RECORD.match(line))
        ]

    @property
    def complaints(self) -> list[str]:
        """Lines beside those which name a file, a batch, a record or an entry.

        The tool counts the offsets of every file from -1 on, and so finds a gap at the start of
        every segment but the first, in Kafka's own logs as well: that one is left out.
        """
        text = _GAP_BEFORE_A_FILE.sub(_unless_elsewhere, self.text)
        return [
            line
            for line in text.splitlines()
            if line and not line.startswith(_USUAL) and not line.endswith(" passed sanity check.")
        ]


def _unless_elsewhere(gap: re.Match[str]) -> str:
    return "" if int(gap["base"]) == int(gap["offset"]) else gap[0]


def dump_log_segments(files: Sequence[Path], *options: str) -> DumpedLog:
    """Run `org.apache.kafka.tools.DumpLogSegments` on files; what it printed."""
    names = ",".join(str(file) for file in files)
    tool = "org.apache.kafka.tools.DumpLogSegments"
    return DumpedLog("".join(_tools.run(tool, *options, "--files", names)))


def run_tool(name: str, bootstrap: str, *arguments: str, properties: Sequence[str] = ()) -> str:
    """Run one of Kafka's command-line tools, named by its class, against a cluster; its output.

    `properties` are system properties, as ``-Dname=value``. AssertionError with the output if the
    tool fails or prints an error: some tools exit with 0 after an error.
    """
    output, errors = _tools.run(*properties, name, "--bootstrap-server", bootstrap, *arguments)
    assert "Error" not in output + errors, output + errors
    assert "Exception" not in output + errors, output + errors
    return output


def documented_settings(name: str) -> dict[str, tuple[str, str]]:
    """(type, default) of each setting, from the documentation that a class of Kafka's prints."""
    output, _ = _tools.run(name)
    return {
        setting: (kind, "" if default == '""' else default.partition(" (")[0])
        for setting, kind, default in _SETTING.findall(output)
    }


class ApacheKafka:
    """One broker, which is its own controller, in a folder; a context manager.

    `listener` is the type of the clients' listener, `settings` are added to the usual ones, and
    `users` are (name, password) for SCRAM.
    """

    def __init__(
        self,
        folder: Path,
        *,
        listener: str = "PLAINTEXT",
        settings: Mapping[str, str] | None = None,
        users: Sequence[tuple[str, str]] = (),
    ) -> None:
        self.data = folder / "data"
        self._listener = listener
        self._settings = settings or {}
        self._users = users
        self._folder = folder
        self._process: subprocess.Popen[bytes] | None = None
        self._ports = free_ports(2)

    @property
    def bootstrap(self) -> str:
        return f"127.0.0.1:{self._ports[0]}"

    def __enter__(self) -> ApacheKafka:
        client, controller = self._ports
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@127.0.0.1:{controller}",
            "listeners": f"{self._listener}://127.0.0.1:{client},"
            f"CONTROLLER://127.0.0.1:{controller}",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": self.data,
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.num.partitions": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
            "log.cleaner.backoff.ms": 200,
            **self._settings,
        }
        self._folder.mkdir(parents=True, exist_ok=True)
        file = self._folder / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()), "utf-8")
        cluster_id = "AAAAAAAAAAAAAAAAAAAAAQ"
        format_command = ["kafka.tools.StorageTool", "format", "-t", cluster_id]
        for name, password in self._users:
            credential = f"SCRAM-SHA-512=[name={name},password={password}]"
            format_command += ["--add-scram", credential]
        _tools.run(*format_command, "-c", str(file))
        with open(self._folder / "output.log", "wb") as output:
            self._process = subprocess.Popen(
                java("kafka.Kafka", str(file)),
                stdout=output,
                stderr=output,
                cwd=self._folder,
            )
        try:
            self._wait_serving()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def stop(self) -> None:
        """SIGTERM, and wait until everything is on disk."""
        assert self._process is not None
        self._process.terminate()
        self._process.wait(STOP_SECONDS_MAX)

    def _wait_serving(self) -> None:
        assert self._process is not None

        def output() -> str:
            return (self._folder / "output.log").read_text("utf-8", "replace")

        for _ in attempts(output, seconds_max=START_SECONDS_MAX):
            assert self._process.poll() is None, output()
            with socket.socket() as probe:
                probe.settimeout(1)
                if probe.connect_ex(("127.0.0.1", self._ports[0])) == 0:
                    return

    def kill(self) -> None:
        """SIGKILL; nothing happens when it has ended."""
        if self._process is not None and self._process.poll() is None:
            self._process.kill()
            self._process.wait(STOP_SECONDS_MAX)
