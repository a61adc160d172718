"""confluent-kafka-python's own tests of the schema registry pass against Ottla.

Its packages lack the tests. Set OTTLA_CONFLUENT_KAFKA_PYTHON to a checkout of its repository, for
example at the tag v2.15.0.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from ottla.testing import Cluster

VARIABLE = "OTTLA_CONFLUENT_KAFKA_PYTHON"
SECONDS_MAX = 380


@pytest.mark.skipif(not os.environ.get(VARIABLE), reason=f"{VARIABLE} names no checkout")
@pytest.mark.parametrize("client", ["_sync", "_async"])
def test_the_registry_tests_of_confluent_kafka_python_pass(client):
    with Cluster(1) as cluster:
        done = subprocess.run(
            [
                *(sys.executable, "-m", "pytest", f"tests/integration/schema_registry/{client}"),
                *("-q", "--tb=short", "-c", os.devnull, "--rootdir=.", "--asyncio-mode=auto"),
                *("-p", "on_ottla", "-p", "pytest_asyncio.plugin", "-p", "no:cacheprovider"),
                # One case demands the status 500 of a fault in Confluent's release 7.0.1.
                *("-k", "not kafka_cluster_cp_7_0_1"),
            ],
            cwd=os.environ[VARIABLE],
            env={
                **os.environ,
                "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
                "PYTHONPATH": str(Path(__file__).with_name("confluent_suite")),
                "BROKERS": cluster.bootstrap,
                "SR_URL": f"http://{cluster.http_address(1)}",
            },
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )
    sys.stdout.write(done.stdout + done.stderr)
    assert done.returncode == 0
    assert int(re.findall(r"(\d+) passed", done.stdout)[-1]) >= 50
