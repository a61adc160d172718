"""One engine for all tests of this folder, and one stack for those of the group "stack"."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping

import pytest

from ottla.tools.local.ports import free_ports
from tests.compose.stack import BROKERS, CONTROLLERS, START, Stack
from tests.support.machine.docker_engine import engine

__all__ = ["engine"]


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
