import pytest


@pytest.mark.ottla(settings={"auto.create.topics.enable": False})
def test_marked(cluster):
    with pytest.raises(Exception, match="does not exist"):
        cluster.send("orders", 1)


def test_not_marked(cluster):
    assert cluster.send("orders", 1, partition=2).partition == 2
