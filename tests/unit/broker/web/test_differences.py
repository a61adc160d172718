"""The differences between two versions of a schema."""

import random

import pytest

from broker.web.console.differences import diff_lines


def test_each_side_can_be_read_from_the_differences():
    choose = random.Random(1)
    for _ in range(200):
        old, new = (choose.choices("abc", k=choose.randrange(12)) for _ in range(2))
        lines = diff_lines(old, new)
        if old != new:
            assert [one.text for one in lines if one.kind != "added"] == old
            assert [one.text for one in lines if one.kind != "removed"] == new


@pytest.mark.parametrize("count", [100, 50_000])
def test_lines_far_from_a_change_are_skipped(count):
    old = [*map(str, range(count))]
    lines = diff_lines(old, [*old[:50], "new", *old[50:]])
    assert [one.kind for one in lines if one.kind != "same"] == ["skipped", "added", "skipped"]
