"""The fixture `engine`: a Docker engine for the tests that run containers."""

from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.support.paths import ROOT

ENGINE = ROOT / "tests/compose/engine.sh"
ENGINE_SECONDS_MAX = 600.0


@contextlib.contextmanager
def _locked(name: str, mode: int) -> Iterator[None]:
    with open(Path(tempfile.gettempdir(), f"ottla-engine-{os.getuid()}-{name}"), "a") as file:
        fcntl.flock(file, mode)
        yield


@pytest.fixture(scope="session")
def engine() -> Iterator[Mapping[str, str]]:
    """The variables that lead to a Docker engine: a running one, or one of these tests' own.

    The workers of a run share the engine. The last worker that ends stops it.
    """
    try:
        with _locked("users", fcntl.LOCK_SH):
            with _locked("start", fcntl.LOCK_EX):
                started = subprocess.run(
                    [str(ENGINE), "up"],
                    capture_output=True,
                    text=True,
                    timeout=ENGINE_SECONDS_MAX,
                    check=False,
                )
            assert started.returncode == 0, started.stderr
            yield dict(line.split("=", 1) for line in started.stdout.splitlines())
    finally:
        with contextlib.suppress(BlockingIOError), _locked("users", fcntl.LOCK_EX | fcntl.LOCK_NB):
            subprocess.run([str(ENGINE), "down"], timeout=60, check=True, capture_output=True)
