"""Runs test methods in a JVM, and serves that JVM's calls (Host.java).

Each call is one connection to host.sock, with one JSON object in each direction:

    JVM → here   {"command", "arguments"}: a public method of `Worker` or of `Nodes`
    here → JVM   {"result"} or {"error"}
"""

import contextlib
import json
import os
import shutil
import socketserver
import subprocess
import threading
import time
from dataclasses import dataclass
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
        return f"{self.class_name.rpartition('.')[2]}#{self.method_name}"


def java_command(*options):
    """The adapter's classes come first, and so replace Kafka's of the same names."""
    class_path = [BUILT / "classes", Path(__file__).with_name("resources"), BUILT / "jars" / "*"]
    return [
        "java",
        *("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx2g"),
        "-Djdk.attach.allowAttachSelf",
        *("-cp", os.pathsep.join(map(str, class_path))),
        *options,
        "ottla.suite.Runner",
    ]


def methods_of(classes):
    listing = subprocess.check_output([*java_command(), *classes], text=True)
    methods = [Method(*line.split(" ", 2)) for line in listing.splitlines()]
    if empty := set(classes) - {method.class_name for method in methods}:
        raise ValueError(f"JUnit finds no test in {', '.join(sorted(empty))}")
    return methods


class Worker:
    """Takes methods from the deque `waiting`, and passes each finished `Run` to `report`.

    The logs of a failed run are copied to a folder in `failures`.
    """

    def __init__(self, folder, waiting, report, failures):
        self._folder = folder
        self._waiting = waiting
        self._report = report
        self._failures = failures
        self._method = None
        self._run_count = 0
        self._jvm = None
        self._begin_run()

    def work(self):
        """Return when no method waits. A JVM that ends or hangs is replaced."""
        with _serving(self._folder / "host.sock", self._call):
            while self._waiting:
                exit_code = self._run_jvm()
                if self._method is not None:
                    self.end_run("FAILED", "", f"the JVM hung, or ended with {exit_code}")
                    self.end_method()
                elif exit_code:
                    raise RuntimeError((self._folder / "java.log").read_text())

    def interrupt(self):
        if self._jvm is not None:
            self._jvm.kill()

    def next_method(self):
        try:
            self._method = self._waiting.popleft()
        except IndexError:
            return None
        self._run_count = 0
        self._started = time.monotonic()
        return self._method.unique_id

    def end_run(self, status, title, trace, has_other_wording=False):
        self._nodes.kill_all()
        self._run_count += 1
        run = Run(
            method=self._method.name,
            number=self._run_count,
            title=title,
            status=status,
            trace=trace,
            seconds=round(time.monotonic() - self._started, 1),
            has_cluster=self._nodes.count > 0,
            has_other_wording=has_other_wording,
        )
        if run.has_failed:
            self._keep_logs(run)
        self._report(run)
        self._begin_run()

    def end_method(self):
        self._method = None
        for left in (self._folder / "tmp").glob("kafka-*"):
            shutil.rmtree(left, ignore_errors=True)

    def _begin_run(self):
        shutil.rmtree(self._folder / "nodes", ignore_errors=True)
        (self._folder / "tmp").mkdir(parents=True, exist_ok=True)
        (self._folder / "java.log").write_bytes(b"")
        self._nodes = Nodes(self._folder / "nodes", self._folder / "principals.sock")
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
        command = java_command(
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
            if time.monotonic() - self._started > RUN_SECONDS_MAX:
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
