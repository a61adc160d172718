import pytest


@pytest.mark.ottla(settings={"num.partitions": 2})
def test_breaks_it(ottla_clean_cluster):
    ottla_clean_cluster.kill(1)


def test_unit():
    pass
