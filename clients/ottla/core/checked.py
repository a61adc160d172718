"""The checked mode, in which a node verifies its cached state on every use.

Logs, partitions and connections cache results that rarely change, such as whether a client may
write to a topic. A missed invalidation would leave a stale result. With the environment variable
CHECK_OTTLA_STATE=1, each use computes the result again and compares it with the cache.

The mode only adds assertions. It never changes which branch runs, and never refreshes the cache.
Otherwise the tests would not run the code that users run (tests/unit/test_checked_mode.py).
"""

from __future__ import annotations

import os
from typing import Final

from ottla.core.checks import check

CHECKED_MODE_VARIABLE: Final = "CHECK_OTTLA_STATE"
"""The variable that turns the mode on. It lacks the prefix OTTLA_, which marks settings."""

is_on = os.environ.get(CHECKED_MODE_VARIABLE) == "1"


def compare(subject: object, kept: object, computed: object) -> None:
    """Raise InvariantError if the cached value `kept` differs from the newly `computed` value."""
    check(kept == computed, "stale state", subject=subject, kept=kept, computed=computed)
