"""Compares the sums of Sums.java with the input.

The difference between two consecutive sums of a key is the number that was added. Every number of
the input must appear once under its key, in the order of the input, and once under its remainder.
A store that is restored to a wrong state yields a difference that the input does not have.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable

Pairs = Iterable[tuple[bytes, bytes]]


def differences(inputs: Pairs, outputs: Pairs) -> list[str]:
    """Return a sentence for each key whose sums are wrong."""
    expected: defaultdict[bytes, list[int]] = defaultdict(list)
    for key, number in inputs:
        expected[key].append(int(number))
        expected[b"r%d" % (int(number) % 7)].append(int(number))
    added: defaultdict[bytes, list[int]] = defaultdict(list)
    sums: dict[bytes, int] = {}
    for key, total in outputs:
        added[key].append(int(total) - sums.get(key, 0))
        sums[key] = int(total)
    found = []
    for key in sorted({*expected, *added}):
        lost = Counter(expected[key]) - Counter(added[key])
        extra = Counter(added[key]) - Counter(expected[key])
        if lost or extra:
            found.append(f"{key.decode()}: {lost.total()} numbers lost, {extra.total()} too many")
        elif not key.startswith(b"r") and added[key] != expected[key]:
            found.append(f"{key.decode()}: the numbers were added in another order")
    return found
