"""Clients of the HTTP API and of the console, without a browser."""

from __future__ import annotations

import html
import json
import re
import subprocess
from collections.abc import Iterator

import httpx2

from ottla.testing import Cluster

SECONDS_MAX = 30.0


def client(cluster: Cluster, node_id: int = 1, **options) -> httpx2.Client:
    options.setdefault("base_url", f"http://{cluster.http_address(node_id)}")
    return httpx2.Client(timeout=SECONDS_MAX, trust_env=False, **options)


def ok(response: httpx2.Response):
    """The JSON of a response that must have succeeded."""
    assert response.is_success, (response.status_code, response.text)
    return response.json() if response.content else None


def problem(response: httpx2.Response, status: int) -> str:
    """The sentence of a response that must have failed with `status`."""
    assert response.status_code == status, response.text
    assert response.headers["content-type"] == "application/problem+json"
    assert response.json()["status"] == status
    return response.json()["detail"]


def read_all(http: httpx2.Client, topic: str, **query) -> list[dict]:
    records, cursor = [], "earliest"
    while True:
        params = {"from": cursor, "limit": 1000, **query}
        found = ok(http.get(f"/v1/topics/{topic}/records", params=params))
        if not found["records"]:
            return records
        records += found["records"]
        cursor = found["next"]


def events(response: httpx2.Response) -> Iterator[dict]:
    """Server-sent events that have data, which is parsed."""
    event: dict = {}
    for line in response.iter_lines():
        name, _, value = line.partition(": ")
        if line:
            event[name] = value
            continue
        if "data" in event:
            yield {**event, "data": json.loads(event["data"])}
        event = {}


def text_of(page: httpx2.Response) -> str:
    """What a reader sees of a page of the console."""
    main = page.text.partition("<main")[2].partition(">")[2]
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", main)).split())


def token_of(page: httpx2.Response) -> str:
    return re.findall(r'name="token" value="(\w+)"', page.text)[0]


def log_in(http: httpx2.Client, user: str, password: str) -> httpx2.Response:
    form = {"token": token_of(http.get("/console/login")), "user": user, "password": password}
    return http.post("/console/login", data=form)


def check_no_errors(cluster: Cluster) -> None:
    """No request has failed with an exception."""
    for node_id in cluster.node_ids:
        log = cluster.log(node_id)
        assert "Traceback" not in log, log[log.index("Traceback") - 300 :][:5000]


def processes_of(pid):
    """The ids of the running web processes whose parent is `pid`."""
    table = subprocess.check_output(["ps", "-wwAo", "pid=,ppid=,args="], text=True)
    rows = (line.split(None, 2) for line in table.splitlines() if "broker.web.main" in line)
    return [int(row[0]) for row in rows if pid in (int(row[1]), None)]
