"""Avro schemas that differ by a number, for tests of the registry's storage."""

from __future__ import annotations

import json

import httpx2


def avro(number: int, fields: int = 1) -> dict[str, object]:
    listed = [{"name": f"field{index}", "type": "long"} for index in range(fields)]
    return {"type": "record", "name": f"Order{number}", "fields": listed}


def register(http: httpx2.Client, subject: str, number: int) -> httpx2.Response:
    return http.post(f"/subjects/{subject}/versions", json={"schema": json.dumps(avro(number))})


def schema_record(number: int, fields: int = 1) -> tuple[bytes, bytes]:
    """Key and value with which another registry stores the id `number` in subject s<number>."""
    named = {"subject": f"s{number}", "version": 1}
    text = json.dumps(avro(number, fields), separators=(",", ":"))
    key = {"keytype": "SCHEMA", **named, "magic": 1}
    value = {**named, "id": number, "schema": text, "deleted": False}
    return json.dumps(key, separators=(",", ":")).encode(), json.dumps(value).encode()
