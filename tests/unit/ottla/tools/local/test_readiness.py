import http.server
import threading
from collections.abc import Iterator

import pytest

from ottla.tools.local.readiness import why_not_ready

ANSWERS: dict[str, tuple[int, bytes]] = {
    "ready": (200, b'{"status": "ready"}'),
    "not ready": (503, b'{"status": "not ready", "reasons": ["the broker is fenced"]}'),
    "another program": (404, b"<html>"),
}


class Node(http.server.BaseHTTPRequestHandler):
    answer = ANSWERS["ready"]

    def do_GET(self) -> None:
        status, body = self.answer if self.path == "/health/ready" else (404, b"")
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def address() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_a_proxy_for_the_internet_is_not_asked(
    address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("http_proxy", "HTTP_PROXY", "https_proxy", "all_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    assert why_not_ready(address) == []


def test_the_node_names_its_reasons(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Node, "answer", ANSWERS["not ready"])
    assert why_not_ready(address) == ["the broker is fenced"]
    monkeypatch.setattr(Node, "answer", ANSWERS["another program"])
    assert why_not_ready(address) == ["it answers with status 404"]


def test_a_node_that_does_not_respond_is_not_ready(address: str) -> None:
    host, _, _ = address.partition(":")
    assert why_not_ready(f"{host}:1") == ["it does not answer"]
