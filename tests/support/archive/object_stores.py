"""Real object stores on loopback: SeaweedFS for S3, and Azurite for Azure.

    with object_store("s3", tmp_path) as server:
        server.use(monkeypatch)  # nodes that start afterwards inherit the variables
        with Cluster(archive=server.url) as cluster: ...

`make object-stores` installs both servers, and runs the tests with the mark `object_stores`.
"""

from __future__ import annotations

import base64
import contextlib
import hmac
import json
import os
import shutil
import subprocess
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path

import pytest
from obstore.exceptions import BaseError
from obstore.store import S3Store

from ottla.tools.local.ports import free_ports
from tests.support.paths import ROOT
from tests.support.waiting import attempts

SERVERS = Path(os.environ.get("OTTLA_OBJECT_STORES") or ROOT / ".object-stores")
KINDS = ("folder", "s3", "az")
BUCKET = "archive"
KEY_ID = "dummy"
SECRET = base64.b64encode(b"a-dummy-secret-for-the-tests").decode()
_START_SECONDS_MAX = 120
_CLOUD_PREFIXES = ("AWS_", "AZURE_", "GOOGLE_", "GCE_", "IDENTITY_", "CLOUDSDK_", "SERVICE_ACCOUNT")


@dataclass(frozen=True, slots=True)
class ObjectStore:
    """An empty archive at `url`. Append `/NAME` to the URL of a bucket for another one."""

    url: str
    environment: Mapping[str, str]
    pid: int | None = None
    """Of the server, for SIGSTOP and SIGCONT."""

    def use(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Set the variables, and remove every other variable of a cloud."""
        for name in [name for name in os.environ if name.startswith(_CLOUD_PREFIXES)]:
            monkeypatch.delenv(name)
        for name, value in self.environment.items():
            monkeypatch.setenv(name, value)


def cloud_environment(scheme: str, port: int) -> dict[str, str]:
    """Dummy credentials, with which every request of a client goes to this port of loopback."""
    endpoint = f"http://127.0.0.1:{port}"
    return {"NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"} | {
        "s3": {
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_METADATA_ENDPOINT": endpoint,
            "AWS_ENDPOINT_URL_STS": endpoint,
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        },
        "gs": {
            "GOOGLE_BEARER_TOKEN": SECRET,
            "GOOGLE_BASE_URL": endpoint,
            "GCE_METADATA_HOST": f"127.0.0.1:{port}",
            "GCE_METADATA_IP": f"127.0.0.1:{port}",
        },
        "az": {
            "AZURE_STORAGE_ACCOUNT_NAME": KEY_ID,
            "AZURE_STORAGE_ACCOUNT_KEY": SECRET,
            "AZURE_STORAGE_ENDPOINT": f"{endpoint}/{KEY_ID}",
            "AZURE_AUTHORITY_HOST": endpoint,
            "AZURE_MSI_ENDPOINT": endpoint,
        },
    }[scheme]


@contextlib.contextmanager
def object_store(kind: str, folder: Path) -> Iterator[ObjectStore]:
    """Run a store of one of `KINDS`, with its data below `folder`."""
    folder = folder / f"store-{kind}"
    folder.mkdir(parents=True)
    if kind == "folder":
        yield ObjectStore(str(folder), {})
        return
    with {"s3": _seaweedfs, "az": _azurite}[kind](folder) as (port, pid):
        yield ObjectStore(f"{kind}://{BUCKET}/ottla", cloud_environment(kind, port), pid)


@contextlib.contextmanager
def _seaweedfs(folder: Path) -> Iterator[tuple[int, int]]:
    listeners = [
        f"{part}.port{grpc}"
        for part in ("s3", "filer", "master", "volume")
        for grpc in ("", ".grpc")
    ]
    ports = dict(zip(listeners, free_ports(len(listeners)), strict=True))
    identity = {
        "name": KEY_ID,
        "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = [
        _program("seaweedfs/bin/weed"),
        *("server", "-s3", "-dir=.", "-s3.config=s3.json", "-master.telemetry=false"),
        "-master.peers=none",
        *("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0"),
        *("-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=0"),
        *(f"-{name}={port}" for name, port in ports.items()),
    ]

    def create_bucket() -> None:
        """A folder below /buckets is a bucket. The second write to it waits for about 15 s."""
        _send("PUT", f"http://127.0.0.1:{ports['filer.port']}/buckets/{BUCKET}/ready")
        client = S3Store(
            BUCKET,
            access_key_id=KEY_ID,
            secret_access_key=SECRET,
            endpoint=f"http://127.0.0.1:{ports['s3.port']}",
            aws_endpoint_url_s3=f"http://127.0.0.1:{ports['s3.port']}",
            client_options={"allow_http": True},
        )
        for _ in range(2):
            client.put("ready", b"ready")

    try:
        with _running(command, folder, {}, create_bucket) as pid:
            yield ports["s3.port"], pid
    finally:
        for port in ports.values():  # the server puts its Unix sockets there
            for socket in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                socket.unlink()


@contextlib.contextmanager
def _azurite(folder: Path) -> Iterator[tuple[int, int]]:
    (port,) = free_ports(1)
    command = [
        _program("azurite/node_modules/.bin/azurite-blob"),
        *("--blobHost", "127.0.0.1", "--blobPort", str(port), "--location", "."),
        *("--disableTelemetry", "--skipApiVersionCheck", "--silent"),
    ]
    variables = {
        "AZURITE_ACCOUNTS": f"{KEY_ID}:{SECRET}",
        "APPLICATION_INSIGHTS_NO_STATSBEAT": "true",
    }

    def create_container() -> None:
        """Signed with Azure's Shared Key scheme: the method, eleven empty headers, and the rest."""
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        signed = ["PUT", *[""] * 11, *(f"{name}:{value}" for name, value in headers.items())]
        signed += [f"/{KEY_ID}/{KEY_ID}/{BUCKET}", "restype:container"]
        digest = hmac.digest(base64.b64decode(SECRET), "\n".join(signed).encode(), "sha256")
        headers["Authorization"] = f"SharedKey {KEY_ID}:{base64.b64encode(digest).decode()}"
        _send("PUT", f"http://127.0.0.1:{port}/{KEY_ID}/{BUCKET}?restype=container", headers)

    with _running(command, folder, variables, create_container) as pid:
        yield port, pid


def _program(path: str) -> str:
    found = shutil.which(SERVERS / path)
    assert found is not None, f"{SERVERS / path} is missing; 'make object-stores' installs it"
    return found


def _send(method: str, url: str, headers: Mapping[str, str] | None = None) -> None:
    request = urllib.request.Request(url, method=method, headers=dict(headers or {}))
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10).close()


@contextlib.contextmanager
def _running(
    command: list[str], folder: Path, variables: Mapping[str, str], prepare: Callable[[], None]
) -> Iterator[int]:
    """Run a server, and repeat `prepare` until it succeeds."""
    log = folder / "server.log"
    with log.open("wb") as output:
        server = subprocess.Popen(
            command,
            cwd=folder,
            env={"PATH": os.environ["PATH"], "HOME": str(folder), **variables},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
    errors: list[Exception] = []

    def last_state() -> str:
        return f"{errors[-1]}\n{log.read_text()[-2000:]}"

    try:
        for _ in attempts(last_state, seconds_max=_START_SECONDS_MAX, pause_seconds=0.2):
            try:
                prepare()
                break
            except (OSError, BaseError) as error:
                errors.append(error)
                assert server.poll() is None, last_state()
        yield server.pid
    finally:
        server.kill()
        server.wait()
