"""Creates obstore's client for a bucket. This blocks, because it reads credential files."""

from __future__ import annotations

import os
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

from obstore.store import AzureStore, GCSStore, S3Store

from storage.archive.cloud_credentials import (
    ENDPOINT_VARIABLES,
    aws_settings,
    azure_settings,
    first_nonempty_variable,
    google_settings,
)
from storage.archive.store import StoreError
from storage.archive.urls import Bucket

ObstoreClient = S3Store | GCSStore | AzureStore

_RETRY_CONFIG: Final = {
    "max_retries": 3,
    "retry_timeout": timedelta(seconds=15),
    "backoff": {
        "init_backoff": timedelta(milliseconds=100),
        "max_backoff": timedelta(seconds=2),
        "base": 3,
    },
}


def create_client(bucket: Bucket, *, is_basic: bool = False) -> ObstoreClient:
    """Create the client for a bucket, without sending a request.

    Errors other than StoreError may contain credentials. A basic client omits what some S3 servers
    lack: checksums of uploads, and bulk deletion.
    """
    variables = os.environ
    # CloudStore sets a time limit for each call, which depends on the call's size.
    options: dict[str, Any] = {"connect_timeout": "5s", "timeout": "1h"}
    client_class: Any
    if bucket.scheme == "s3":
        client_class, config = S3Store, aws_settings(variables)
        if is_basic:
            config["disable_bulk_delete"] = "true"
        else:
            # Object Lock requires a checksum. The signature needs SHA-256 anyway, so it is free.
            config["checksum_algorithm"] = variables.get("AWS_CHECKSUM_ALGORITHM") or "sha256"
        if ca_bundle_path := variables.get("AWS_CA_BUNDLE"):
            options["root_certificate"] = _read_file_of_variable(ca_bundle_path, "AWS_CA_BUNDLE")
    elif bucket.scheme == "az":
        client_class, config = AzureStore, azure_settings(variables)
    else:
        client_class, config = GCSStore, google_settings(variables)
    endpoint = config.get("endpoint") or first_nonempty_variable(
        variables, *ENDPOINT_VARIABLES[bucket.scheme]
    )
    options["allow_http"] = endpoint.startswith("http://")
    client: ObstoreClient = client_class(
        bucket.name,
        prefix=bucket.prefix or None,
        config=config,
        client_options=options,
        retry_config=_RETRY_CONFIG,
    )
    return client


def _read_file_of_variable(path: str, variable: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise StoreError(f"cannot read {path} of {variable}: {error.strerror}") from None
