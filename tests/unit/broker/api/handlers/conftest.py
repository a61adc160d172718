from __future__ import annotations

import pytest

from tests.support.broker.fake_broker import FakeBroker


@pytest.fixture
def fake_broker() -> FakeBroker:
    return FakeBroker()
