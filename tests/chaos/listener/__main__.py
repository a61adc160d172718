"""The command of `make chaos APP=…`. The exit code is 0 if the checker finds no violation."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import msgspec

from tests.chaos.listener.campaign import ROLES, SIGNALS, Plan, run
from tests.chaos.listener.history import MODES
from tests.chaos.listener.planted import PLANTED


def main() -> int:
    plan = _plan()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # ends the processes, like Ctrl-C
    folder = Path(tempfile.mkdtemp(prefix="ottla-chaos-listener-"))
    print(f"seed {plan.seed}; if the campaign fails, its files stay in {folder}", flush=True)
    outcomes = run(plan, folder)
    print("", *outcomes, sep="\n\n")
    failed = [outcome for outcome in outcomes if outcome.verdict.violations]
    for outcome in failed:
        (folder / f"{outcome.mode}.json").write_bytes(msgspec.json.encode(outcome.history))
    if not failed:
        shutil.rmtree(folder)
    return 1 if failed else 0


def _plan() -> Plan:
    parser = argparse.ArgumentParser(prog="make chaos APP=…")
    parser.add_argument("--app", type=_some_of(MODES), required=True)
    parser.add_argument("--minutes", type=float, default=2.0)
    parser.add_argument("--seconds", type=float, help="instead of --minutes")
    parser.add_argument("--seed", type=int, default=random.randrange(10_000))
    parser.add_argument("--kinds", type=_some_of(SIGNALS + ROLES), default=SIGNALS + ROLES)
    parser.add_argument("--protocol", choices=("classic", "consumer"), default="classic")
    parser.add_argument("--planted", choices=PLANTED)
    given = parser.parse_args()
    seconds = 60 * given.minutes if given.seconds is None else given.seconds
    return Plan(
        given.app, given.seed, seconds, given.kinds, protocol=given.protocol, planted=given.planted
    )


def _some_of(known: tuple[str, ...]) -> Callable[[str], tuple[str, ...]]:
    def parse(text: str) -> tuple[str, ...]:
        names = tuple(dict.fromkeys(text.split(",")))
        if not set(names) <= set(known):
            raise argparse.ArgumentTypeError(f"choose one or more of '{','.join(known)}'")
        return names

    return parse


if __name__ == "__main__":
    sys.exit(main())
