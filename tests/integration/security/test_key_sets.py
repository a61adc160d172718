"""The key set of an identity provider over HTTP."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from broker.api.security.sasl.key_sets import KEY_SET_BYTES_MAX, read_keys
from tests.support.security.identity_provider import IdentityProvider

PROVIDER = IdentityProvider("one")


class Answers(BaseHTTPRequestHandler):
    """A path for each kind of response."""

    def do_GET(self) -> None:
        body = PROVIDER.key_set()
        location = None
        if not self.headers["User-Agent"].startswith("ottla/"):  # as a filter of bots does
            self.send_error(403)
            return
        match self.path:
            case "/large":
                body = b" " * (KEY_SET_BYTES_MAX + 1)
            case "/moved":
                location = "/keys"
            case "/elsewhere":
                location = f"ftp://127.0.0.1:{self.server.server_port}/keys"  # type: ignore[attr-defined]
            case "/garbage":
                self.wfile.write(b"\0\1\2\n")
                return
            case "/missing":
                self.send_error(404)
                return
        self.send_response(200 if location is None else 302)
        if location is not None:
            self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("path", ["/keys", "/moved"])
def test_keys_are_read_from_an_address(address: str, path: str) -> None:
    assert read_keys(address + path).keys() == {"one", None}


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/large", "it is larger than 1048576 bytes"),
        ("/elsewhere", "it redirects to ftp, which is not followed"),
        ("/garbage", "the response is no HTTP"),
        ("/missing", "404"),
    ],
)
def test_what_is_no_key_set_is_an_error_that_names_the_cause(
    address: str, path: str, message: str
) -> None:
    with pytest.raises((OSError, ValueError), match=message):
        read_keys(address + path)
