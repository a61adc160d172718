"""Tombstones and values come back as they were written (values: test_heartbeat)."""

from __future__ import annotations

import pytest

from broker.coordinators.groups.consumer.records import (
    CONSUMER_GROUP_TYPE,
    RECORD_FORMAT,
    ClassicMemberState,
    RegexRecord,
    ResolvedRegex,
    StoredMemberMetadata,
)
from broker.coordinators.groups.modern.records import (
    CurrentAssignmentRecord,
    GroupEpochRecord,
    MemberRecord,
    ModernRecord,
    StoredGroupEpoch,
    TargetAssignmentRecord,
    TargetEpochRecord,
)


@pytest.mark.parametrize(
    "record",
    [
        GroupEpochRecord("g", None, CONSUMER_GROUP_TYPE),
        GroupEpochRecord("g", StoredGroupEpoch(7, 5), CONSUMER_GROUP_TYPE),
        RegexRecord("g", "a.*", None),
        RegexRecord("g", "a.*", ResolvedRegex(("ab", "ac"), 3, 9)),
        MemberRecord(
            "g",
            "m",
            StoredMemberMetadata(
                "i",
                "r",
                "c",
                "/h",
                ("t",),
                5,
                None,
                "a.*",
                ClassicMemberState(6_000, (("range", b"x"),)),
            ),
            CONSUMER_GROUP_TYPE,
        ),
        MemberRecord("g", "m", None, CONSUMER_GROUP_TYPE),
        TargetEpochRecord("g", None, CONSUMER_GROUP_TYPE),
        TargetAssignmentRecord("g", "m", None, CONSUMER_GROUP_TYPE),
        CurrentAssignmentRecord("g", "m", None, CONSUMER_GROUP_TYPE),
    ],
)
def test_round_trip(record: ModernRecord) -> None:
    assert RECORD_FORMAT.decode(*RECORD_FORMAT.encode(record)) == record
