"""A small schema registry over HTTP on loopback, which a test can make fail or hang."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote, urlsplit


class LocalRegistry(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.schemas: list[dict[str, Any]] = []
        self.subjects: dict[str, list[dict[str, Any]]] = {}
        self.requests = 0
        self.failure: tuple[int, Any] | None = None
        """Status and body of every response."""
        self.responding = threading.Event()
        self.responding.set()

    def add(self, subject: str, schema: dict[str, Any]) -> int:
        for known in (self.schemas, self.subjects.setdefault(subject, [])):
            if schema not in known:
                known.append(schema)
        return self.schemas.index(schema) + 1

    def respond(self, path: list[str], body: Any) -> tuple[int, Any]:
        match path:
            case ["schemas", "ids", number] if 0 < int(number) <= len(self.schemas):
                return 200, self.schemas[int(number) - 1]
            case ["subjects", subject, "versions"]:
                return 200, {"id": self.add(subject, body)}
            case ["subjects", subject, "versions", version]:
                return self.respond(path[:2], self.subjects[subject][int(version) - 1])
            case ["subjects", subject] if body in self.subjects.get(subject, []):
                place = {"subject": subject, "version": self.subjects[subject].index(body) + 1}
                return 200, {**body, **place, "id": self.add(subject, body)}
        return 404, {"error_code": 40403, "message": "Schema not found"}


class _Handler(BaseHTTPRequestHandler):
    server: LocalRegistry

    def do_GET(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        path = [unquote(part) for part in urlsplit(self.path).path.strip("/").split("/")]
        self.server.responding.wait(60)
        status, content = self.server.failure or self.server.respond(path, body)
        self.server.requests += 1
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, format: str, *args: Any) -> None:
        pass


@contextmanager
def local_registry() -> Iterator[LocalRegistry]:
    with LocalRegistry() as server:
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield server
        finally:
            server.responding.set()
            server.shutdown()
