"""An archive in a bucket of S3, GCS or Azure, through obstore."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING, Final

import obstore
from obstore.exceptions import NotFoundError

from storage.archive.cloud_clients import Client, create_client
from storage.archive.store import Listed, MissingObject, StoreError
from storage.archive.urls import Bucket, check_key
from storage.vfs import Buffer

if TYPE_CHECKING:
    from obstore import GetOptions

CALL_SECONDS_MAX: Final = 30.0
"""For a request and its retries, plus the time for its bytes at BYTES_PER_SECOND_MIN."""
BYTES_PER_SECOND_MIN: Final = 256 * 1024
_CHUNK_BYTES: Final = 4 * 1024 * 1024
"""The most that the event loop copies in one step."""
_KEYS_PER_REQUEST: Final = 1000
_DELETIONS_PER_REQUEST: Final = 100
"""S3 allows 1,000, but a busy server needs more than CALL_SECONDS_MAX for them."""
_DELETIONS_AT_ONCE: Final = 16

_STATUS: Final = re.compile(r"status code: (\d{3})|[Ss]tatus (\d{3})")
_CODE: Final = re.compile(r"(?:<Code>|\(code: )([A-Za-z]{1,60})[<)]")
_NO_BUCKET: Final = ("NoSuchBucket", "ContainerNotFound")
_HINTS: Final = {
    "301": "check the region",
    "401": "check the credentials",
    "403": "check the credentials and their rights",
    "404": "check that the bucket exists",
}
_CAUSES: Final = {
    r"/latest/api/token|/computeMetadata/|/metadata/identity/": (
        "no credentials are set, and the machine has no identity"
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


class CloudStore:
    """Each put is one request, so a crash leaves no unfinished multipart upload.

    obstore's errors quote URLs and responses, which may have signatures and keys. Their text is
    therefore never passed on: a message has only the status, the error code and fixed words.
    """

    object_bytes_max = 64 * 1024 * 1024  # each request costs money

    def __init__(self, bucket: Bucket) -> None:
        self.url = f"{bucket.scheme}://{bucket.name}/{bucket.prefix}".removesuffix("/")
        self._bucket = bucket
        self._client: Client | None = None

    async def put(self, key: str, parts: Sequence[Buffer]) -> None:
        check_key(key)
        async with self._request(f"write {key}", sum(map(len, parts))) as client:
            data = parts[0] if len(parts) == 1 else await _joined(parts)
            await obstore.put_async(client, key, data, use_multipart=False)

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
                if _is_missing(error):
                    raise MissingObject(key) from None
                # Servers refuse a range that begins after the end in different ways.
                is_refused = _status(error) == "416" or "Range" in str(error)
                if is_refused and (await obstore.head_async(client, key))["size"] <= position:
                    return b""
                raise
        start, end = response.range
        async with self._request(f"read {key}", end - start):
            chunks = [chunk async for chunk in response.stream(_CHUNK_BYTES)]
        return (await _joined(chunks))[:size]

    async def delete(self, keys: Sequence[str]) -> None:
        # Only S3 reports a missing key as deleted. Elsewhere it would end a request for many keys.
        is_bulk = self._bucket.scheme == "s3"
        step = _DELETIONS_PER_REQUEST if is_bulk else _DELETIONS_AT_ONCE
        for first in range(0, len(keys), step):
            some = keys[first : first + step]
            for key in some:
                check_key(key)
            async with self._request("delete objects") as client:
                requests = [some] if is_bulk else [[key] for key in some]
                for result in await asyncio.gather(
                    *(obstore.delete_async(client, request) for request in requests),
                    return_exceptions=True,
                ):
                    if isinstance(result, BaseException) and (is_bulk or not _is_missing(result)):
                        raise result

    async def list(self, prefix: str) -> AsyncIterator[Listed]:
        if prefix:
            check_key(prefix.removesuffix("/"))
        async with self._request("list objects") as client:
            pages = obstore.list(client, prefix or None, chunk_size=_KEYS_PER_REQUEST)
        while True:
            async with self._request("list objects"):
                page = await anext(pages, None)
            if page is None:
                return
            for found in page:
                yield Listed(found["path"], found["size"])

    @contextlib.asynccontextmanager
    async def _request(self, action: str, size: int = 0) -> AsyncIterator[Client]:
        seconds = CALL_SECONDS_MAX + size / BYTES_PER_SECOND_MIN
        try:
            async with asyncio.timeout(seconds):
                if self._client is None:
                    self._client = await asyncio.to_thread(create_client, self._bucket)
                yield self._client
            return
        except TimeoutError:
            cause = f"no response within {seconds:.0f} s"
        except MissingObject:
            raise
        except StoreError as error:
            cause = str(error)
        except Exception as error:  # obstore raises its own errors, OSError and ValueError
            cause = _cause(error)
            if _status(error) in ("400", "401", "403"):
                self._client = None  # a file may have newer credentials
        raise StoreError(f"cannot {action} in the archive {self.url}: {cause}") from None


async def _joined(parts: Sequence[Buffer]) -> bytes:
    """A large join releases the GIL, so a thread takes it off the event loop."""
    if len(parts) > 1 and sum(map(len, parts)) > _CHUNK_BYTES:
        return await asyncio.to_thread(b"".join, parts)
    return b"".join(parts)


def _status(error: BaseException) -> str | None:
    found = _STATUS.search(str(error))
    return found and (found[1] or found[2])


def _is_missing(error: BaseException) -> bool:
    """A missing bucket is a fault of the store. It must not look like a lost object."""
    code = _CODE.search(str(error))
    is_not_found = isinstance(error, FileNotFoundError | NotFoundError)
    return is_not_found and not (code and code[1] in _NO_BUCKET)


def _cause(error: Exception) -> str:
    text, status = str(error), _status(error)
    code = _CODE.search(text)
    if status or code:
        said = " ".join(filter(None, (status, code and code[1])))
        return f"the server responded with {said}" + (
            f"; {_HINTS[status]}" if status in _HINTS else ""
        )
    causes = (cause for pattern, cause in _CAUSES.items() if re.search(pattern, text))
    return next(causes, f"the client failed with {type(error).__name__}")
