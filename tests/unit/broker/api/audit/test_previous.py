"""The values that a change has replaced, from the broker's entries to the reader's output."""

from __future__ import annotations

import json
from typing import Any

import pytest

from broker.api.audit.changes import CHANGE_SPECS, changed_resources
from broker.api.audit.entry import AuditEntry
from broker.api.audit.previous import with_previous_offsets
from broker.api.audit.series import EVENTS_WITH_OWN_LINE_MAX, EventSeries
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import offset_commit_request, offset_commit_response
from ottla.protocol.messages.elect_leaders_request import ElectLeadersRequest
from ottla.protocol.messages.elect_leaders_response import ElectLeadersResponse
from ottla.tools.audit.entries import Search, ShownEntry
from ottla.tools.audit.undo import Undo, UndoCollector


def entry(api: str, kind: str, name: str, change: Any, error: int = 0) -> AuditEntry:
    return AuditEntry("User:a", "ottla", "h", "L", api, None, kind, name, error, change=change)


def reset(previous: dict[int, int], codes: list[int], offset: int = 0) -> list[AuditEntry]:
    """Return the entries of a reset in "orders", whose partitions have these error codes."""
    partitions = [
        offset_commit_request.OffsetCommitRequestPartition(index, offset)
        for index in range(len(codes))
    ]
    topic = offset_commit_request.OffsetCommitRequestTopic("orders", partitions=partitions)
    request = offset_commit_request.OffsetCommitRequest("billing", topics=[topic])
    results = [
        offset_commit_response.OffsetCommitResponsePartition(index, code)
        for index, code in enumerate(codes)
    ]
    response = offset_commit_response.OffsetCommitResponse(
        topics=[offset_commit_response.OffsetCommitResponseTopic("orders", partitions=results)]
    )
    changes = changed_resources(CHANGE_SPECS[ApiKey.OFFSET_COMMIT], request, response, 0)
    offsets = {("orders", index): value for index, value in previous.items()}
    return [
        entry("OFFSET_COMMIT", "GROUP", "billing", changed.change, changed.error)
        for changed in with_previous_offsets(offsets, "7-1", changes)
        if not changed.error
    ]


def undos(entries: list[AuditEntry]) -> list[Undo | None]:
    collector = UndoCollector()
    return [collector.add(json.loads(one.line(0, 1))) for one in entries]


def check_sentence(line: bytes, ending: str) -> None:
    assert ShownEntry.parse(line).sentence.endswith(ending)
    assert all(Search(word).matches(line) for word in ending.split())


def test_a_reset_is_undone_in_the_partitions_that_it_changed() -> None:
    entries = reset({0: 5, 2: 9}, [0, 0, ErrorCode.OFFSET_METADATA_TOO_LARGE])
    assert undos(entries) == [Undo("billing", {("orders", 0): 5, ("orders", 1): None})]
    check_sentence(entries[0].line(0, 1), "0 from 5 to 0, orders partition 1 from none to 0.")


def test_a_large_reset_is_undone_only_with_all_its_entries() -> None:
    entries = reset({index: index for index in range(250)}, [0] * 250)
    whole = Undo("billing", {("orders", index): index for index in range(250)})
    assert undos(entries) == [None, None, whole]
    assert undos([entries[0], entries[0], entries[2]]) == [None] * 3


@pytest.mark.parametrize(
    "fields",
    [
        {"count": 2},
        {"resource_name": "g" * 1_000 + "…"},
        {"change": "too long for this log"},
        {
            "change": {
                "previous_offsets": {"a:1=2,": {"0": 1}},
                "request": {"id": "", "partition_count": 1},
            }
        },
    ],
)
def test_a_merged_shortened_or_forged_entry_is_not_undone(fields: dict[str, Any]) -> None:
    assert UndoCollector().add(json.loads(reset({0: 5}, [0])[0].line(0, 1)) | fields) is None


def test_a_series_keeps_the_offsets_before_its_first_joined_event() -> None:
    series = EventSeries()
    for offset in range(EVENTS_WITH_OWN_LINE_MAX + 3):
        series.join(reset({0: offset}, [0], offset + 1)[0], 0)
    check_sentence(series.end_period(1)[0], "orders partition 0 from 5 to 8.")


def test_settings_are_shown_with_their_previous_values() -> None:
    change = {
        "configs": [{"name": "retention.ms", "value": "3600000"}, {"name": "a", "value": "b"}],
        "previous_configs": {"retention.ms": "-1", "segment.bytes": str(2**30)},
    }
    check_sentence(
        entry("ALTER_CONFIGS", "TOPIC", "orders", change).line(0, 1),
        "retention.ms from unlimited to 1 h, a=b, segment.bytes unset (was 1 GiB).",
    )


def test_an_election_that_no_partition_needs_is_no_change() -> None:
    spec, request = CHANGE_SPECS[ApiKey.ELECT_LEADERS], ElectLeadersRequest(topic_partitions=None)
    assert [*changed_resources(spec, request, ElectLeadersResponse(), 0)] == []
