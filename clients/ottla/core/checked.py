"""The checked mode, in which a node verifies the state that it has resolved in advance.

Logs, partitions and connections keep the answers to questions that rarely change, such as "may this
client write here?". A missed invalidation would leave a stale answer. With the environment variable
CHECK_OTTLA_STATE=1, each use computes the answer anew and compares.

The mode only adds assertions. It never changes which branch runs, and never renews the kept state.
Otherwise the tests would not run the code that users run (tests/unit/test_checked_mode.py).
"""

from __future__ import annotations

import os
from typing import Final

from ottla.core.checks import check

VARIABLE: Final = "CHECK_OTTLA_STATE"
"""The variable that turns the mode on. It lacks the prefix OTTLA_, which marks settings."""

is_on = os.environ.get(VARIABLE) == "1"


def compare(subject: object, kept: object, computed: object) -> None:
    """Raise InvariantError if the state that `subject` has kept is stale."""
    check(kept == computed, "stale state", subject=subject, kept=kept, computed=computed)
