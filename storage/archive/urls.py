"""Parses the URL of an archive, and validates the keys of its objects. Does no I/O."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from storage.archive.store import ArchiveError

_SCHEME_PATTERN: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:")
_BUCKET_URL_PATTERN: Final = re.compile(
    r"(?P<scheme>s3|gs|az)://(?P<name>[A-Za-z0-9][\w.-]*)(?P<prefix>(?:/[\w.=+-]+)*)/?", re.ASCII
)
_CONNECTION_STRING_PATTERN: Final = re.compile(r"AccountKey=|SharedAccessSignature=", re.IGNORECASE)


class Bucket(NamedTuple):
    scheme: str
    name: str
    prefix: str
    """The prefix of all keys, without a slash at either end. It may be empty."""


def parse_url(url: str) -> Bucket | str:
    """Return the bucket, or the path of the folder. An ArchiveError never repeats the URL."""
    has_scheme = _SCHEME_PATTERN.match(url) is not None
    if url.startswith("file:///"):
        return url.removeprefix("file://")
    if _CONNECTION_STRING_PATTERN.search(url) or (has_scheme and re.search("[@?]", url)):
        raise ArchiveError(
            "the URL of an archive must not have a user, a key or a query; put credentials and "
            "the endpoint into the cloud's variables, such as AWS_ACCESS_KEY_ID and "
            "AWS_ENDPOINT_URL"
        )
    if url and not has_scheme:
        return url
    bucket_match = _BUCKET_URL_PATTERN.fullmatch(url)
    if bucket_match is None or {".", ".."} & set(bucket_match["prefix"].split("/")):
        raise ArchiveError(
            "an archive is a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or "
            "az://CONTAINER/PREFIX; a prefix is optional, and has letters, digits and . _ - + = /"
        )
    return Bucket(
        bucket_match["scheme"], bucket_match["name"], bucket_match["prefix"].removeprefix("/")
    )


def check_key(key: str) -> None:
    """Raise ArchiveError if a key could lead out of the archive.

    Keys come from manifests, which may be damaged.
    """
    if "\0" in key or any(not part or part.startswith(".") for part in key.split("/")):
        raise ArchiveError(f"{key!r} is not the key of an object of an archive")
