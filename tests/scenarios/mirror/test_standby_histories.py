"""Random histories of a cluster and its standby, on virtual time."""

import pytest

from tests.support.mirror.histories import check_history
from tests.support.mirror.virtual_clusters import with_two_sites


@pytest.mark.parametrize("seed", range(1, 16))
@with_two_sites
def test_the_clusters_are_equal_or_the_list_names_each_difference(east, west, seed):
    check_history(east, west, seed)
