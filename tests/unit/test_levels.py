"""Levels have names (ottla/core/levels.py)."""

import re

from ottla.core.levels import Level
from tests.support.paths import matching

BARE_NUMBER = re.compile(
    r"(rules_of\(.*?\)|\blevel\b\S*) (>=|<=|==|<|>) [23]\d\b"
    r"|level_too_low_message\([^,]+, \d|level=[23]\d"
)


def test_no_source_compares_a_level_with_a_number():
    for package in ("broker", "controller", "storage", "clients/ottla"):
        for path in matching(f"{package}/**/*.py"):
            assert not BARE_NUMBER.search(path.read_text("utf-8")), path


def test_every_level_up_to_the_latest_has_a_feature():
    named = {value for name, value in vars(Level).items() if name.isupper() and name != "LATEST"}
    assert named == {*range(Level.FIRST, Level.LATEST + 1)}
