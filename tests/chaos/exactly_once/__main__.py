"""The command of `make exactly-once`; exit code 0 when every record came out exactly once."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from tests.chaos.exactly_once.campaign import run


def main() -> int:
    parser = argparse.ArgumentParser(prog="make exactly-once")
    parser.add_argument("--client", choices=["confluent", "java"], default="confluent")
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10_000))
    parser.add_argument("--secure", action="store_true", help="with TLS, passwords and rights")
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="ottla-exactly-once-"))
    outcome = run(
        arguments.client, arguments.seconds, arguments.seed, folder, secure=arguments.secure
    )
    print(f"seed {arguments.seed}, {arguments.client}: {outcome}")
    if outcome.is_good:
        shutil.rmtree(folder)
        return 0
    print("\n".join(outcome.events))
    print(f"logs stay in {folder}")
    return 1


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # cleans up, like Ctrl-C
    sys.exit(main())
