"""A process-wide generation counter that invalidates the caches of connections and fetch sessions.

Access rights, quotas, log levels and faults injected by tests change rarely. Connections therefore
cache the decisions that depend on them, in `Route` and `Reader` objects. Each such object stores
the `generation` in which it was computed.

Code that changes one of these inputs must call `invalidate`. In the *checked mode*
(ottla/core/checked.py), cached values are recomputed and compared, which detects a missing call.
"""

from __future__ import annotations

generation = 0
"""The current generation of this process. State of an earlier generation is computed again before
its next use.
"""


def invalidate() -> None:
    global generation
    generation += 1
