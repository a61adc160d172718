"""The fixture `user`: a shell in an empty folder, whose clusters are deleted after the test."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.shell import (
    User,
)


@pytest.fixture
def user(tmp_path: Path) -> Iterator[User]:
    user = User(tmp_path)
    yield user
    for state in tmp_path.glob("*/cluster.json"):
        user.ottla("down", "--delete", "--data", str(state.parent))
