"""The interface of the log, and the errors that clients receive for failed appends."""

from __future__ import annotations

import inspect

import pytest

from broker.coordinators.runtime.replicated_partition import (
    ReplicatedPartition,
    to_coordinator_error,
)
from broker.replication.partition import Partition
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.coordinators.memory_partition import MemoryPartition


def _typed(real: Partition, twin: MemoryPartition) -> tuple[ReplicatedPartition, ...]:
    return real, twin


@pytest.mark.parametrize("name", ["append", "wait_committed", "read"])
def test_the_calls_take_the_same_arguments(name: str) -> None:
    asked = inspect.signature(getattr(ReplicatedPartition, name)).parameters
    for kind in (Partition, MemoryPartition):
        taken = inspect.signature(getattr(kind, name)).parameters
        assert list(taken)[: len(asked)] == list(asked)
        # What others may ask of a partition beyond it, coordinators leave out.
        for more in taken.keys() - asked.keys():
            assert taken[more].default is not inspect.Parameter.empty


@pytest.mark.parametrize(
    ("code", "told"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_append_errors_become_a_coordinators(code: ErrorCode, told: ErrorCode) -> None:
    assert to_coordinator_error(ProtocolError(code)).code is told


def test_other_failures() -> None:
    assert to_coordinator_error(OSError("disk")).code is ErrorCode.NOT_COORDINATOR
    assert to_coordinator_error(KeyError("bug")).code is ErrorCode.UNKNOWN_SERVER_ERROR
