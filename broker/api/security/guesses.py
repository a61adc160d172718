"""Slows down clients that guess passwords, and never refuses a right password.

The broker delays its response to a login, equally for a right and a wrong password. If only
failures were delayed, an attacker could treat any slow response as a failure, and try the next
password without waiting.

There are three failure counters. Each allows some *free* failures, which cause no delay:

| failures are counted by | free | slows down |
|---|---|---|
| address and user | 5 | that user at that address |
| address | 20 | other names at that address |
| user | 20 | that user at other addresses |

The last two counters do not delay a user who has logged in from that address before. A successful
login lowers no counter, because the real user's logins would otherwise give an attacker more free
attempts. This module reads no clock.
"""

from __future__ import annotations

import ipaddress
from collections import OrderedDict
from typing import Final

DELAY_MS_MAX: Final = 3_000
"""The longest delay."""
KNOWN_PAIR_DELAY_MS_MAX: Final = 1_000
"""The longest delay for a user who has logged in from that address before.

Clients that are set up for a quick failover give up a new connection after 3 s. They must get in
while another program at their address retries an old password.
"""
FAILURE_DECAY_MS: Final = 10_000
"""Each count falls by one in this time."""
DELAY_DOUBLINGS_MAX: Final = 8
KEYS_MAX: Final = 10_000
"""The most keys in each table. The key that was unused for the longest time is forgotten."""


def _put_in_lru_table[Value](table: OrderedDict[int, Value], key: int, value: Value) -> None:
    table[key] = value
    table.move_to_end(key)
    if len(table) > KEYS_MAX:
        table.popitem(last=False)


class _FailureCounts:
    """Counts that fall with time. Each is stored as the time at which it reaches 0."""

    def __init__(self, free: int) -> None:
        self._free = free
        self._zero_ms: OrderedDict[int, int] = OrderedDict()

    def delay_doublings(self, key: int, now_ms: int) -> int:
        """Return how often the base delay is doubled for this key, or 0 for no delay."""
        # The current number of failures: the time until it is 0, in decay periods, rounded up.
        count = -((now_ms - self._zero_ms.get(key, now_ms)) // FAILURE_DECAY_MS)
        return max(count + 1 - self._free, 0)

    def add(self, key: int, now_ms: int) -> None:
        zero_ms = max(self._zero_ms.get(key, now_ms), now_ms) + FAILURE_DECAY_MS
        latest_ms = now_ms + (self._free + DELAY_DOUBLINGS_MAX - 1) * FAILURE_DECAY_MS
        _put_in_lru_table(self._zero_ms, key, min(zero_ms, latest_ms))


class PasswordGuessLimiter:
    """Counts the wrong passwords on all listeners of a broker and over HTTP, and delays logins."""

    def __init__(self) -> None:
        self._by_pair = _FailureCounts(free=5)
        self._by_address = _FailureCounts(free=20)
        self._by_user = _FailureCounts(free=20)
        # The hashes of the (address, user) pairs that have logged in successfully.
        self._known_pairs: OrderedDict[int, None] = OrderedDict()

    def delay_ms(self, host: str, user: str, *, is_right: bool, now_ms: int, base_ms: int) -> int:
        """Record the result of a password check, and return how long to delay the response.

        The delay is 0 while failures are free. After that, it is `base_ms` doubled for each further
        failure, up to `DELAY_MS_MAX` or `KNOWN_PAIR_DELAY_MS_MAX`.
        """
        network = _network_key(host)
        # The keys are hashes, so that a client cannot use up memory with long user names.
        pair = hash((network, user))
        counts = [
            (self._by_pair, pair),
            (self._by_address, hash(network)),
            (self._by_user, hash(user)),
        ]
        is_known = pair in self._known_pairs
        delaying_counts = counts[:1] if is_known else counts
        delay_ms_max = KNOWN_PAIR_DELAY_MS_MAX if is_known else DELAY_MS_MAX
        doublings = max(failures.delay_doublings(key, now_ms) for failures, key in delaying_counts)
        if is_right:
            _put_in_lru_table(self._known_pairs, pair, None)
        else:
            for failures, key in counts:
                failures.add(key, now_ms)
        return min(base_ms << doublings, delay_ms_max) if doublings else 0


def _network_key(host: str) -> str:
    """Return the key by which an address is counted. For IPv6 it is the /64, which one client often
    has entirely.
    """
    try:
        address = ipaddress.IPv6Address(host)
    except ValueError:
        return host
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    prefix = int(address) >> 64
    return str(prefix)
