"""What the stages kafka-suite and streams-suite share: choosing, running and judging tests."""

import argparse
import dataclasses
import json
import os
import shutil
import sys
import tempfile
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from pathlib import Path

from tests.kafka_suite import nodes
from tests.kafka_suite.verdicts import Counts, fault_of, unmatched
from tests.kafka_suite.worker import Worker, methods_of, simple_name
from tests.support.paths import ROOT

MEMORY_FOLDER = "/dev/shm"


def option_parser(stage_name, description):
    """Return the parser, and its group of options that choose tests."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--workers", type=int, default=4, help="how many clusters run at once")
    parser.add_argument("--output", type=Path, default=ROOT / "build" / stage_name)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument(
        "--only",
        type=lambda text: text.split(","),
        help="classes or Class#method, separated by commas; * is any text",
    )
    return parser, choice


def chosen_methods(classes, patterns):
    """The methods that match a pattern, `Class` or `Class#method`, in the order of `classes`."""
    patterns = [pattern if "#" in pattern else f"{pattern}#*" for pattern in patterns]
    of_classes = [pattern.partition("#")[0] for pattern in patterns]
    named = [name for name in classes if matches(simple_name(name), of_classes)]
    methods = methods_of(named) if named else []
    for pattern in patterns:
        if not any(fnmatchcase(method.name, pattern) for method in methods):
            sys.exit(f"error: no class of classes.toml has a test {pattern}")
    return [method for method in methods if matches(method.name, patterns)]


def matches(name, patterns):
    return any(fnmatchcase(name, pattern) for pattern in patterns)


class Stage:
    """Runs tests, prints a verdict for each run, and collects the faults.

    The folder `output` receives runs.jsonl, and the logs of each failed run.
    """

    def __init__(self, setup, excuses, output):
        self._setup = setup
        self._excuses = excuses
        self._output = output
        self._runs = []
        self.faults = []
        shutil.rmtree(output, ignore_errors=True)
        output.mkdir(parents=True)
        nodes.prepare_process()

    @property
    def counts(self):
        return Counts.of(self._runs, self._excuses)

    def run(self, jobs, worker_count):
        """A job is a list of methods of one class, which JUnit runs together."""
        waiting = deque(jobs)
        parent = MEMORY_FOLDER if os.path.isdir(MEMORY_FOLDER) else "/tmp"  # short, for sockets
        with (
            tempfile.TemporaryDirectory(prefix="ottla-", dir=parent) as folder,
            ThreadPoolExecutor(worker_count) as threads,
        ):
            workers = [
                Worker(self._setup, Path(folder, str(number)), waiting, self._report, self._output)
                for number in range(min(worker_count, len(waiting)))
            ]
            try:
                for working in [threads.submit(worker.work) for worker in workers]:
                    working.result()
            finally:
                waiting.clear()
                for worker in workers:
                    worker.interrupt()

    def check_excuses(self, methods):
        """Report outdated entries of left_out.toml. `methods` must cover their whole classes."""
        for name in unmatched(self._excuses, [method.name for method in methods], self._runs):
            self.faults.append(f"{name}: is in left_out.toml, but there is no such test")

    def finish(self):
        print("", *self.faults, self.counts, sep="\n")
        if self.faults:
            sys.exit(f"error: {len(self.faults)} results are wrong; the logs are in {self._output}")

    def _report(self, run):
        self._runs.append(run)
        with (self._output / "runs.jsonl").open("a") as results:
            results.write(json.dumps(dataclasses.asdict(run)) + "\n")
        fault = fault_of(run, self._excuses)
        if fault is not None:
            self.faults.append(f"{run.name}: {fault}")
        verdict = "WRONG" if fault else "left out" if run.has_failed else "ok"
        print(f"{verdict:8} {run.seconds:5.1f} s  {run.name}", flush=True)
