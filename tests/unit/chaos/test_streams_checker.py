"""The checker of `make streams` notices every kind of wrong sum."""

from __future__ import annotations

import pytest

from tests.chaos.streams.checker import differences


@pytest.mark.parametrize(
    ("sums", "found"),
    [
        ([1, 9], []),
        ([1], ["k: 1 numbers lost, 0 too many"]),
        ([1, 9, 17], ["k: 0 numbers lost, 1 too many"]),
        ([1, 8], ["k: 1 numbers lost, 1 too many"]),  # the store has lost its state
        ([8, 9], ["k: the numbers were added in another order"]),
    ],
)
def test_only_the_sums_of_the_input_pass(sums: list[int], found: list[str]) -> None:
    outputs = [(b"r1", b"8"), (b"r1", b"9"), *((b"k", b"%d" % total) for total in sums)]
    assert differences([(b"k", b"1"), (b"k", b"8")], outputs) == found
