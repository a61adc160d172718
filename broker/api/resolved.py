"""The one way to invalidate what connections and fetch sessions have resolved in advance.

Rights, quotas, log levels and the faults of tests change rarely. A connection therefore keeps what
follows from them (`Route`, `Reader`), together with the `generation` in which it was computed.
Whatever changes one of them calls `invalidate`. The checked mode (ottla/core/checked.py) finds a
missing call.
"""

from __future__ import annotations

generation = 0
"""The current generation of this process. State of an earlier generation is computed again before
its next use.
"""


def invalidate() -> None:
    global generation
    generation += 1
