"""The stores in memory and in a folder fulfil the contract of a store."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.archive.object_stores import ObjectStore, object_store
from tests.support.archive.store_contract import StoreContract, assert_missing_location_fails
from tests.support.in_loop import in_loop


@pytest.fixture(scope="module", params=["memory", "folder"])
def server(request, tmp_path_factory) -> Iterator[ObjectStore | None]:
    if request.param == "memory":
        yield None
        return
    with object_store(request.param, tmp_path_factory.mktemp("store")) as running:
        yield running


class TestLocalStores(StoreContract):
    pass


@pytest.mark.parametrize("server", ["folder"], indirect=True)
@in_loop
async def test_a_missing_folder_or_bucket_is_not_an_empty_archive(server, monkeypatch):
    await assert_missing_location_fails(server, monkeypatch)
