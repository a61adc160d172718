"""The certificates of a company, made with the `openssl` command.

root ── policy ─┬─ nodes      signs the certificates of nodes
                ├─ users      signs those of Kafka's clients
                └─ laptops    a sibling, which signs those of all employees
"""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path

from tests.support.programs import require

P256 = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
_AUTHORITY = ("basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign")


class Company:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.issue("root", None, *_AUTHORITY)
        self.issue("policy", "root", *_AUTHORITY)
        for name in ("nodes", "users", "laptops"):
            self.issue(name, "policy", *_AUTHORITY)

    def issue(self, name: str, signer: str | None, *extensions: str, key=P256, days=2) -> None:
        """Write NAME.key, NAME.crt, and NAME.pem with the whole chain."""
        self.openssl(
            "req", "-x509", "-config", "/dev/null", "-subj", f"/O=Example/CN={name}", "-noenc",
            "-newkey", *key, "-days", str(days), "-keyout", f"{name}.key", "-out", f"{name}.crt",
            *(("-CA", f"{signer}.crt", "-CAkey", f"{signer}.key") if signer else ()),
            *(word for one in extensions for word in ("-addext", one)),
        )  # fmt: skip
        self.join(f"{name}.pem", f"{name}.crt", *([f"{signer}.pem"] if signer else []))

    def node(self, name: str, node_id: int, *extensions: str, signer="nodes", key=P256) -> None:
        names = f"subjectAltName=DNS:node-{node_id},IP:127.0.0.1"
        self.issue(name, signer, names, *extensions, key=key)

    def revocation_list(self, authority: str, *revoked: str, is_stale: bool = False) -> str:
        """Write AUTHORITY.crl, and return its name."""
        (self.folder / "index").write_text("")
        (self.folder / "ca.cnf").write_text("[ca]\ndefault_ca=a\n[a]\ndatabase=index\n")
        ca = ["ca", "-config", "ca.cnf", "-md", "sha256"]
        ca += ["-cert", f"{authority}.crt", "-keyfile", f"{authority}.key"]
        for name in revoked:
            self.openssl(*ca, "-revoke", f"{name}.crt")
        stale = ("-crl_lastupdate", "20200101000000Z", "-crl_nextupdate", "20200201000000Z")
        dates = stale if is_stale else ("-crldays", "2")
        self.openssl(*ca, "-gencrl", *dates, "-out", f"{authority}.crl")
        return f"{authority}.crl"

    def join(self, target: str, *sources: str) -> str:
        """Replace a file with the contents of others, and return its path."""
        (self.folder / "new").write_bytes(b"".join(map(self.read, sources)))
        return str((self.folder / "new").replace(self.folder / target))

    def path(self, name: str) -> str:
        return str(self.folder / name)

    def read(self, name: str) -> bytes:
        return (self.folder / name).read_bytes()

    def client(self, name: str) -> ssl.SSLContext:
        """The context of a client that shows this certificate with its whole chain."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.path("root.crt"))
        context.load_cert_chain(self.path(f"{name}.pem"), self.path(f"{name}.key"))
        return context

    def openssl(self, *arguments: str) -> None:
        require("openssl")
        subprocess.run(["openssl", *arguments], cwd=self.folder, check=True, capture_output=True)
