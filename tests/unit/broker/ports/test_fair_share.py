import random
from collections import Counter

import pytest

from broker.ports.fair_share import (
    EVICTION_MARGIN_ITEMS,
    FairShareBudget,
    ItemsByOwner,
    fair_share_owner,
)


def test_a_client_without_a_login_counts_for_its_address():
    owners = [fair_share_owner(one, "10.0.0.7") for one in (None, "User:ANONYMOUS", "User:alice")]
    assert owners == ["10.0.0.7", "10.0.0.7", "User:alice"]


def test_the_oldest_item_of_the_largest_owner_yields_after_any_history():
    source, holders, model = random.Random(1), ItemsByOwner(), {}
    for _ in range(3_000):
        item, owner = source.randrange(20), source.choice("aaabc")
        model.pop(item, None)
        if source.random() < 0.5:
            holders.discard(item)
        else:
            holders.add(item, owner)
            model[item] = owner
        counts, largest = Counter(model.values()), [*holders.items_of_largest_owner()]
        assert (len(holders), len(largest)) == (len(model), max(counts.values(), default=0))
        assert largest == [one for one in model if model[one] == model[largest[0]]]
        has_share = len(largest) <= counts[owner] + EVICTION_MARGIN_ITEMS
        assert holders.displaced_by(owner) == (None if has_share else largest[0])


@pytest.mark.parametrize(
    ("limit", "taken"), [(128, [128, 42, 14]), (16, [16, 5, 2]), (4, [4, 1, 0]), (0, [0, 0, 0])]
)
def test_a_greedy_owner_has_the_limit_and_leaves_something_for_the_next(limit, taken):
    budget = FairShareBudget(limit)
    for owner in "abc":
        while budget.allows(owner):
            budget.add(owner)
    assert [budget.amount_of(owner) for owner in "abc"] == taken
    budget.add("a", -limit)
    assert budget.total == sum(taken[1:])
