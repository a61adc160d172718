"""The stores for S3 and Azure fulfil the contract of a store, on SeaweedFS and Azurite."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from storage.archive.store import StoreError
from storage.archive.stores import open_store
from tests.support.archive.object_stores import SECRET, ObjectStore, object_store
from tests.support.archive.store_contract import StoreContract, assert_missing_location_fails
from tests.support.in_loop import in_loop


@pytest.fixture(scope="module", params=["s3", "az"])
def server(request, tmp_path_factory) -> Iterator[ObjectStore]:
    with object_store(request.param, tmp_path_factory.mktemp("store")) as running:
        yield running


class TestCloudStores(StoreContract):
    pass


@in_loop
async def test_a_missing_folder_or_bucket_is_not_an_empty_archive(server, monkeypatch):
    await assert_missing_location_fails(server, monkeypatch)


@in_loop
async def test_a_wrong_key_is_reported_without_the_key(server, monkeypatch):
    server.use(monkeypatch)
    for name, value in server.environment.items():
        if value == SECRET:
            monkeypatch.setenv(name, "d3Jvbmcta2V5")
    with pytest.raises(StoreError, match="403 .*check the credentials") as raised:
        await open_store(server.url).put("id/data/1", [b"x"])
    assert "d3Jvbmcta2V5" not in str(raised.value)
