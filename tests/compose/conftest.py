"""One engine for all tests of this folder, and one stack for those of the group "stack"."""

from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from ottla.tools.local.ports import free_ports
from tests.compose.stack import BROKERS, CONTROLLERS, START, Stack

ENGINE = Path(__file__).with_name("engine.sh")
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


@pytest.fixture(scope="session")
def stack(engine: Mapping[str, str]) -> Iterator[Stack]:
    """The stack, built from the working tree and started as docs/deploy/containers.md says."""
    stack = Stack(f"ottla-test-{os.getpid()}", tuple(free_ports(7)), engine)
    try:
        stack.build()
        started = stack.try_docker(*START, seconds_max=180)
        assert started.returncode == 0, started.stderr + stack.logs()
        yield stack
    finally:
        stack.remove()


@pytest.fixture(scope="session")
def image(engine: Mapping[str, str]) -> Iterator[str]:
    """The name of the image, built from the working tree."""
    stack = Stack(f"ottla-image-{os.getpid()}", tuple(free_ports(7)), engine)
    stack.build()
    yield stack.image
    stack.remove()


@pytest.fixture
def healthy(stack: Stack) -> Stack:
    """The stack with all of its nodes ready, whatever a test before did."""
    stack.wait_ready(*CONTROLLERS, *BROKERS)
    return stack
