"""The stories of listeners on Ottla."""

from __future__ import annotations

import pytest

from ottla.testing import Cluster
from tests.support.app_stories import BROKER_SETTINGS, STORIES, run_selected


@pytest.fixture(scope="module")
def outcomes(request):
    with Cluster(1, settings=BROKER_SETTINGS) as cluster:
        return run_selected(request, cluster.client_config)


@pytest.mark.parametrize("story", STORIES)
def test_listeners(outcomes, story):
    outcomes[story].result()
