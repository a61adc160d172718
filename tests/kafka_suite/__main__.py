"""`make kafka-suite`: runs Apache Kafka's integration tests against Ottla. See README.md."""

import argparse
import dataclasses
import json
import os
import shutil
import sys
import tempfile
import tomllib
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from pathlib import Path

from tests.kafka_suite import nodes
from tests.kafka_suite.verdicts import (
    LEFT_OUT_FILE,
    Counts,
    fault_of,
    is_to_run,
    read_left_out,
    unmatched,
)
from tests.kafka_suite.worker import Worker, methods_of
from tests.support.paths import ROOT

CLASSES_FILE = Path(__file__).with_name("classes.toml")
README = ROOT / "README.md"
MEMORY_FOLDER = "/dev/shm"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--only", help="classes or Class#method, separated by commas; * is any text"
    )
    parser.add_argument("--quick", action="store_true", help="the selection for daily work")
    parser.add_argument("--workers", type=int, default=4, help="how many clusters run at once")
    parser.add_argument("--output", type=Path, default=ROOT / "build" / "kafka-suite")
    options = parser.parse_args()

    excuses = read_left_out(LEFT_OUT_FILE.read_text())
    listed = tomllib.loads(CLASSES_FILE.read_text())
    classes = listed["quick"] + ([] if options.quick else listed["others"])
    methods = chosen_methods(classes, options.only)
    shutil.rmtree(options.output, ignore_errors=True)
    options.output.mkdir(parents=True)
    runs, faults = [], []

    def report(run):
        runs.append(run)
        with (options.output / "runs.jsonl").open("a") as results:
            results.write(json.dumps(dataclasses.asdict(run)) + "\n")
        fault = fault_of(run, excuses)
        if fault is not None:
            faults.append(f"{run.name}: {fault}")
        verdict = "WRONG" if fault else "left out" if run.has_failed else "ok"
        print(f"{verdict:8} {run.seconds:5.1f} s  {run.name}", flush=True)

    to_run = [method for method in methods if is_to_run(method.name, excuses)]
    last = [method for method in to_run if matches(method, listed["on_idle_machine"])]
    first = [method for method in to_run if method not in last]
    nodes.use_server_with_commands()
    run_all(first, options.workers, report, options.output)
    run_all(last, min(options.workers, 2), report, options.output)
    counts = Counts.of(runs, excuses)
    if not (options.only or options.quick):
        for name in unmatched(excuses, [method.name for method in methods], runs):
            faults.append(f"{name}: is in left_out.toml, but there is no such test")
        if (figure := f"{counts.passed:,} of {counts.applying:,}") not in README.read_text():
            faults.append(f"README.md: does not state that {figure} runs pass")
    print("", *faults, counts, sep="\n")
    if faults:
        sys.exit(f"error: {len(faults)} results are wrong; the logs are in {options.output}")


def chosen_methods(classes, only):
    if only is None:
        return methods_of(classes)
    patterns = [one if "#" in one else f"{one}#*" for one in only.split(",")]
    of_classes = [f"*.{pattern.partition('#')[0]}" for pattern in patterns]
    named = [one for one in classes if any(fnmatchcase(one, wanted) for wanted in of_classes)]
    methods = methods_of(named) if named else []
    for pattern in patterns:
        if not any(matches(method, [pattern]) for method in methods):
            sys.exit(f"error: no class of {CLASSES_FILE.name} has a test {pattern}")
    return [method for method in methods if matches(method, patterns)]


def matches(method, patterns):
    return any(fnmatchcase(method.name, pattern) for pattern in patterns)


def run_all(methods, worker_count, report, failures):
    waiting = deque(methods)
    parent = MEMORY_FOLDER if os.path.isdir(MEMORY_FOLDER) else "/tmp"  # short, for Unix sockets
    with (
        tempfile.TemporaryDirectory(prefix="ottla-", dir=parent) as folder,
        ThreadPoolExecutor(worker_count) as threads,
    ):
        workers = [
            Worker(Path(folder, str(number)), waiting, report, failures)
            for number in range(min(worker_count, len(methods)))
        ]
        try:
            for working in [threads.submit(worker.work) for worker in workers]:
                working.result()
        finally:
            waiting.clear()
            for worker in workers:
                worker.interrupt()


if __name__ == "__main__":
    main()
