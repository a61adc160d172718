"""The pipeline of Karapace: each number is an Avro schema, and the output is the topic _schemas."""

from __future__ import annotations

import json

from ottla.tools.local.ports import free_ports
from tests.conformance.frameworks.pipeline import Pipeline, call_http


class Karapace(Pipeline):
    """One schema registry. At the end, each id that it returned must still name its schema."""

    arguments = ("karapace.json",)

    def prepare(self) -> None:
        [port] = free_ports(1)
        self._url = f"http://127.0.0.1:{port}"
        self._ids: dict[int, int] = {}
        settings = {
            "karapace_registry": True,
            "bootstrap_uri": self.bootstrap,
            "host": "127.0.0.1",
            "advertised_hostname": "127.0.0.1",
            "port": port,
            "replication_factor": 3,
            "session_timeout_ms": 6_000,
            "statsd_host": None,
            "log_level": "INFO",
        }
        (self.folder / "karapace.json").write_text(json.dumps(settings), "utf-8")
        self.open_output(self.bootstrap, "_schemas", partitions=1)

    def send(self, number: int) -> bool:
        body = {"schema": json.dumps(_schema(number))}
        if response := call_http("POST", f"{self._url}/subjects/{number}/versions", body):
            self._ids[number] = response["id"]
        return number in self._ids

    def receive(self) -> list[int]:
        keys = [json.loads(key) for key, _ in self.read_records()]
        return [int(key["subject"]) for key in keys if key["keytype"] == "SCHEMA"]

    def check_result(self, sent: int) -> None:
        for number, schema_id in self._ids.items():
            response = call_http("GET", f"{self._url}/schemas/ids/{schema_id}")
            schema = response and json.loads(response["schema"])
            assert schema == _schema(number), f"id {schema_id} does not name schema {number}"


def _schema(number: int) -> dict[str, object]:
    return {"type": "record", "name": f"Order{number}", "fields": [{"name": "id", "type": "long"}]}
