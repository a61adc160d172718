"""One round of a campaign with a mistake of an operator; `make chaos` has all kinds."""

from __future__ import annotations

from ottla.testing import Cluster
from tests.chaos.campaign import SETTINGS, Campaign
from tests.chaos.report import summary

SEED = 4
"""All three nodes start without their volumes, and get them back one after the other."""
SECONDS_MAX = 120.0


def test_nothing_is_lost_when_all_nodes_start_with_empty_directories_under_load() -> None:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        campaign = Campaign(cluster, SEED, say=print)
        result = campaign.run(SECONDS_MAX, ["empty directories"], rounds_max=1)
    assert [injury.nodes for injury in campaign.driver.injuries] == [{1, 2, 3}]
    assert result.is_clean, summary(result)
