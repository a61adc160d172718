"""How many examples a property test tries, by Hypothesis profile.

    ottla         `make unit`: the number that the test states
    ottla-quick   `make test` and `make quick`: a tenth of it
    ottla-long    `make campaign WHAT=property-long`: 10,000 for each state machine

The first two try the same examples each time, so that a failure is the fault of a change. No
example fails for taking long, because that depends on how busy the machine is.
"""

from __future__ import annotations

from functools import cache

from hypothesis import HealthCheck, settings
from hypothesis.internal import reflection
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants

QUICK_PROFILE = "ottla-quick"
LONG_PROFILE = "ottla-long"
EXAMPLES_LONG = 10_000
_EXAMPLES_MIN = 2
"""The first example of Hypothesis is always the simplest one."""

_UNTIMED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])

settings.register_profile("ottla", _UNTIMED, derandomize=True)
settings.register_profile(QUICK_PROFILE, settings.get_profile("ottla"), max_examples=10)
settings.register_profile(LONG_PROFILE, _UNTIMED, max_examples=EXAMPLES_LONG)
settings.load_profile("ottla")


def is_quick() -> bool:
    """Whether this is a run of `make test` or `make quick`."""
    return settings.get_current_profile_name() == QUICK_PROFILE


def examples(count: int, long: int = EXAMPLES_LONG) -> int:
    """The number of examples or seeds for a test that tries `count` in `make unit`."""
    if is_quick():
        return max(count // 10, _EXAMPLES_MIN)
    return long if settings.get_current_profile_name() == LONG_PROFILE else count


def _local_constants() -> Constants:
    """Hypothesis parses all loaded modules, and draws their constants too. That takes seconds, and
    the examples then depend on which other tests run. Only the long profile does it."""
    is_long = settings.get_current_profile_name() == LONG_PROFILE
    return _scan_modules() if is_long else _NO_CONSTANTS


_NO_CONSTANTS = Constants()
_scan_modules, providers._get_local_constants = providers._get_local_constants, _local_constants
# Hypothesis tokenizes the source of a test for each of its parameters, to derive a seed.
reflection._clean_source = cache(reflection._clean_source)
