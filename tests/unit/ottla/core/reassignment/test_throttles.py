from __future__ import annotations

from ottla.core.reassignment.throttles import LISTS, ListEntries, entries_of

LEADERS, FOLLOWERS = LISTS


def test_the_entries_of_partitions() -> None:
    lists = {"t": {LEADERS: "0:1,1:1,10:2", FOLLOWERS: "*"}, "u": {FOLLOWERS: "1:4"}}
    assert entries_of({("t", 1), ("u", 0)}, lists) == [ListEntries("t", LEADERS, ("1:1",))]
