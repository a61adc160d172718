"""The HTTP API does what its OpenAPI document says, as schemathesis sees it."""

import subprocess
import sys

from ottla.testing import Cluster
from tests.support.examples import examples
from tests.support.http import web

CONFIG = """
# A request may ask to wait 10 s for records.
[checks]
max_response_time = 60

# 422: the request fits the document, and the cluster refuses it, such as an unknown setting.
[checks.positive_data_acceptance]
expected-statuses = ["2xx", "404", "409", "413", "422"]

# These would wait for records, or keep a stream open.
[parameters]
"query.idle" = 0.01
"query.wait" = 0
"body.wait" = 0
"""


def test_schemathesis_finds_no_fault(tmp_path):
    (tmp_path / "schemathesis.toml").write_text(CONFIG)
    # A producer would create a deleted topic again, which schemathesis takes for a fault.
    settings = {"auto.create.topics.enable": False}
    with Cluster(brokers=1, settings=settings) as cluster, web.client(cluster) as http:
        web.ok(http.post("/v1/topics", json={"name": "orders"}))
        web.ok(http.post("/v1/topics/orders/records", content=b'{"id": 1}'))
        done = subprocess.run(
            [
                *(sys.executable, "-m", "schemathesis.cli", "run", "--checks=all", "--seed=1"),
                "--request-timeout=60",
                f"--max-examples={examples(15, 300)}",
                f"{http.base_url}/openapi.json",
            ],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout[-20_000:] + done.stderr
        web.check_no_errors(cluster)
