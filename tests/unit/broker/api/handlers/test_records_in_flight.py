from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers.describe_configs import ShareInFlightConfigEntries
from broker.api.security.access import Operation
from ottla.core.errors import ProtocolError
from ottla.protocol.extensions.in_flight import (
    ENTRIES_PER_REQUEST_MAX,
    PREFIX,
    InFlight,
    entry_name,
)
from tests.support.broker.authorizer import Refusing

LED = entry_name("jobs", 0)


def entries(*refused: tuple[Operation, str]) -> ShareInFlightConfigEntries:
    """The broker leads partition 0 and follows partition 1."""
    replicas = {("jobs", i): SimpleNamespace(is_leader=i == 0, topic_id=b"") for i in range(2)}
    services: Any = SimpleNamespace(
        authorizer=Refusing(*refused),
        replicas=SimpleNamespace(maybe_partition=lambda *partition: replicas.get(partition)),
        shares=SimpleNamespace(opened=None),
    )
    session: Any = object()
    return ShareInFlightConfigEntries(services, session)


def test_only_partitions_that_the_broker_leads_have_an_entry() -> None:
    others = ["jobs.1", "jobs.2", "jobs", "jobs.-1", "jobs.²", "jobs." + "0" * 5_000, ""]
    (entry,) = entries().of_group("g", [LED, *(PREFIX + name for name in others)])
    assert (entry.name, entry.read_only) == (LED, True)
    assert InFlight.decode(entry.value or "") == InFlight(0, None)


@pytest.mark.parametrize("name", ["g", "jobs"])
def test_an_entry_needs_describe_on_the_group_and_the_topic(name: str) -> None:
    assert entries((Operation.DESCRIBE, name)).of_group("g", [LED]) == []


def test_the_limit_applies_to_all_groups_of_a_request_together() -> None:
    request = entries()
    assert request.of_group("g", [LED] * ENTRIES_PER_REQUEST_MAX)
    with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
        request.of_group("h", [LED])
