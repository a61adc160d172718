"""An archive in a bucket of S3, GCS or Azure, through obstore.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. obstore is
the client library for the three clouds.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING, Final

import obstore
from obstore.exceptions import NotFoundError

from storage.archive.cloud_clients import ObstoreClient, create_client
from storage.archive.layout import may_be_archive_key
from storage.archive.store import ListedObject, MissingObject, StoreError
from storage.archive.urls import Bucket, check_key
from storage.vfs import Buffer

if TYPE_CHECKING:  # only type checkers know this name
    from obstore import GetOptions

CALL_SECONDS_MAX: Final = 30.0
"""The time limit of a request and its retries. The time for its bytes at BYTES_PER_SECOND_MIN is
added.
"""
BYTES_PER_SECOND_MIN: Final = 256 * 1024
_COPY_BYTES_PER_LOOP_STEP: Final = 4 * 1024 * 1024
"""The most bytes that the event loop copies in one step."""
_KEYS_PER_LIST_REQUEST: Final = 1000
_DELETIONS_PER_REQUEST: Final = 100
"""The most deletions in one request. S3 allows 1,000, but a busy server needs more than
CALL_SECONDS_MAX for that many.
"""
_CONCURRENT_DELETIONS_MAX: Final = 16

_STATUS_PATTERN: Final = re.compile(r"(?:status code:|[Ss]tatus|\(code:) (?P<status>\d{3})")
_ERROR_CODE_PATTERN: Final = re.compile(
    r"(?:<Code>|\(code: )(?P<code>[A-Za-z][A-Za-z0-9]{0,59})[<)]"
)
_OBJECT_LOCK_PATTERN: Final = re.compile(
    r"Retention ?Policy|is immutable|BlobImmutable|ObjectLocked|by object lock|WORM protected"
    r"|(Legal|Active) ?Hold",
    re.IGNORECASE,
)
_METADATA_SERVICE_URL_PATTERN: Final = re.compile(
    r"/latest/(api|meta-data)/|/computeMetadata/|/metadata/identity/"
)
_OVERWRITE_REFUSED_STATUSES: Final = ("400", "403", "405", "409", "412", "429")
"""The statuses with which servers refuse to overwrite an object."""
_NO_BULK_DELETE_STATUSES: Final = ("400", "404", "405", "501")
_MISSING_BUCKET_CODES: Final = ("NoSuchBucket", "ContainerNotFound")
_COLD_STORAGE_REMEDIES: Final = {
    "InvalidObjectState": "restore it ('aws s3api restore-object')",
    "BlobArchived": "move it to the tier Hot, Cool or Cold ('az storage blob set-tier')",
    "BlobBeingRehydrated": "wait until its rehydration ends",
}
"""The remedies for an object in cold storage, by the error code. GCS needs none, because it serves
objects of every storage class without delay.
"""
_HINTS_BY_STATUS: Final = {
    "301": "check the region",
    "401": "check the credentials",
    "403": "check the credentials and their rights",
    "404": "check that the bucket exists",
}
_CAUSES_BY_PATTERN: Final = {
    r"Failed to read (EKS |federated )?token file|FederatedTokenFile": (
        "the token file of the pod or the container cannot be read"
    ),
    r"token request|[Cc]redential|Missing (Secret)?AccessKey|access key|SAS": (
        "the credentials are incomplete or not valid"
    ),
    r"redirect|Redirect": "the bucket is in another region",
    r"ConnectionRefused": "the connection was refused",
    r"dns error": "the server's name is unknown",
    r"[Cc]ertificate": "the server's certificate is not trusted",
    r"TimedOut|timed out": "the request timed out",
    r"BadScheme|InvalidUri|[Uu]nable (to )?parse": "the endpoint is not a valid URL",
    r"HTTP error|HttpError": "the connection failed",
}


class _RequestError(StoreError):
    """A failed request, with the status and the error code of its response, if it had them."""

    def __init__(self, message: str, status: str | None, code: str | None) -> None:
        super().__init__(message)
        self.status = status
        self.code = code

    @property
    def suggests_no_checksum_support(self) -> bool:
        """Whether the error suggests that the server does not support checksums.

        This is False for a checksum mismatch, such as BadDigest.
        """
        codes = (None, "InvalidArgument", "InvalidRequest", "NotImplemented")
        return self.status == "501" or (self.status == "400" and self.code in codes)


class CloudStore:
    """Stores the archive's objects in a bucket.

    Each put is one request, so a crash leaves no unfinished multipart upload.

    If an S3 server rejects a checksum or a bulk deletion, the store retries with a *basic* request,
    which has no checksum or deletes a single object. If the retry succeeds, later requests are
    basic too.

    obstore's errors quote URLs and responses, which may have signatures and keys. Their text is
    therefore never passed on: a message has only the status, the error code and fixed words.
    """

    object_bytes_max = 64 * 1024 * 1024  # large, because each request costs money

    def __init__(self, bucket: Bucket) -> None:
        self.url = f"{bucket.scheme}://{bucket.name}/{bucket.prefix}".removesuffix("/")
        self._bucket = bucket
        self._clients: dict[bool, ObstoreClient] = {}
        """The clients that were created, by `is_basic`."""
        self._sends_checksums = self._deletes_in_bulk = bucket.scheme == "s3"

    async def put(self, key: str, parts: Sequence[Buffer]) -> None:
        check_key(key)
        data = parts[0] if len(parts) == 1 else await _join_parts(parts)
        has_checksum = self._sends_checksums
        try:
            await self._put(key, data, has_checksum=has_checksum)
        except _RequestError as failure:
            if self._bucket.scheme != "s3" or not failure.suggests_no_checksum_support:
                raise
            # Retry with the opposite choice. Checksums may also have to be switched on again,
            # because Object Lock requires them and can be enabled while the broker runs.
            try:
                await self._put(key, data, has_checksum=not has_checksum)
            except _RequestError as retry_failure:
                raise (
                    failure if retry_failure.suggests_no_checksum_support else retry_failure
                ) from None
            self._sends_checksums = not has_checksum

    async def _put(self, key: str, data: Buffer, *, has_checksum: bool) -> None:
        """Write an object. A refusal counts as success if the object exists with the same content.

        A write-once bucket refuses a repeated put, as after a lost response or a restart.
        """
        try:
            async with self._request(
                f"write {key}", len(data), is_basic=not has_checksum
            ) as client:
                await obstore.put_async(client, key, data, use_multipart=False)
        except _RequestError as failure:
            if failure.status not in _OVERWRITE_REFUSED_STATUSES or failure.code == "ExpiredToken":
                raise
            try:
                stored = await self.get(key)
            except StoreError, MissingObject:
                raise failure from None
            # `==` compares a memoryview byte by byte, which would block the event loop.
            if len(stored) != len(data) or not stored.startswith(data):
                message = f"{failure}; the object exists with other content"
                raise _RequestError(message, failure.status, failure.code) from None

    async def get(self, key: str, position: int = 0, size: int | None = None) -> bytes:
        check_key(key)
        async with self._request(f"read {key}") as client:
            options: GetOptions = {}
            if size is not None:
                options["range"] = (position, position + max(size, 1))
            elif position:
                options["range"] = {"offset": position}
            try:
                response = await obstore.get_async(client, key, options=options)
            except Exception as error:
                if _is_missing_object_error(error):
                    raise MissingObject(key) from None
                # Servers refuse a range that begins after the end in different ways.
                is_refused = _http_status(error) == "416" or "Range" in str(error)
                if is_refused and (await obstore.head_async(client, key))["size"] <= position:
                    return b""
                raise
        start, end = response.range
        async with self._request(f"read {key}", end - start):
            chunks = [chunk async for chunk in response.stream(_COPY_BYTES_PER_LOOP_STEP)]
        return (await _join_parts(chunks))[:size]

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete the objects. The first refusal ends the call, and the other objects may or may not
        be deleted.
        """
        for first in range(0, len(keys), _DELETIONS_PER_REQUEST):
            key_batch = keys[first : first + _DELETIONS_PER_REQUEST]
            for key in key_batch:
                check_key(key)
            if not (self._deletes_in_bulk and await self._delete_in_bulk(key_batch)):
                await self._delete_each(key_batch)
                self._deletes_in_bulk = False

    async def _delete_in_bulk(self, keys: Sequence[str]) -> bool:
        """Delete the objects with one request. Returns False if the server does not support the
        request, or reports a missing key as an error.

        obstore raises only the first error of a response, so a missing key could hide a refusal.
        """
        try:
            async with self._request("delete objects") as client:
                await obstore.delete_async(client, keys)
        except _RequestError as failure:
            if failure.status in _NO_BULK_DELETE_STATUSES or failure.code == "NoSuchKey":
                return False
            raise
        return True

    async def _delete_each(self, keys: Sequence[str]) -> None:
        for first in range(0, len(keys), _CONCURRENT_DELETIONS_MAX):
            key_batch = keys[first : first + _CONCURRENT_DELETIONS_MAX]
            async with self._request("delete objects", is_basic=True) as client:
                for result in await asyncio.gather(
                    *(obstore.delete_async(client, [key]) for key in key_batch),
                    return_exceptions=True,
                ):
                    if isinstance(result, BaseException) and not _is_missing_object_error(result):
                        raise result

    async def list(self, prefix: str) -> AsyncIterator[ListedObject]:
        if prefix:
            check_key(prefix.removesuffix("/"))
        async with self._request("list objects") as client:
            pages = obstore.list(client, prefix or None, chunk_size=_KEYS_PER_LIST_REQUEST)
        while True:
            async with self._request("list objects"):
                page = await anext(pages, None)
            if page is None:
                return
            for entry in page:
                listed = ListedObject(entry["path"], entry["size"])
                if not await self._is_folder_marker(listed, prefix):
                    yield listed

    async def _is_folder_marker(self, listed: ListedObject, prefix: str) -> bool:
        """Return whether a listed object only marks a folder.

        Consoles and copying tools mark a folder with `NAME/`, `NAME_$folder$` or `NAME/.keep`.
        obstore lists `NAME/` without its slash. In a listing, that marker looks like an archive
        object that was truncated to 0 bytes. Such an object must stay in the list as evidence of
        damage, so an extra request checks whether the key really exists.
        """
        key = listed.key
        if not key or not key.startswith(prefix) or "/." in f"/{key}" or key.endswith("$folder$"):
            return True
        if listed.size:
            return False
        if not may_be_archive_key(key):
            return True
        async with self._request(f"read {key}") as client:
            try:
                await obstore.head_async(client, key)
            except Exception as error:
                if _is_missing_object_error(error):
                    return True
                raise
        return False

    @contextlib.asynccontextmanager
    async def _request(
        self, action: str, size: int = 0, *, is_basic: bool = False
    ) -> AsyncIterator[ObstoreClient]:
        """Yield a client for one request that transfers `size` bytes, under a time limit.

        Turns failures into a `_RequestError` that quotes no secret.
        """
        is_basic = is_basic and self._bucket.scheme == "s3"  # the other clouds need one client
        status = code = None
        seconds = CALL_SECONDS_MAX + size / BYTES_PER_SECOND_MIN
        try:
            async with asyncio.timeout(seconds):
                if is_basic not in self._clients:
                    self._clients[is_basic] = await asyncio.to_thread(
                        create_client, self._bucket, is_basic=is_basic
                    )
                yield self._clients[is_basic]
            return
        except TimeoutError:
            cause = f"no response within {seconds:.0f} s"
        except MissingObject:
            raise
        except StoreError as error:
            cause = str(error)
        except Exception as error:  # obstore raises its own errors, OSError and ValueError
            cause, status, code = _describe_error(error), _http_status(error), _error_code(error)
            if status in ("400", "401", "403") and code not in _COLD_STORAGE_REMEDIES:
                self._clients.clear()  # a file may have newer credentials
        message = f"cannot {action} in the archive {self.url}: {cause}"
        raise _RequestError(message, status, code) from None


async def _join_parts(parts: Sequence[Buffer]) -> bytes:
    """Join the parts. A large join runs in a thread, since it releases the GIL."""
    if len(parts) > 1 and sum(map(len, parts)) > _COPY_BYTES_PER_LOOP_STEP:
        return await asyncio.to_thread(b"".join, parts)
    return b"".join(parts)


def _http_status(error: BaseException) -> str | None:
    regex_match = _STATUS_PATTERN.search(str(error))
    return regex_match and regex_match["status"]


def _error_code(error: BaseException) -> str | None:
    regex_match = _ERROR_CODE_PATTERN.search(str(error))
    return regex_match and regex_match["code"]


def _is_missing_object_error(error: BaseException) -> bool:
    """Return whether the error reports a missing object.

    A missing bucket is a fault of the store, and must not look like a lost object.
    """
    is_not_found = isinstance(error, FileNotFoundError | NotFoundError)
    return is_not_found and _error_code(error) not in _MISSING_BUCKET_CODES


def _describe_error(error: Exception) -> str:
    text, status, code = str(error), _http_status(error), _error_code(error)
    if _METADATA_SERVICE_URL_PATTERN.search(text):
        return "no credentials are set, and the machine has no identity"
    if code in _COLD_STORAGE_REMEDIES:
        return (
            f"the object is in cold storage ({code}); {_COLD_STORAGE_REMEDIES[code]}, and exempt "
            "the archive from the bucket's rule that moves objects there"
        )
    if status or code:
        status_and_code = " ".join(filter(None, (status, code)))
        hint = _HINTS_BY_STATUS.get("403" if code == "AccessDenied" else status or "")
        if _OBJECT_LOCK_PATTERN.search(text):
            hint = "a retention period or a hold of the bucket locks the object"
        return f"the server responded with {status_and_code}" + (f"; {hint}" if hint else "")
    causes = (cause for pattern, cause in _CAUSES_BY_PATTERN.items() if re.search(pattern, text))
    return next(causes, f"the client failed with {type(error).__name__}")
