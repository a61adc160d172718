"""Runs test methods in a JVM, and serves that JVM's calls (Host.java).

Each call is one connection to host.sock, with one JSON object in each direction:

    JVM → here   {"command", "arguments"}: a public method of `Worker` or of `Nodes`
    here → JVM   {"result"} or {"error"}
"""

import contextlib
import json
import math
import os
import shutil
import socketserver
import subprocess
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from tests.kafka_suite.nodes import Nodes
from tests.kafka_suite.verdicts import Run
from tests.support.paths import ROOT

BUILT = ROOT / ".kafka-suite"
RUN_SECONDS_MAX = 600
"""Above the time-outs of the tests themselves."""


@dataclass(frozen=True)
class Method:
    class_name: str
    method_name: str
    unique_id: str
    """JUnit's."""

    @property
    def name(self):
        """`Class#method`, without the package."""
        return f"{simple_name(self.class_name)}#{self.method_name}"


def simple_name(class_name):
    return class_name.rpartition(".")[2]


@dataclass(frozen=True)
class Setup:
    """How a suite runs its tests."""

    main_class: str = "Runner"
    shares_cluster: bool = False
    """Whether nodes live until the end of their job, and not only of one run."""
    job_seconds_max: float = math.inf
    is_kafka: bool = False
    """Whether Kafka's own servers run, inside the JVM."""
    broker_commands: dict = field(default_factory=dict)
    """By `Class#method`, the commands of server.py that each broker of that test runs first."""

    def java_command(self, *options):
        # If the adapter's classes come first, they replace Kafka's of the same names.
        adapter, kafka = BUILT / "classes", BUILT / "jars" / "*"
        code = (kafka, adapter) if self.is_kafka else (adapter, kafka)
        return [
            "java",
            *("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx2g"),
            *("-Djdk.attach.allowAttachSelf", "-XX:+EnableDynamicAgentLoading"),
            f"-Dottla.suite.kafka={self.is_kafka}",
            *("-cp", os.pathsep.join(map(str, (Path(__file__).with_name("resources"), *code)))),
            *options,
            f"ottla.suite.{self.main_class}",
        ]


def methods_of(classes):
    listing = subprocess.check_output([*Setup().java_command(), *classes], text=True)
    methods = [Method(*line.split(" ", 2)) for line in listing.splitlines()]
    if empty := set(classes) - {method.class_name for method in methods}:
        raise ValueError(f"JUnit finds no test in {', '.join(sorted(empty))}")
    return methods


class Worker:
    """Takes jobs from the deque `waiting`, and passes each finished `Run` to `report`.

    A job is a list of methods of one class. The logs of a failed run are copied to `failures`.
    """

    def __init__(self, setup, folder, waiting, report, failures):
        self._setup = setup
        self._folder = folder
        self._waiting = waiting
        self._report = report
        self._failures = failures
        self._job = None
        self._job_deadline = math.inf
        self._run_counts = Counter()  # by method, within the job
        self._jvm = None
        self._nodes = None
        self._replace_nodes()
        self._begin_run()

    def work(self):
        """Return when no job waits. A JVM that ends or hangs is replaced."""
        with _serving(self._folder / "host.sock", self._call):
            while self._waiting:
                exit_code = self._run_jvm()
                if self._job is not None:
                    trace = f"the JVM exceeded its time, or ended with {exit_code}"
                    self.end_run(None, "FAILED", "", trace)
                    self.end_job()
                elif exit_code:
                    raise RuntimeError((self._folder / "java.log").read_text())

    def interrupt(self):
        if self._jvm is not None:
            self._jvm.kill()

    def next_job(self):
        try:
            self._job = self._waiting.popleft()
        except IndexError:
            return None
        self._run_counts.clear()
        self._replace_nodes()
        self._started = time.monotonic()
        self._job_deadline = self._started + self._setup.job_seconds_max
        return [method.unique_id for method in self._job]

    def end_run(self, method_name, status, title, trace, has_other_wording=False):
        """`method_name` is None if the job has failed as a whole."""
        first, *others = self._job
        method_name = method_name or ("*" if others else first.method_name)
        self._run_counts[method_name] += 1
        run = Run(
            method=f"{simple_name(first.class_name)}#{method_name}",
            number=self._run_counts[method_name],
            title=title,
            status=status,
            trace=trace,
            seconds=round(time.monotonic() - self._started, 1),
            has_cluster=self._nodes.count > 0 or self._setup.is_kafka,
            has_other_wording=has_other_wording,
        )
        if run.has_failed:
            self._keep_logs(run)
        self._report(run)
        if not self._setup.shares_cluster:
            self._replace_nodes()
        self._begin_run()

    def end_job(self):
        self._job = None
        self._job_deadline = math.inf
        self._replace_nodes()
        for left in (self._folder / "tmp").glob("kafka-*"):
            shutil.rmtree(left, ignore_errors=True)

    def _replace_nodes(self):
        if self._nodes is not None:
            self._nodes.kill_all()
        shutil.rmtree(self._folder / "nodes", ignore_errors=True)
        commands = self._setup.broker_commands.get(self._job[0].name, {}) if self._job else {}
        self._nodes = Nodes(self._folder / "nodes", self._folder / "principals.sock", commands)

    def _begin_run(self):
        (self._folder / "tmp").mkdir(parents=True, exist_ok=True)
        (self._folder / "java.log").write_bytes(b"")
        self._started = time.monotonic()

    def _keep_logs(self, run):
        kept = self._failures / run.name
        kept.mkdir(parents=True, exist_ok=True)
        (kept / "trace.txt").write_text(f"{run.title}\n{run.trace}")
        shutil.copy(self._folder / "java.log", kept)
        for file in (self._folder / "nodes").glob("*/*"):
            if file.suffix in (".log", ".toml"):
                shutil.copy(file, kept / f"{file.parent.name}.{file.name}")

    def _run_jvm(self):
        (self._folder / "principals.sock").unlink(missing_ok=True)
        command = self._setup.java_command(
            f"-Dottla.suite.folder={self._folder}", f"-Djava.io.tmpdir={self._folder / 'tmp'}"
        )
        self._started = time.monotonic()
        with (self._folder / "java.log").open("ab") as log:
            self._jvm = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self._folder / "tmp",
                start_new_session=True,  # Linux divides the CPU among sessions
            )
        while self._jvm.poll() is None:
            if time.monotonic() > min(self._started + RUN_SECONDS_MAX, self._job_deadline):
                self._jvm.kill()
            time.sleep(0.2)
        return self._jvm.returncode

    def _call(self, command, arguments):
        owner = self if hasattr(self, command) else self._nodes
        return getattr(owner, command)(**arguments)


@contextlib.contextmanager
def _serving(path, call):
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            request = json.load(self.rfile)
            try:
                response = {"result": call(request["command"], request["arguments"])}
            except Exception as error:
                response = {"error": repr(error)}
            with contextlib.suppress(ConnectionError):  # the test has interrupted its thread
                self.wfile.write(json.dumps(response).encode())

    class Server(socketserver.ThreadingUnixStreamServer):
        daemon_threads = True
        request_queue_size = 128

    with Server(str(path), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
