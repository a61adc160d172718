"""Every request of a link fits the API versions of Kafka's releases. An Ottla imitates them."""

from __future__ import annotations

import pytest

from tests.support.kafka.api_versions import RELEASES, served_by
from tests.support.kafka.proxy import KafkaProxy
from tests.support.mirror.moving_in import move_in


@pytest.mark.parametrize("release", RELEASES)
def test_a_link_sends_only_what_its_source_serves(mirror_pair, release):
    source = mirror_pair.source
    with KafkaProxy(source.bootstrap, served_by(release)) as proxy:
        move_in(source.observer, proxy, mirror_pair.target, source.fresh_topic(partitions=2))
    assert not proxy.unserved
