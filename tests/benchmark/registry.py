"""The schema registry: its requests beside Karapace's, the check of ids, and its loading.

    OTTLA_KARAPACE=/path/to/karapace make bench WHAT=registry

Each registry has a cluster of its own, and logs no requests. One connection sends one request at a
time. The two take turns, so that a change of the machine's speed affects both.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from tests.benchmark import recorded, schema_check, schema_loading
from tests.conformance.frameworks import installation

ROUNDS = 5
REPEATS = 4
SUBJECTS = 100
"""In each round."""
START_SECONDS_MAX = 90.0
_HEADERS = {"Content-Type": "application/vnd.schemaregistry.v1+json"}


class Client:
    def __init__(self, address: str) -> None:
        self._connection = http.client.HTTPConnection(address, timeout=30)
        self.ids: dict[int, int] = {}

    def ask(self, path: str, schema: str | None = None) -> dict[str, int]:
        """Raises OSError unless the request succeeds."""
        body = None if schema is None else json.dumps({"schema": schema}).encode()
        self._connection.request("POST" if body else "GET", path, body, _HEADERS)
        response = self._connection.getresponse()
        text = response.read()
        if response.status != 200:
            raise OSError(f"{path}: {response.status} {text!r}")
        found: dict[str, int] = json.loads(text)
        return found

    def register(self, number: int, version: int) -> None:
        self.ids[number] = self.ask(f"/subjects/s{number}/versions", _schema(number, version))["id"]


def _schema(number: int, version: int) -> str:
    fields = [{"name": f"f{n}", "type": "string", "default": ""} for n in range(10 + version)]
    return json.dumps({"type": "record", "name": f"Order{number}", "fields": fields})


Step = Callable[[Client, int], object]
_WRITES: dict[str, Step] = {
    "register a subject": lambda client, n: client.register(n, 1),
    "register its second version": lambda client, n: client.register(n, 2),
}
_READS: dict[str, Step] = {
    "get a schema by id": lambda client, n: client.ask(f"/schemas/ids/{client.ids[n]}"),
    "get the latest version": lambda client, n: client.ask(f"/subjects/s{n}/versions/latest"),
    "look a schema up": lambda client, n: client.ask(f"/subjects/s{n}", _schema(n, 2)),
    "register a known schema": lambda client, n: client.register(n, 2),
}


@contextlib.contextmanager
def _karapace(brokers: int) -> Iterator[str]:
    [port] = free_ports(1)
    with Cluster(brokers) as cluster, tempfile.TemporaryDirectory() as folder:
        settings = {
            "karapace_registry": True,
            "bootstrap_uri": cluster.bootstrap,
            "host": "127.0.0.1",
            "advertised_hostname": "127.0.0.1",
            "port": port,
            "replication_factor": min(brokers, 3),
            "statsd_host": None,
            "log_level": "WARNING",
        }
        Path(folder, "karapace.json").write_text(json.dumps(settings), "utf-8")
        process = subprocess.Popen([*installation.karapace().command, "karapace.json"], cwd=folder)
        try:
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()
            process.wait()


def _ready(address: str) -> Client:
    deadline = time.monotonic() + START_SECONDS_MAX
    while True:
        try:
            client = Client(address)
            client.register(10**9, 1)
            return client
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def measure(clients: list[Client], count: int) -> str:
    rates: dict[str, list[list[float]]] = {}
    steps = [(name, step, 1) for name, step in _WRITES.items()]
    for name, step in _READS.items():
        steps += [(f"{name}, first time", step, 1), (f"{name}, again", step, REPEATS)]
    for turn in range(ROUNDS):
        for name, step, repeats in steps:
            for client, found in zip(clients, rates.setdefault(name, [[], []]), strict=True):
                began = time.perf_counter()
                for number in [*range(turn * count, (turn + 1) * count)] * repeats:
                    step(client, number)
                found.append(count * repeats / (time.perf_counter() - began))
    lines = ["| Requests per second | Ottla | Karapace | Ratio |", "|---|---|---|---|"]
    for name, both in rates.items():
        ours, theirs = map(statistics.median, both)
        lines.append(f"| {name} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} |")
    return "\n".join(lines)


def requests() -> str:
    with _karapace(1) as theirs, Cluster(1) as cluster:
        report = measure([_ready(cluster.http_address(1)), _ready(theirs)], SUBJECTS)
    return f"Karapace {installation.karapace().version}\n\n{report}"


PARTS = {"requests": requests, "check": schema_check.report, "loading": schema_loading.report}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=PARTS)
    parser.add_argument("--save", action="store_true", help="write results/registry-*.json")
    options = parser.parse_args()
    for name in [options.only] if options.only else PARTS:
        print(report := PARTS[name](), end="\n\n")
        if options.save:
            run = recorded.Run.today(f"make bench WHAT=registry ONLY={name}", report)
            recorded.save(recorded.FOLDER / f"registry-{name}.json", [run])


if __name__ == "__main__":
    main()
