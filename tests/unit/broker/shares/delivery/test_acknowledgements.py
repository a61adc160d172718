from __future__ import annotations

from typing import Any

import pytest

from broker.shares.delivery.acknowledgements import (
    ACKNOWLEDGE_TYPES_MAX,
    AcknowledgeType,
    parse_acknowledgements,
)
from ottla.core.errors import ProtocolError
from ottla.protocol.messages.share_fetch_request import (
    AcknowledgementBatch,
)

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


def test_equal_neighbours_become_one_range() -> None:
    batches = [AcknowledgementBatch(3, 6, [1, 1, 0, 4]), AcknowledgementBatch(9, 2**62, [3])]
    assert parse_acknowledgements(batches, has_renewals=True) == [
        (3, 4, ACCEPT),
        (5, 5, GAP),
        (6, 6, RENEW),
        (9, 2**62, REJECT),
    ]


@pytest.mark.parametrize(
    "batches",
    [
        [(-1, 0, [1])],
        [(2, 1, [1])],
        [(0, 1, [1]), (1, 2, [1])],
        [(0, 0, [])],
        [(0, 2, [1, 1])],
        [(0, 0, [5])],
        [(0, 0, [-1])],
        [(0, 0, [RENEW])],
        [(0, ACKNOWLEDGE_TYPES_MAX, [1] * (ACKNOWLEDGE_TYPES_MAX + 1))],
    ],
)
def test_malformed_batches_are_refused(batches: list[Any]) -> None:
    with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
        parse_acknowledgements([AcknowledgementBatch(*one) for one in batches], has_renewals=False)
