"""Running seeds, in processes of their own whose hashes do not differ from run to run."""

from __future__ import annotations

import gc
import logging
import multiprocessing
import os
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import nullcontext
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from tests.simulation.ageing.planted import AGEING_PLANTED
from tests.simulation.ageing.world import AgeingWorld
from tests.simulation.archive.planted import ARCHIVE_PLANTED
from tests.simulation.archive.world import ArchiveWorld
from tests.simulation.blackouts.planted import BLACKOUT_PLANTED
from tests.simulation.blackouts.settings import BLACKOUTS_FROM, BlackoutSettings, draw_blackouts
from tests.simulation.blackouts.world import BlackoutWorld
from tests.simulation.files.planted import FILES_PLANTED
from tests.simulation.files.settings import FileSettings
from tests.simulation.files.world import FileWorld
from tests.simulation.histories.planted import HISTORY_PLANTED
from tests.simulation.histories.settings import HISTORIES_FROM, HistorySettings, draw_histories
from tests.simulation.histories.world import HistoryWorld
from tests.simulation.lasting.planted import LASTING_PLANTED
from tests.simulation.lasting.settings import LASTING_FROM, LastingSettings, draw_lasting
from tests.simulation.lasting.world import LastingWorld
from tests.simulation.ledger import Violation
from tests.simulation.loop import Unhandled
from tests.simulation.mistakes.planted import MISTAKE_PLANTED
from tests.simulation.mistakes.settings import MISTAKES
from tests.simulation.mistakes.world import MistakeWorld
from tests.simulation.moves.disks import DiskWorld
from tests.simulation.moves.planted import MOVE_PLANTED
from tests.simulation.moves.settings import MOVES_FROM, MoveSettings, draw_moves
from tests.simulation.moves.world import MoveWorld
from tests.simulation.planted import PLANTED, Planted
from tests.simulation.power.planted import POWER_PLANTED
from tests.simulation.power.settings import POWER_FROM, PowerSettings, draw_power
from tests.simulation.power.world import PowerWorld
from tests.simulation.report import EventLog, Report
from tests.simulation.responses.planted import RESPONSE_PLANTED
from tests.simulation.settings import KINDS, Settings, settings_of
from tests.simulation.shares.planted import SHARE_PLANTED
from tests.simulation.shares.world import ShareWorld
from tests.simulation.slow_lines import LINE_PLANTED, LineSettings, LineWorld
from tests.simulation.world import World

ALL_PLANTED = (
    *PLANTED,
    *RESPONSE_PLANTED,
    *SHARE_PLANTED,
    *MISTAKE_PLANTED,
    *ARCHIVE_PLANTED,
    *AGEING_PLANTED,
    *HISTORY_PLANTED,
    *FILES_PLANTED,
    *MOVE_PLANTED,
    *LINE_PLANTED,
    *LASTING_PLANTED,
    *POWER_PLANTED,
    *BLACKOUT_PLANTED,
)
SEEN_ELSEWHERE = (
    "slow messages",
    "messages held by a cut",
    "calls or responses lost",
    "calls repeated by the network",
    "proposals or their responses lost",
    "slow disk jobs",
    "clock skew",
)
"""What faults do, counted where it happens."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """One run. `violation` is empty when nothing was wrong."""

    seed: int
    report: Report | None
    violation: str
    seconds: float


def run_seed(
    seed: int,
    planted_name: str | None = None,
    log: EventLog | None = None,
    settings: Settings | None = None,
) -> Outcome:
    """One run in this process, which must have PYTHONHASHSEED=0 for the run to be repeatable."""
    planted = named(planted_name) if planted_name else None
    if settings is None:
        settings = _draw(seed) if planted is None else planted.settings(seed)
    if log is None:
        logging.disable(logging.CRITICAL)
    start = time.process_time()
    report, violation = None, ""
    with nullcontext() if planted is None else planted.planted():
        try:
            report = _world_for(settings)(seed, settings, log).run()
        except (Violation, Unhandled) as found:
            violation = str(found)
    gc.collect()
    return Outcome(seed, report, violation, time.process_time() - start)


def _draw(seed: int) -> Settings:
    if seed >= BLACKOUTS_FROM:
        return draw_blackouts(seed)
    if seed >= POWER_FROM:
        return draw_power(seed)
    if seed >= LASTING_FROM:
        return draw_lasting(seed)
    if seed >= MOVES_FROM:
        return draw_moves(seed)
    return draw_histories(seed) if seed >= HISTORIES_FROM else settings_of(seed)


def _world_for(settings: Settings) -> type[World]:
    if isinstance(settings, BlackoutSettings):
        return BlackoutWorld
    if isinstance(settings, PowerSettings):
        return PowerWorld
    if isinstance(settings, LastingSettings):
        return LastingWorld
    if isinstance(settings, LineSettings):
        return LineWorld
    if isinstance(settings, MoveSettings):
        return DiskWorld if settings.disks else MoveWorld
    if isinstance(settings, FileSettings):
        return FileWorld
    if isinstance(settings, HistorySettings):
        return HistoryWorld
    if settings.ageing is not None:
        return AgeingWorld
    if settings.archive is not None:
        return ArchiveWorld
    if settings.mistakes:
        return MistakeWorld
    return World if settings.share_group is None else ShareWorld


def named(name: str) -> Planted:
    return next(planted for planted in ALL_PLANTED if planted.name == name)


def run_many(
    seeds: Iterable[int], jobs: int, tell: Callable[[int, Outcome], None] | None = None
) -> tuple[Report, list[Outcome]]:
    """The sum of all runs, and those that failed. `tell` hears of each with their number."""
    total, failed = Report(), []
    running = [shared_pool(jobs).submit(run_seed, seed) for seed in seeds]
    for number, future in enumerate(as_completed(running), 1):
        outcome = future.result()
        if outcome.report is not None:
            total.add(outcome.report)
        if outcome.violation:
            failed.append(outcome)
        if tell is not None:
            tell(number, outcome)
    return total, sorted(failed, key=lambda outcome: outcome.seed)


def run_each(seed: int, settings: Iterable[Settings], jobs: int) -> list[Outcome]:
    """Run one seed with each of the given settings."""
    return list(shared_pool(jobs).map(partial(run_seed, seed, None, None), settings))


def replay(seed: int, path: Path, planted: str | None, settings: Settings | None = None) -> Outcome:
    """Run one seed in a new process, and write its event log."""
    with _pool(1) as pool:
        return pool.submit(_replay, seed, path, planted, settings).result()


def _replay(seed: int, path: Path, planted: str | None, settings: Settings | None) -> Outcome:
    log = EventLog()
    root = logging.getLogger()
    root.addHandler(log)
    root.setLevel(logging.DEBUG)
    outcome = run_seed(seed, planted, log, settings)
    path.write_text("\n".join(log.lines) + "\n")
    return outcome


def run_planted(
    chosen: Iterable[Planted], jobs: int
) -> Iterator[tuple[Planted, Outcome | None, float]]:
    """Each planted fault with the run that found it, and the CPU seconds that it took."""
    running = [(one, shared_pool(jobs).submit(find_planted, one.name)) for one in chosen]
    for planted, future in running:
        found, seconds = future.result()
        yield planted, found, seconds


def find_planted(name: str) -> tuple[Outcome | None, float]:
    """Return the first run that finds the fault, if any, and the CPU seconds of the search."""
    planted, seconds = named(name), 0.0
    for seed in dict.fromkeys((planted.known_seed, *range(planted.seeds))):
        outcome = run_seed(seed, name)
        seconds += outcome.seconds
        if outcome.violation:
            is_stale = any(error in outcome.violation for error in ("TypeError", "AttributeError"))
            assert not is_stale, f"the patch of '{name}' does not fit the code: {outcome.violation}"
            return outcome, seconds
    return None, seconds


def missing_faults(report: Report) -> list[str]:
    """Kinds of faults that never happened."""
    return [kind for kind in (*KINDS, *SEEN_ELSEWHERE) if not report.faults[kind]]


def missing_mistakes(report: Report) -> list[str]:
    """Kinds of mistakes that the operator never made."""
    return [kind for kind in MISTAKES if not report.faults[f"mistake: {kind}"]]


def table(report: Report, seconds: float) -> str:
    """What happened, for people."""
    lines = [
        f"{'seeds':40} {report.seeds:12,}",
        f"{'virtual hours':40} {report.virtual_s / 3600:12.2f}",
        f"{'seconds':40} {seconds:12.1f}",
        *(f"{name:40} {report.counts[name]:12,}" for name in report.counts),
        "",
        "faults",
        *(f"  {name:38} {report.faults[name]:12,}" for name in sorted(report.faults)),
    ]
    return "\n".join(lines)


def _pool(jobs: int) -> ProcessPoolExecutor:
    os.environ["PYTHONHASHSEED"] = "0"  # of the children: sets of topic ids keep their order
    return ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn"), _start_worker)


shared_pool = cache(_pool)
"""Its workers load the product once, and end with this process."""


def _start_worker() -> None:
    gc.freeze()  # the collection after each run need not visit the modules
