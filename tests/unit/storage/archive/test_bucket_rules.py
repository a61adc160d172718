"""The stores in buckets and folders that are locked, and on servers that lack a part of S3."""

from __future__ import annotations

import base64
import errno
import hashlib
import os
from collections.abc import Iterator

import pytest

from storage.archive import cloud_clients
from storage.archive.folder_store import INCOMPLETE_FOLDER, FolderStore
from storage.archive.store import StoreError
from storage.archive.stores import open_store
from storage.vfs import OsVfs
from tests.support.archive.fake_s3 import FakeS3, fake_s3, needs_checksum, no_deletions, refuse
from tests.support.in_loop import in_loop


@pytest.fixture
def bucket(monkeypatch) -> Iterator[FakeS3]:
    monkeypatch.setitem(cloud_clients._RETRY_CONFIG, "max_retries", 0)
    with fake_s3(monkeypatch) as running:
        yield running


@in_loop
async def test_an_upload_has_the_checksum_that_object_lock_requires(bucket):
    """As in clickhouse-backup 829."""
    bucket.rules = [needs_checksum]
    await open_store(bucket.url).put("a", [b"ab", b"c"])
    (request,) = bucket.requests
    checksum = base64.b64decode(request.headers["x-amz-checksum-sha256"])
    assert checksum == hashlib.sha256(b"abc").digest()


@pytest.mark.parametrize("refusal", [(400, "InvalidArgument"), (501, "NotImplemented")])
@in_loop
async def test_a_server_that_rejects_checksums_gets_none_until_it_requires_them(bucket, refusal):
    """As in cyberduck 16107."""
    store = open_store(bucket.url)
    for rule in (refuse(*refusal, lambda request: request.has_checksum), needs_checksum):
        bucket.rules, bucket.refused, bucket.objects = [rule], [], {}
        for key in "ab":
            await store.put(key, [b"x"])
        assert (list(bucket.objects), len(bucket.refused)) == (["a", "b"], 1)


@in_loop
async def test_a_checksum_that_does_not_match_is_an_error(bucket):
    bucket.rules = [refuse(400, "BadDigest", lambda request: request.has_checksum)]
    with pytest.raises(StoreError, match="BadDigest"):
        await open_store(bucket.url).put("a", [b"x"])
    assert not bucket.objects


@in_loop
async def test_the_first_refused_request_ends_a_deletion(bucket):
    bucket.rules = [no_deletions]
    with pytest.raises(StoreError, match="AccessDenied; check the credentials and their rights"):
        await open_store(bucket.url).delete([str(number) for number in range(1000)])
    assert [request.method for request in bucket.requests].count("POST") == 1


@pytest.mark.parametrize("disabled", ["true", "false"])
@in_loop
async def test_a_missing_key_is_no_error_and_hides_no_refusal(bucket, monkeypatch, disabled):
    monkeypatch.setenv("AWS_DISABLE_BULK_DELETE", disabled)
    bucket.objects = {"free": b"", "held": b""}
    bucket.rules = [
        refuse(404, "NoSuchKey", lambda request: request.method == "DELETE" and not request.exists),
        refuse(403, "ObjectLocked", lambda request: request.key == "held"),
    ]
    store = open_store(bucket.url)
    with pytest.raises(StoreError, match="locks the object"):
        await store.delete(["missing", "held"])
    await store.delete(["missing", "free"])
    assert list(bucket.objects) == ["held"]


@pytest.mark.parametrize(
    "refusal", [(501, "NotImplemented"), (405, "MethodNotAllowed"), (400, "InvalidArgument")]
)
@in_loop
async def test_a_server_without_bulk_deletion_gets_a_request_for_each_key(bucket, refusal):
    bucket.objects = dict.fromkeys("abc", b"")
    bucket.rules = [refuse(*refusal, lambda request: request.method == "POST")]
    store = open_store(bucket.url)
    await store.delete(["a", "b"])
    await store.delete(["c"])
    assert (bucket.objects, len(bucket.refused)) == ({}, 1)


class WriteOnceVfs(OsVfs):
    def rename(self, source: str, target: str) -> None:
        if os.path.exists(target):
            raise PermissionError(errno.EPERM, "not permitted")
        super().rename(source, target)


@in_loop
async def test_a_write_once_folder_accepts_only_the_same_bytes_again(tmp_path):
    store = FolderStore(WriteOnceVfs(), str(tmp_path))
    for _ in range(2):
        await store.put("id/a", [b"ab", b"c"])
    with pytest.raises(StoreError, match="not permitted"):
        await store.put("id/a", [b"abd"])
    assert not os.listdir(tmp_path / INCOMPLETE_FOLDER)
