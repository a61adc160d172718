"""Which topics receive dead letters."""

from types import SimpleNamespace

import pytest

from broker.shares.delivery.dead_letters.destination import ENABLE, DeadLetterNotAllowed, find_topic
from controller.metadata.mirror_state import MirrorState
from controller.metadata.state import TOPIC, ConfigsChanged
from tests.unit.controller.mirror_states import mirrored, set_state


def test_a_mirrored_topic_receives_none_until_its_promotion():
    cluster, settings = mirrored(), SimpleNamespace(topic_prefix="")
    cluster.state.replay(ConfigsChanged(TOPIC, "t", {ENABLE: "true"}))
    with pytest.raises(DeadLetterNotAllowed, match="read-only copy"):
        find_topic(cluster.state, settings, "t")
    set_state(cluster, MirrorState.PROMOTED)
    assert find_topic(cluster.state, settings, "t").name == "t"
