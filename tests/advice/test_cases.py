"""Each case in cases/ breaks real nodes, and the printed advice must lead out (rule 63)."""

import os

import pytest

from tests.advice.case import all_cases
from tests.advice.literal_operator import Operator
from tests.advice.local_site import LocalSite
from tests.advice.real_site import RealSite

SEED = int(os.environ.get("ADVICE_SEED") or 0)


@pytest.mark.parametrize(
    "case", [pytest.param(case, id=case.name, marks=case.marks) for case in all_cases()]
)
def test_the_advice_leads_to_a_healthy_cluster(case, tmp_path):
    site = (LocalSite if case.setup.local else RealSite)(case.draw_setup(SEED), tmp_path)
    with site.started():
        case.cause(site)
        operator = Operator(site, case.kinds)
        operator.work()
    print(site.setup, *operator.diary, sep="\n")
    assert operator.seen_kinds.issuperset(case.kinds)
