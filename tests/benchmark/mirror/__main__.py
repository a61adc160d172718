"""`make bench WHAT=mirror`: a mirror link beside MirrorMaker 2, and the link's memory.

docs/generator/measurements.md.in describes the method.
"""

from __future__ import annotations

import argparse
import os
import re
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from statistics import median
from typing import NamedTuple

from docs.generator.tables import table
from ottla.client import Admin
from ottla.record.batch import HEADER_SIZE
from tests.benchmark import recorded
from tests.benchmark.compare.kafka_system import HEAP, JVM
from tests.benchmark.compare.system import compiler_threads, cpu_seconds_with_children
from tests.benchmark.mirror.copiers import Link, MirrorMaker, mirror_maker
from tests.benchmark.mirror.loads import COPIED, WIDE, Load
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.kafka.kafka_traffic import CODECS
from tests.support.mirror.pair import Side
from tests.support.storage.rot import FIELDS, replica_folder
from tests.support.waiting import wait_until

ROUNDS_MAX = 5
ROUNDS_SECONDS = 200
"""After the first counted round, none begins that would end later."""
IDLE_SECONDS = 5
SECONDS_MAX = 300
SHORT_DIVISOR = 50
Copier = Link | MirrorMaker


class Turn(NamedTuple):
    """In seconds."""

    elapsed: float
    source_cpu: float
    own_cpu: float
    target_cpu: float

    @property
    def cpu(self) -> float:
        return self.source_cpu + self.own_cpu + self.target_cpu


class Race:
    def __init__(self, kafka: ApacheKafka, source: Admin, ottla: Side, target: Admin) -> None:
        self._kafka, self._source, self._ottla, self._target = kafka, source, ottla, target

    def catch_up(self, copier: Copier, load: Load, pause_seconds: float = 0.03) -> None:
        count, prefix = load.stored(self._source), copier.prefix(load)
        wait_until(
            lambda: load.stored(self._target, prefix) >= count,
            f"{count} records of {load.topic} through {copier.name}",
            seconds_max=SECONDS_MAX,
            pause_seconds=pause_seconds,
        )

    def wait_for_topics(self, copier: Copier, loads: Sequence[Load]) -> None:
        names = {copier.prefix(load) + load.topic for load in loads}
        wait_until(
            lambda: names <= {topic.name for topic in self._target.list_topics()},
            f"the topics of {copier.name}",
            seconds_max=SECONDS_MAX,
            pause_seconds=0.2,
        )

    def turns(self, copiers: Sequence[Copier], load: Load) -> Iterator[tuple[Copier, Turn]]:
        if not load.per_second:
            load.write(self._kafka.bootstrap)
        for copier in copiers:
            os.sync()  # no turn pays for the writes of the one before it
            before = self._counters(copier)
            copier.resume()
            if load.per_second:
                self.catch_up(copier, load)
                before = self._counters(copier)
                load.write(self._kafka.bootstrap)
            self.catch_up(copier, load)
            after = self._counters(copier)
            copier.pause()
            yield copier, Turn(*(b - a for a, b in zip(before, after, strict=True)))
        if load.per_second:  # the first copier lacks the records of the second turn
            copiers[0].resume()
            self.catch_up(copiers[0], load)
            copiers[0].pause()

    def _counters(self, copier: Copier) -> Turn:
        groups = [self._kafka.pid], copier.pids, [self._ottla.pid(1)]
        return Turn(time.monotonic(), *map(_cpu_seconds, groups))


def compare(
    folder: Path, kafka: ApacheKafka, source: Admin, loads: Sequence[Load], rounds: int
) -> str:
    for load in loads:
        load.create(source)
    found: dict[tuple[Load, Copier], list[Turn]] = defaultdict(list)
    with (
        Side(1) as ottla,
        ottla.admin() as target,
        mirror_maker(folder, kafka.bootstrap, ottla.bootstrap, loads) as maker,
    ):
        race, link = Race(kafka, source, ottla, target), Link(kafka.bootstrap, target, loads)
        for copier in (link, maker):
            race.wait_for_topics(copier, loads)
            copier.pause()
        ends_at = time.monotonic() + ROUNDS_SECONDS
        for number in range(rounds + 1):
            began = time.monotonic()
            for load in loads:
                for copier, turn in race.turns([link, maker][:: 1 if number % 2 else -1], load):
                    figures = f"{turn.elapsed:.2f} s, CPU {turn.cpu:.2f} s"
                    print(f"round {number}, {load.topic}, {copier.name}: {figures}", flush=True)
                    found[load, copier] += [turn] if number else []
            if number and 2 * time.monotonic() - began > ends_at:
                break
        for load in loads:  # MirrorMaker silently ignores a setting with a wrong prefix
            first = min(replica_folder(ottla, 1, maker.prefix(load) + load.topic).glob("*.log"))
            with first.open("rb") as file:
                codec = CODECS[file.read(HEADER_SIZE)[FIELDS["attributes"]] & 7]
            assert codec == load.codec, "MirrorMaker has ignored the settings of its producers"
        maker_mib = _mib(maker.pids[0], "VmHWM")
    rows = [
        [load.title, copier.name, *_cells(load, found[load, copier], found[load, maker])]
        for load in loads
        for copier in (link, maker)
    ]
    head = ["records", "copier", "records/s (range)", "CPU in µs/record"]
    head += ["source + MirrorMaker + target", "relative rate", "relative CPU"]
    return (
        f"{table(head, rows)}\nMedians; rounds: {number}. "
        f"MirrorMaker's process used up to {maker_mib:,.0f} MiB, with a heap of 1 GiB."
    )


def _cells(load: Load, turns: Sequence[Turn], others: Sequence[Turn]) -> list[str]:
    own, other = (Turn(*map(median, zip(*each, strict=True))) for each in (turns, others))
    rates = [round(load.count / turn.elapsed, -2) for turn in (own, max(turns), min(turns))]
    total, *parts = (f"{seconds * 1e6 / load.count:.1f}" for seconds in (own.cpu, *own[1:]))
    return [
        "–" if load.per_second else "{:,.0f} ({:,.0f} to {:,.0f})".format(*rates),
        total,
        " + ".join(parts),
        "–" if load.per_second else f"{other.elapsed / own.elapsed:.2f}",
        f"{own.cpu / other.cpu:.2f}",
    ]


def memory(kafka: ApacheKafka, source: Admin, loads: Sequence[Load]) -> str:
    rows = []
    for load in loads:
        load.create(source)
        load.write(kafka.bootstrap)
        with Side(1) as ottla, ottla.admin() as target:
            pid, race = ottla.pid(1), Race(kafka, source, ottla, target)
            before, began = _mib(pid, "VmRSS"), time.monotonic()
            link = Link(kafka.bootstrap, target, [load])
            race.wait_for_topics(link, [load])
            race.catch_up(link, load, pause_seconds=0.3)
            seconds, cpu = time.monotonic() - began, _cpu_seconds([pid])
            time.sleep(IDLE_SECONDS)
            cores = (_cpu_seconds([pid]) - cpu) / IDLE_SECONDS
            sizes = load.partitions, load.count * load.record_bytes / 1e6, before
            sizes += _mib(pid, "VmHWM"), _mib(pid, "VmRSS")
            rows.append([*(f"{one:,.0f}" for one in sizes), f"{seconds:.1f}", f"{cores:.2f}"])
    head = ["partitions", "backlog in MB", "MiB before the link", "at the peak", "afterwards"]
    return table([*head, "seconds to create and copy", "cores afterwards"], rows)


def _cpu_seconds(pids: Sequence[int]) -> float:
    return cpu_seconds_with_children(pids) - sum(compiler_threads(pids).values())


def _mib(pid: int, field: str) -> float:
    return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmark.mirror", description=__doc__)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--only", choices=("copy", "memory"))
    parser.add_argument("--short", action="store_true", help="only try it, with few records")
    choice.add_argument("--render", action="store_true", help="replace results/mirror.json")
    options = parser.parse_args()
    copied, wide, rounds, parts = COPIED, WIDE, ROUNDS_MAX, []
    if options.short:
        copied, wide = (
            [replace(load, count=load.count // SHORT_DIVISOR) for load in loads]
            for loads in (COPIED, WIDE)
        )
        rounds = 1
    with (
        tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder,
        ApacheKafka(Path(folder), tuning=(*HEAP, *JVM)) as kafka,
        Admin(kafka.bootstrap, timeout_seconds=SECONDS_MAX) as source,
    ):
        if options.only != "memory":
            parts.append(compare(Path(folder), kafka, source, copied, rounds))
            print(parts[-1], flush=True)
        if options.only != "copy":
            parts.append(memory(kafka, source, wide))
            print(parts[-1])
    if options.render and not options.short:
        run = recorded.Run.today("make bench WHAT=mirror", "\n\n".join(parts))
        recorded.save(recorded.FOLDER / "mirror.json", [run])


if __name__ == "__main__":
    main()
