"""Asks a running Karapace about each generated pair of schemas.

tests/unit/conformance/test_schema_pairs.py compares Ottla with the recorded verdicts.
"""

import json

from ottla.testing import Cluster
from tests.conformance.schema_pairs import verdicts
from tests.conformance.schema_pairs.pairs import pairs
from tests.support.http.karapace import karapace
from tests.support.http.web import ok
from tests.support.waiting import wait_until


def test_karapace_gives_the_recorded_verdicts(tmp_path):
    with Cluster(brokers=1) as cluster, karapace(cluster, tmp_path) as http:
        subjects = {}

        def accepts(pair):
            if pair.old not in subjects:
                subjects[pair.old] = subject = f"s{len(subjects)}"
                body = {"schemaType": pair.kind, "schema": pair.old}
                ok(http.post(f"/subjects/{subject}/versions", json=body))
            path = f"/compatibility/subjects/{subjects[pair.old]}/versions/1"
            body = {"schemaType": pair.kind, "schema": pair.new}
            response = http.post(path, json=body)
            return None if response.status_code == 500 else ok(response)["is_compatible"]

        def accepted(level):
            wait_until(lambda: http.put("/config", json={"compatibility": level}).is_success)
            return {pair: accepts(pair) for pair in pairs()}

        backward, forward = accepted("BACKWARD"), accepted("FORWARD")
    found = verdicts.by_change(
        {pair: verdicts.level(backward=backward[pair], forward=forward[pair]) for pair in pairs()}
    )
    (result := tmp_path / "verdicts.json").write_text(json.dumps(found, indent=2) + "\n", "utf-8")
    assert found == verdicts.recorded(), f"to record them, copy {result} to {verdicts.RECORDED}"
