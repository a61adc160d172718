"""Tombstones and values come back as they were written (values: test_heartbeat)."""

from __future__ import annotations

import pytest

from broker.coordinators.groups.consumer.records import (
    CONSUMER,
    FORMAT,
    ClassicMemberState,
    RegexRecord,
    StoredRegex,
    StoredSubscriber,
)
from broker.coordinators.groups.modern.records import (
    CurrentAssignmentRecord,
    EpochRecord,
    MemberRecord,
    ModernRecord,
    StoredEpoch,
    TargetAssignmentRecord,
    TargetEpochRecord,
)


@pytest.mark.parametrize(
    "record",
    [
        EpochRecord("g", None, CONSUMER),
        EpochRecord("g", StoredEpoch(7, 5), CONSUMER),
        RegexRecord("g", "a.*", None),
        RegexRecord("g", "a.*", StoredRegex(("ab", "ac"), 3, 9)),
        MemberRecord(
            "g",
            "m",
            StoredSubscriber(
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
            CONSUMER,
        ),
        MemberRecord("g", "m", None, CONSUMER),
        TargetEpochRecord("g", None, CONSUMER),
        TargetAssignmentRecord("g", "m", None, CONSUMER),
        CurrentAssignmentRecord("g", "m", None, CONSUMER),
    ],
)
def test_round_trip(record: ModernRecord) -> None:
    assert FORMAT.decode(*FORMAT.encode(record)) == record
