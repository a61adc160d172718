import os
import pathlib

import pytest


def test_crashes(ottla_cluster):
    os._exit(1)


@pytest.mark.parametrize("number", range(6))
def test_it(ottla_cluster, ottla_topic, worker_id, number):
    ottla_cluster.send(ottla_topic, number)
    assert ottla_cluster.wait_for_record(ottla_topic).value == number
    with pytest.raises(Exception, match="use the fixture ottla_clean_cluster"):
        ottla_cluster.kill(1)
    pathlib.Path(f"{worker_id}.port").write_text(ottla_cluster.bootstrap.split(":")[1])
