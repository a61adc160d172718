"""A healthy cluster gives clients no reason to log anything."""

from __future__ import annotations

import subprocess
import sys

import pytest

from ottla.testing import Cluster
from tests.support.paths import program_text

SECONDS_MAX = 120

PROGRAM = program_text(__file__, "silent_clients_main.py")

# The first of these create the topics of the coordinators, while the others ask other brokers.
AT_ONCE = program_text(__file__, "silent_clients_at_once.py")


@pytest.mark.parametrize("program", [PROGRAM, AT_ONCE], ids=["one", "many at once"])
def test_librdkafka_logs_nothing_while_it_connects_produces_consumes_and_closes(
    program: str,
) -> None:
    with Cluster(brokers=3) as cluster:
        done = subprocess.run(
            [sys.executable, "-c", program, cluster.bootstrap],
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )
    assert (done.returncode, done.stdout, done.stderr) == (0, "done\n", "")
