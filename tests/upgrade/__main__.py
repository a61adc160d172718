"""The command of `make upgrade`: every released version to this checkout, and back."""

from __future__ import annotations

import argparse
import logging
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.chaos.campaign import SETTINGS
from tests.chaos.clients import CLIENT_LOG
from tests.chaos.report import Result, summary, table, write_history
from tests.upgrade.campaign import Upgrade
from tests.upgrade.mixed_cluster import MixedCluster
from tests.upgrade.releases import PREVIOUS, released

PASSES = ("forward", "back", "kills", "finalize")


def main() -> int:
    parser = argparse.ArgumentParser(prog="make upgrade", description=__doc__)
    parser.add_argument("--release", choices=[PREVIOUS], action="append")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10**6))
    parser.add_argument("--passes", default=",".join(PASSES), help="some of them, in this order")
    parser.add_argument("--keep", action="store_true", help="keep the folder in any case")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # no node is left behind
    began_at = time.monotonic()

    def say(line: str) -> None:
        print(f"{time.monotonic() - began_at:7.1f}  {line}", flush=True)

    clean = True
    for release in options.release or [PREVIOUS]:
        folder = Path(tempfile.mkdtemp(prefix="ottla-upgrade-"))
        log = logging.FileHandler(folder / "clients.log")
        log.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        CLIENT_LOG.setLevel(logging.DEBUG)
        CLIENT_LOG.addHandler(log)
        say(f"from {release} to this checkout, seed {options.seed}")
        result = run(release, options.seed, options.passes.split(","), folder, say)
        CLIENT_LOG.removeHandler(log)
        log.close()
        say(f"the end\n{report(result)}")
        if result.is_clean and not options.keep:
            shutil.rmtree(folder)
        else:
            say(f"logs, disks and history are in {folder}")
        clean = clean and result.is_clean
    return 0 if clean else 1


def run(
    release: str,
    seed: int,
    passes: Sequence[str],
    folder: Path,
    say: Callable[[str], None],
    *,
    load: float = 1.0,
) -> Result:
    """One campaign; the cluster's data and the history stay in `folder`."""
    older = released(release)
    with MixedCluster(older, folder / "cluster", SETTINGS) as cluster:
        campaign = Upgrade(cluster, older, seed, passes=passes, load=load, say=say)
        result = campaign.run(0.0, ())
    topics = list(campaign.topics.values())
    write_history(
        folder / "history", topics, campaign.group.history, campaign.driver.injuries, result
    )
    return result


def report(result: Result) -> str:
    gaps = [
        max(row.unavailable_seconds)
        for kind, row in result.rows.items()
        if not kind.startswith("kill")
    ]
    return (
        f"{table(result.rows)}\n{summary(result)}\nlongest gap between acknowledgements of a "
        f"partition while nodes were replaced: {max(gaps, default=0.0):.2f} s"
    )


if __name__ == "__main__":
    sys.exit(main())
