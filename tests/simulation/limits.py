"""How many processes and seeds the tests of the simulation use."""

from __future__ import annotations

import os

JOBS = min(os.cpu_count() or 1, 4)
SEEDS_MAX = 10
"""A planted bug must be found within this many seeds."""
