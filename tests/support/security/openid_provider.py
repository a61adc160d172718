"""An OpenID provider on loopback that checks PKCE, and that a test can make misbehave."""

from __future__ import annotations

import base64
import hashlib
import json
import secrets
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from tests.support.security.certificates import Signed
from tests.support.security.identity_provider import IdentityProvider

CLIENT_ID, CLIENT_SECRET = "console", "s3cret"


class OpenIdProvider:
    def __init__(self, issuer: str) -> None:
        self.issuer = issuer
        self.signer = IdentityProvider()
        self.keys = [self.signer.entry()]
        self.configuration = {
            "issuer": issuer,
            "authorization_endpoint": f"{issuer}/authorize?tenant=1",
            "token_endpoint": f"{issuer}/token",
            "jwks_uri": f"{issuer}/keys",
        }
        self.user_info: dict | bytes = {}
        """Bytes are sent as a JWT."""
        self.client_proofs: list[str] = []
        """How the client has authenticated for each code."""
        self._grants: dict[str, tuple[dict, str]] = {}

    def authorize(self, url: str, user: str = "alice", **claims) -> dict[str, str]:
        """The user logs in at `url`. Returns the query with which the browser is sent back."""
        asked, code = dict(parse_qsl(urlsplit(url).query)), secrets.token_hex()
        assert (asked["response_type"], asked["code_challenge_method"]) == ("code", "S256")
        assert "openid" in asked["scope"].split()
        claims = {"iss": self.issuer, "aud": CLIENT_ID, "nonce": asked["nonce"], **claims}
        self._grants[code] = asked, self.signer.token(user, **claims)
        return {"code": code, "state": asked["state"]}

    def respond(self, path: str, authorization: str, form: dict[str, str]) -> tuple[int, object]:
        if path == "/token":
            asked, token = self._grants.pop(form["code"], ({}, ""))
            digest = hashlib.sha256(form["code_verifier"].encode()).digest()
            challenge = base64.urlsafe_b64encode(digest).decode().rstrip("=")
            sent = {"code_challenge": challenge, "redirect_uri": form["redirect_uri"]}
            if not sent.items() <= asked.items():
                return 400, {"error": "invalid_grant"}
            basic = base64.b64decode(authorization.removeprefix("Basic ")).decode()
            self.client_proofs.append(basic or form.get("client_secret") or form["client_id"])
            return 200, {"id_token": token, "access_token": "opaque", "token_type": "Bearer"}
        pages = {
            "/.well-known/openid-configuration": self.configuration,
            "/keys": {"keys": self.keys},
            "/userinfo": self.user_info if authorization == "Bearer opaque" else None,
        }
        return (404, "no") if pages.get(path) is None else (200, pages[path])


@contextmanager
def openid_provider(certificate: Signed | None = None) -> Iterator[OpenIdProvider]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            form = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            authorization = self.headers.get("authorization", "")
            status, body = provider.respond(self.path, authorization, dict(parse_qsl(form)))
            self.send_response(403 if "Python" in self.headers["user-agent"] else status)
            if isinstance(body, bytes):
                self.send_header("Content-Type", "application/jwt; charset=utf-8")
            self.end_headers()
            self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

        def do_POST(self) -> None:
            self.do_GET()

        def log_message(self, *arguments) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if certificate is not None:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificate.certificate, certificate.key)
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        scheme = "http" if certificate is None else "https"
        provider = OpenIdProvider(f"{scheme}://127.0.0.1:{server.server_port}")
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield provider
        finally:
            server.shutdown()
            thread.join()
