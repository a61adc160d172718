"""The cloud store against a server on loopback that responds as each test says."""

from __future__ import annotations

import json
import os
import threading
import traceback
from collections.abc import Iterator
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from storage.archive import cloud_clients, cloud_store
from storage.archive.cloud_credentials import aws_settings
from storage.archive.store import MissingObject, StoreError
from storage.archive.stores import open_store
from tests.support.archive.object_stores import KEY_ID, SECRET, ObjectStore, cloud_environment
from tests.support.in_loop import in_loop

KEY = "id/data/1"
SILENT, CUT, CLOSED = "silent", "cut", "closed"


class Server(ThreadingHTTPServer):
    """Each request takes the next of `responses`, and the last one is repeated."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.responses: list[tuple[int, bytes] | str] = [(200, b"")]
        self.requests: list[Handler] = []
        self.has_ended = threading.Event()
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self._monkeypatch = monkeypatch

    def store(self, scheme: str = "s3", **changes: str | None):
        variables = cloud_environment(scheme, self.server_port) | changes
        kept = {name: value for name, value in variables.items() if value is not None}
        ObjectStore("", kept).use(self._monkeypatch)
        return open_store(f"{scheme}://bucket/prefix")


class Handler(BaseHTTPRequestHandler):
    server: Server

    def respond(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(self)
        waiting = self.server.responses
        response = waiting.pop(0) if len(waiting) > 1 else waiting[0]
        if response == SILENT:
            self.server.has_ended.wait(60)
        if response in (SILENT, CLOSED):
            return
        status, body = (200, b"half") if response == CUT else response
        self.send_response(status)
        self.send_header("Content-Length", str(len(body) * (2 if response == CUT else 1)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        if body.startswith(b"--batch"):
            self.send_header("Content-Type", "multipart/mixed; boundary=batch")
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = do_HEAD = respond  # noqa: N815

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def server(monkeypatch, tmp_path) -> Iterator[Server]:
    monkeypatch.setenv("HOME", str(tmp_path))
    quick = {"init_backoff": timedelta(milliseconds=1), "max_backoff": timedelta(milliseconds=2)}
    monkeypatch.setitem(cloud_clients._RETRY_CONFIG, "backoff", quick | {"base": 2})
    with Server(monkeypatch) as running:
        threading.Thread(target=running.serve_forever, args=(0.01,), daemon=True).start()
        yield running
        running.has_ended.set()
        running.shutdown()


def refusal(status: int, code: str, more: str = "") -> tuple[int, bytes]:
    return status, f"<Error><Code>{code}</Code><Message>{more}</Message></Error>".encode()


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
@in_loop
async def test_a_large_object_is_one_request_so_a_crash_leaves_no_multipart_upload(server, scheme):
    parts = [bytes([number]) * (4 << 20) for number in range(3)]
    await server.store(scheme).put(KEY, parts)
    (request,) = server.requests
    assert request.command == "PUT"
    assert request.path.replace("%2F", "/").endswith(f"/bucket/prefix/{KEY}")
    assert request.body == b"".join(parts)


@in_loop
async def test_throttling_is_retried_a_few_times(server):
    store = server.store()
    server.responses = [refusal(503, "SlowDown"), refusal(500, "InternalError"), (200, b"abc")]
    assert await store.get(KEY) == b"abc"
    server.requests.clear()
    server.responses = [refusal(503, "SlowDown")]
    with pytest.raises(
        StoreError, match=f"write {KEY} in the archive s3://bucket/prefix: .*503 Slow"
    ):
        await store.put(KEY, [b"abc"])
    assert len(server.requests) == 4


@in_loop
async def test_every_call_to_a_silent_server_ends(server, monkeypatch):
    store = server.store()
    await store.put(KEY, [])
    server.responses = [SILENT]
    monkeypatch.setattr(cloud_store, "CALL_SECONDS_MAX", 0.02)
    for call in (
        store.put(KEY, [b"x"]),
        store.get(KEY),
        store.delete([KEY]),
        anext(store.list("")),
    ):
        with pytest.raises(StoreError, match="no response within"):
            await call


@in_loop
async def test_a_response_that_breaks_off_is_not_a_short_object(server):
    server.responses = [CUT]
    with pytest.raises(StoreError):
        await server.store().get(KEY)


@pytest.mark.parametrize(
    ("scheme", "no_object", "no_bucket"),
    [
        ("s3", "NoSuchKey", "NoSuchBucket"),
        ("gs", "NoSuchKey", "NoSuchBucket"),
        ("az", "BlobNotFound", "ContainerNotFound"),
    ],
)
@in_loop
async def test_a_missing_bucket_is_not_a_missing_object(server, scheme, no_object, no_bucket):
    store = server.store(scheme)
    server.responses = [refusal(404, no_object), refusal(404, no_bucket)]
    with pytest.raises(MissingObject):
        await store.get(KEY)
    for call in (store.get(KEY), store.delete([KEY])):
        with pytest.raises(StoreError, match=f"{no_bucket}; check that the bucket exists"):
            await call


@in_loop
async def test_a_key_that_the_server_refuses_to_delete_is_an_error(server):
    refused = (
        f"<Error><Key>prefix/{KEY}</Key><Code>AccessDenied</Code><Message>no</Message></Error>"
    )
    server.responses = [(200, f"<DeleteResult>{refused}</DeleteResult>".encode())]
    with pytest.raises(StoreError, match="AccessDenied"):
        await server.store().delete([KEY])


@pytest.mark.parametrize(
    "response", [CLOSED, refusal(403, "Denied", "sig=HIDDEN"), (500, b"HIDDEN")]
)
@in_loop
async def test_no_error_has_a_signed_url_or_the_text_of_a_response(server, response):
    """As in arrow-rs 6322 and opendal 6599."""
    store = server.store("az", AZURE_STORAGE_ACCOUNT_KEY=None, AZURE_STORAGE_SAS_KEY="sig=HIDDEN")
    server.responses = [response]
    for call in (store.put(KEY, [b"x"]), store.get(KEY), anext(store.list(""))):
        with pytest.raises(StoreError) as raised:
            await call
        assert "HIDDEN" not in "".join(traceback.format_exception(raised.value))
    assert "sig=HIDDEN" in server.requests[0].path


def profiles(server: Server, tmp_path, credentials: str, config: str = "", **changes: str | None):
    (tmp_path / "credentials").write_text(credentials)
    (tmp_path / "config").write_text(config)
    variables = {
        "AWS_ACCESS_KEY_ID": None,
        "AWS_SECRET_ACCESS_KEY": None,
        "AWS_PROFILE": "backup",
        "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "credentials"),
        "AWS_CONFIG_FILE": str(tmp_path / "config"),
    }
    return server.store(**variables | changes)


def keys(key_id: str) -> str:
    return f"[backup]\naws_access_key_id = {key_id}\naws_secret_access_key = HIDDEN%\n"


NO_ENDPOINT = dict.fromkeys(("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT"))
SERVICES = "services = own\n[services own]\nsts =\n  endpoint_url = {other}\ns3 =\n"


@pytest.mark.parametrize(
    ("profile", "variables"),
    [
        ("endpoint_url = {other}\n" + SERVICES + "  endpoint_url = {own}", {}),
        ("endpoint_url = {own}\n" + SERVICES, {}),
        ("s3 =\n  addressing_style = path\n  endpoint_url={own}\noutput = json", {}),
        ("s3api =\n  endpoint_url = {own}", {}),
        ("endpoint_url = {own}", {"AWS_ENDPOINT_URL": "", "AWS_ENDPOINT_URL_S3": ""}),
        ("services = missing", {"AWS_ENDPOINT_URL": "{own}"}),
        ("", {"AWS_ENDPOINT_URL_S3": "{own}", "AWS_ENDPOINT_URL": "{other}"}),
        ("", {"AWS_ENDPOINT_URL_S3": "", "AWS_ENDPOINT_URL": "{own}"}),
        ("", {"AWS_ENDPOINT_URL": "{own}", "AWS_ENDPOINT": "{other}"}),
    ],
)
@in_loop
async def test_requests_reach_the_server_that_takes_precedence(
    server, tmp_path, profile, variables
):
    urls = {"own": f"{server.endpoint}/own", "other": f"{server.endpoint}/other"}
    variables = NO_ENDPOINT | {name: text.format(**urls) for name, text in variables.items()}
    config = "[profile backup]\n" + profile.format(**urls)
    store = profiles(server, tmp_path, keys("id"), config, **variables)
    # Check this before any request, which would otherwise leave the machine.
    assert aws_settings(os.environ)["endpoint"] == urls["own"]
    await store.put(KEY, [b"x"])
    assert [request.path for request in server.requests] == [f"/own/bucket/prefix/{KEY}"]


@pytest.mark.parametrize(
    ("profile", "variables"),
    [
        ("services = missing", {}),
        ("services = own\n[services own]\ns3 =\nendpoint_url = http://127.0.0.1", {}),
        ("endpoint_url = http://127.0.0.1\nignore_configured_endpoint_urls = true", {}),
        ("endpoint_url = http://127.0.0.1", {"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "True"}),
        ("", {"AWS_S3_ENDPOINT": "http://127.0.0.1"}),
    ],
)
def test_a_server_that_is_in_doubt_is_refused(tmp_path, monkeypatch, profile, variables):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "config").write_text(f"[profile default]\n{profile}")
    with pytest.raises(StoreError, match="set AWS_ENDPOINT_URL"):
        aws_settings({"AWS_CONFIG_FILE": str(tmp_path / "config"), **variables})


@in_loop
async def test_a_profile_is_used_and_read_again_after_a_refusal(server, tmp_path):
    store = profiles(server, tmp_path, keys("first"), "[profile backup]\nregion = eu-north-1\n")
    server.responses = [refusal(400, "ExpiredToken"), (200, b"")]
    with pytest.raises(StoreError, match="ExpiredToken"):
        await store.put(KEY, [b"x"])
    (tmp_path / "credentials").write_text(keys("second"))
    await store.put(KEY, [b"x"])
    first, second = (request.headers["Authorization"] for request in server.requests)
    assert "Credential=first/" in first
    assert "Credential=second/" in second
    assert "/eu-north-1/" in second


@in_loop
async def test_variables_take_precedence_over_a_profile(server, tmp_path):
    variables = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
    await profiles(server, tmp_path, keys("first"), **variables).put(KEY, [b"x"])
    assert f"Credential={KEY_ID}/" in server.requests[0].headers["Authorization"]


@pytest.mark.parametrize(
    ("credentials", "message"),
    [
        ("", "'backup', which does not exist"),
        ("[backup]\nrole_arn = x\n", "has role_arn"),
        ("HIDDEN\n", "not a valid file"),
        ("[backup]\naws_access_key_id = HIDDEN\n", "credentials are incomplete"),
    ],
)
@in_loop
async def test_a_profile_that_cannot_be_used_is_refused(server, tmp_path, credentials, message):
    with pytest.raises(StoreError, match=message) as raised:
        await profiles(server, tmp_path, credentials).get(KEY)
    assert "HIDDEN" not in str(raised.value)
    assert not server.requests


@in_loop
async def test_a_connection_string_names_account_key_and_endpoint(server):
    text = f"AccountName=other;AccountKey={SECRET};BlobEndpoint={server.endpoint}/other;"
    await server.store("az", AZURE_STORAGE_CONNECTION_STRING=text).put(KEY, [b"x"])
    assert server.requests[0].path.startswith("/other/bucket/")
    assert server.requests[0].headers["Authorization"].startswith("SharedKey other:")


@pytest.mark.parametrize(
    ("scheme", "locked"),
    [
        ("s3", refusal(409, "OperationAborted")),
        ("s3", refusal(412, "PreconditionFailed")),
        ("gs", refusal(403, "RetentionPolicyNotMet")),
        ("az", refusal(409, "BlobImmutableDueToPolicy")),
    ],
)
@in_loop
async def test_a_refused_put_succeeds_only_if_the_object_has_its_bytes(server, scheme, locked):
    """As in beam 22138 and velero 8689."""
    store = server.store(scheme)
    server.responses = [CLOSED, locked, (200, b"abc")]
    await store.put(KEY, [memoryview(b"abc")])
    assert [request.command for request in server.requests] == ["PUT", "PUT", "GET"]
    for other in (b"abd", b"ab", b"abcd"):
        server.responses = [locked, (200, other)]
        with pytest.raises(StoreError, match="exists with other content"):
            await store.put(KEY, [b"abc"])
    for unread in (refusal(404, "NoSuchKey"), refusal(500, "InternalError")):
        server.responses = [locked, unread]
        with pytest.raises(StoreError, match=f"cannot write .* {locked[0]}"):
            await store.put(KEY, [b"abc"])


REFUSED_IN_BATCH = (
    b"--batch\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\n"
    b"HTTP/1.1 409 The blob is immutable due to a policy.\r\nContent-Length: 0\r\n\r\n"
    b"\r\n--batch--\r\n"
)


@pytest.mark.parametrize(
    ("scheme", "response"),
    [
        ("s3", refusal(403, "AccessDenied", "object protected by object lock")),
        ("gs", refusal(403, "RetentionPolicyNotMet")),
        ("az", (202, REFUSED_IN_BATCH)),
    ],
)
@in_loop
async def test_a_deletion_that_a_lock_refuses_names_the_lock_at_once(server, scheme, response):
    server.responses = [response]
    with pytest.raises(StoreError, match=r"responded with 40.* locks the object"):
        await server.store(scheme).delete([KEY])
    assert len(server.requests) == 1


NO_KEYS = dict.fromkeys(
    (
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AZURE_STORAGE_ACCOUNT_KEY",
        "GOOGLE_BEARER_TOKEN",
    )
)
AWS_POD = {"AWS_WEB_IDENTITY_TOKEN_FILE": "/absent", "AWS_ROLE_ARN": "pod"}
AZURE_POD = {
    "AZURE_CLIENT_ID": "pod",
    "AZURE_TENANT_ID": "t",
    "AZURE_FEDERATED_TOKEN_FILE": "/absent",
}


@in_loop
async def test_the_credentials_url_of_a_container_needs_no_token_file(server):
    issued = dict.fromkeys(("AccessKeyId", "SecretAccessKey", "Token"), "container")
    server.responses = [(200, json.dumps(issued | {"Expiration": "2100-01-01T00:00:00Z"}).encode())]
    url = f"{server.endpoint}/container"
    await server.store(**NO_KEYS, AWS_CONTAINER_CREDENTIALS_FULL_URI=url).put(KEY, [b"x"])
    asked, put = server.requests
    assert asked.path == "/container"
    assert "Credential=container/" in put.headers["Authorization"]


@in_loop
async def test_a_named_profile_takes_precedence_over_the_pod(server, tmp_path):
    await profiles(server, tmp_path, keys("first"), **AWS_POD).put(KEY, [b"x"])
    assert "Credential=first/" in server.requests[0].headers["Authorization"]


@in_loop
async def test_a_line_end_is_not_part_of_a_key(server):
    await server.store(AWS_ACCESS_KEY_ID="first\n").put(KEY, [b"x"])
    assert "Credential=first/" in server.requests[0].headers["Authorization"]


@pytest.mark.parametrize(
    "variables",
    [
        {"AZURE_STORAGE_SAS_KEY": "sig=chosen"},
        {"AZURE_STORAGE_SAS_TOKEN": "sig=chosen", "AZURE_STORAGE_ACCOUNT_KEY": ""},
        {
            "AZURE_STORAGE_CONNECTION_STRING": "sharedaccesssignature=sig=chosen",
            "AZURE_STORAGE_ACCOUNT_KEY": SECRET,
        },
        {"AZURE_CLIENT_SECRET": "chosen"},
    ],
)
@in_loop
async def test_a_secret_of_azure_takes_precedence_over_the_pod(server, variables):
    server.responses = [(200, b'{"access_token": "issued", "expires_in": 3600}')]
    await server.store("az", **NO_KEYS | AZURE_POD | variables).put(KEY, [b"x"])
    assert "=chosen" in server.requests[0].path + server.requests[0].body.decode()


@pytest.mark.parametrize(
    ("scheme", "variables", "message"),
    [
        ("s3", {"AWS_ACCESS_KEY_ID": "HIDDEN"}, "set AWS_SECRET_ACCESS_KEY"),
        ("s3", {"AWS_SESSION_TOKEN": "HIDDEN"}, "set AWS_ACCESS_KEY_ID and"),
        ("s3", {"AWS_ACCESS_KEY_ID": ""}, "AWS_ACCESS_KEY_ID is empty"),
        ("s3", {"AWS_SECRET_KEY": "HIDDEN"}, "not support AWS_SECRET_KEY"),
        ("s3", {"AWS_ROLE_ARN": "role"}, "set AWS_WEB_IDENTITY_TOKEN_FILE"),
        ("s3", {"AWS_WEB_IDENTITY_TOKEN_FILE": "/absent"}, "set AWS_ROLE_ARN"),
        ("s3", AWS_POD, "token file of the pod"),
        ("s3", {"AWS_SHARED_CREDENTIALS_FILE": "/absent"}, "profiles in /absent"),
        ("s3", {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "/absent"}, "set .*FULL_URI"),
        (
            "s3",
            {
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": "{}",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN": "HIDDEN",
            },
            "put the token into a file",
        ),
        ("s3", {"AWS_EC2_METADATA_DISABLED": "true"}, "forbids the identity"),
        ("az", {"AZURE_CLIENT_SECRET": "HIDDEN", "AZURE_CLIENT_ID": "a"}, "set AZURE_TENANT_ID"),
        ("az", {"AZURE_FEDERATED_TOKEN_FILE": "/absent"}, "set AZURE_CLIENT_ID"),
        ("az", AZURE_POD, "token file of the pod"),
        ("az", {"AZURE_STORAGE_SAS_KEY": ""}, "SAS_KEY is empty"),
        ("az", {"AZURE_CLIENT_CERTIFICATE_PATH": "/absent"}, "not support AZURE_CLIENT_CERT"),
        ("az", {"AZURE_STORAGE_CONNECTION_STRING": "Key=HIDDEN"}, "set AccountKey or"),
        ("gs", {"GOOGLE_APPLICATION_CREDENTIALS": "HIDDEN"}, "read the file of GOOGLE_APP"),
        ("gs", {"SERVICE_ACCOUNT": "default"}, "read the file of SERVICE_ACCOUNT"),
        ("gs", {"GOOGLE_CREDENTIALS": "HIDDEN"}, "not support GOOGLE_CREDENTIALS"),
    ],
)
@in_loop
async def test_unusable_credentials_never_fall_back_to_the_machine(
    server, scheme, variables, message
):
    variables = {name: value.format(server.endpoint) for name, value in variables.items()}
    with pytest.raises(StoreError, match=message) as raised:
        await server.store(scheme, **NO_KEYS | variables).get(KEY)
    assert "HIDDEN" not in str(raised.value)
    assert not server.requests


@pytest.mark.parametrize("is_named", [True, False])
@in_loop
async def test_an_external_account_of_google_is_refused(server, tmp_path, is_named):
    path = tmp_path / ".config/gcloud/application_default_credentials.json"
    path.parent.mkdir(parents=True)
    path.write_text('{"type": "external_account"}')
    named = str(path) if is_named else None
    with pytest.raises(StoreError, match="type external_account, which Ottla does not support"):
        await server.store("gs", **NO_KEYS, GOOGLE_APPLICATION_CREDENTIALS=named).get(KEY)
    assert not server.requests


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
@in_loop
async def test_a_machine_without_an_identity_is_not_a_missing_bucket(server, scheme):
    server.responses = [(404, b"")]
    url = f"{server.endpoint}/metadata/identity/oauth2/token"
    with pytest.raises(StoreError, match="the machine has no identity"):
        await server.store(scheme, **NO_KEYS, AZURE_MSI_ENDPOINT=url).get(KEY)


def listing(scheme, sizes):
    if scheme == "az":
        whole = "<EnumerationResults><Blobs>{}</Blobs></EnumerationResults>"
        row = (
            "<Blob><Name>prefix/{}</Name><Properties><Content-Length>{}</Content-Length>"
            "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified>"
            "<Content-Type>text/plain</Content-Type></Properties></Blob>"
        )
    else:
        whole = "<ListBucketResult>{}</ListBucketResult>"
        row = (
            "<Contents><Key>prefix/{}</Key><Size>{}</Size>"
            "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    return 200, whole.format("".join(row.format(*one) for one in sizes.items())).encode()


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
@pytest.mark.parametrize("prefix", ["", "id/", "id/pins/", "clusters/"])
@in_loop
async def test_folder_markers_are_not_listed(server, scheme, prefix):
    """apache/arrow-rs-object-store 511, ray-project/kuberay 5236, marmos91/cubbit-ds3-drive 165."""
    objects = {"clusters/id": 5, "id/pins/one": 5}
    markers = ["", "clusters/", "id/", "id/data", "id/pins/", "id/pins_$folder$", "id/pins/.keep"]
    sizes = dict.fromkeys(markers, 0) | {prefix: 1, "clusters/.DS_Store": 9} | objects
    below = {key: size for key, size in sizes.items() if key.startswith(prefix)}
    server.responses = [listing(scheme, below)]
    found = {one.key async for one in server.store(scheme).list(prefix)}
    assert found == objects.keys() & below.keys()
    assert len(server.requests) == 1


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
@in_loop
async def test_an_emptied_object_is_listed_but_a_folder_beside_it_is_not(server, scheme):
    """atlanhq/application-sdk 1622."""
    sizes = {"id/pins/emptied": 0, "id/pins/folder/": 0}
    server.responses = [listing(scheme, sizes), (200, b""), (404, b"")]
    assert [one.key async for one in server.store(scheme).list("id/")] == ["id/pins/emptied"]


@pytest.mark.parametrize(
    ("scheme", "status", "code", "remedy"),
    [
        ("s3", 403, "InvalidObjectState", "restore-object"),
        ("az", 409, "BlobArchived", "set-tier"),
        ("az", 409, "BlobBeingRehydrated", "wait"),
    ],
)
@in_loop
async def test_an_object_in_cold_storage_is_no_damage(server, scheme, status, code, remedy):
    """Yelp/mrjob 1887, e2b-dev/infra 3138."""
    server.responses = [refusal(status, code)]
    with pytest.raises(StoreError, match=f"{KEY} .* cold storage .*{remedy}") as raised:
        await server.store(scheme).get(KEY, 1, 5)
    assert "credentials" not in str(raised.value)
