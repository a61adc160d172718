"""One random history of a standby. tests/scenarios/mirror/test_standby_histories.py has more."""

import pytest

from tests.support.mirror.histories import check_history
from tests.support.mirror.virtual_clusters import with_two_sites

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", [0])
@with_two_sites
def test_the_clusters_are_equal_or_the_list_names_each_difference(east, west, seed):
    check_history(east, west, seed)
