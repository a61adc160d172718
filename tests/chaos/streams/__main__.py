"""The command of `make streams`. The exit code is 0 if every sum equals the one of the input."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import tempfile
from pathlib import Path

from tests.chaos.streams.campaign import PROTOCOLS, started


def main() -> None:
    parser = argparse.ArgumentParser(prog="make streams")
    parser.add_argument("--protocol", choices=PROTOCOLS, help="default: both")
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10_000))
    arguments = parser.parse_args()
    for protocol in [arguments.protocol] if arguments.protocol else PROTOCOLS:
        folder = Path(tempfile.mkdtemp(prefix="ottla-streams-"))
        print(f"{protocol}, seed {arguments.seed}; a failure leaves logs in {folder}", flush=True)
        with started(protocol, folder) as campaign:
            count = campaign.run(arguments.rounds, arguments.seed)
        print(*campaign.events, f"{count} records in, {2 * count} sums out, all right", sep="\n")
        shutil.rmtree(folder)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # cleans up, like Ctrl-C
    main()
