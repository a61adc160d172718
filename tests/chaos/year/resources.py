"""Measures what a cluster uses, and judges whether that levels off."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

GROWTH_MAX = 0.05
NOISE = {
    "node MiB": 8,
    "children MiB": 64,  # two compactions may be running
    "descriptors": 30,
    "deleted but open": 10,
    "files": 100,
    "internal KiB": 512,
}
"""By how much each figure may rise beyond `GROWTH_MAX`. Other figures are only reported."""
ROWS_MAX = 24


@dataclass(frozen=True, slots=True)
class Sample:
    day: float
    figures: Mapping[str, int]


def still_growing(samples: Sequence[Sample]) -> Iterator[str]:
    """Compare the medians of the year's last two thirds. In the first, retention has yet to act."""
    third = samples[-1].day / 3
    middle = [one.figures for one in samples if third < one.day <= 2 * third]
    last = [one.figures for one in samples if one.day > 2 * third]
    for name in filter(NOISE.__contains__, last[0]):
        before, after = (median(one[name] for one in part) for part in (middle, last))
        if after > before * (1 + GROWTH_MAX) + NOISE[name]:
            yield f"'{name}' does not level off: {before:g} in the middle, {after:g} at the end"


def table(samples: Sequence[Sample]) -> str:
    shown = samples[:: -(len(samples) // ROWS_MAX + 1)][::-1]
    names = ["day", *samples[0].figures]
    rows = [names, *([round(one.day), *one.figures.values()] for one in shown)]
    return "\n".join(
        "  ".join(str(cell).rjust(len(name)) for name, cell in zip(names, row, strict=True))
        for row in rows
    )


def of_process(pid: int) -> dict[str, int]:
    """Empty on a system without /proc."""
    if not (process := Path(f"/proc/{pid}")).exists():
        return {}
    targets, own_kib, children_kib = [], 0, 0
    for link in (process / "fd").iterdir():
        with contextlib.suppress(OSError):
            targets.append(os.readlink(link))
    for file in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError, KeyError):
            status = dict(line.split(":", 1) for line in file.read_text().splitlines())
            kib = int(status["RssAnon"].split()[0])
            own_kib += kib * (int(status["Pid"]) == pid)
            children_kib += kib * (int(status["PPid"]) == pid)
    return {
        "node MiB": own_kib >> 10,
        "children MiB": children_kib >> 10,
        "descriptors": len(targets),
        "deleted but open": sum(target.endswith("(deleted)") for target in targets),
    }


def of_disks(cluster: Path, archive: Path, skipped_topics: Collection[str]) -> dict[str, int]:
    files = internal_bytes = 0
    for folder, _, names in os.walk(cluster):
        topic = os.path.basename(folder).rpartition("-")[0]
        files += 0 if topic in skipped_topics else len(names)
        for name in names if topic.startswith("_") else ():
            with contextlib.suppress(FileNotFoundError):
                internal_bytes += Path(folder, name).stat().st_size
    objects = sum(len(names) for _, _, names in os.walk(archive))
    return {"files": files, "internal KiB": internal_bytes >> 10, "archive objects": objects}
