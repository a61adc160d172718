"""A group recovers from any damaged batch of its log that an operator has given up."""

import pytest

from ottla.core.errors import ProtocolError
from tests.support.coordinators.consumer_driver import ConsumerDriver


@pytest.mark.parametrize("lost", range(9))
@pytest.mark.parametrize("is_static", [False, True])
def test_the_last_member_receives_all_partitions(lost, is_static):
    driver, known, batches = ConsumerDriver(), {}, []
    driver.carried_out = lambda: None

    def beat(member):
        size, instance_id = len(driver.log), member if is_static else None
        member_epoch, owned = known.pop(member, (0, frozenset()))
        result = driver.responses[driver.consumer_beat(member, member_epoch, owned, instance_id)]
        if not isinstance(result, ProtocolError):
            owned = owned if result.assignment is None else result.assignment
            known[member] = result.member_epoch, owned
        batches.append(slice(size, len(driver.log)))

    for member in "abaabcaac":
        beat(member)
    del driver.log[batches[lost]]
    driver.reload()
    for _ in range(8):
        driver.advance(driver.settings.consumer_session_timeout_ms // 4)
        beat("a")
        beat("a")
    assert len(known["a"][1]) == 6
