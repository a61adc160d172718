"""The checkpoints have the format of LMDB 0.9, whatever the library's default is."""

import os
import subprocess
import sys

import lmdb
import pytest

from storage.checkpoints.lmdb_store import LmdbStore

pytestmark = pytest.mark.skipif(
    not hasattr(lmdb.Environment, "lib_version"), reason="this lmdb has only one format"
)


def major_version(path):
    with lmdb.open(str(path), readonly=True, lock=False) as environment:
        return environment.lib_version()[0]


@pytest.mark.process
@pytest.mark.parametrize("then", ["close", "rewrite"])
def test_a_new_file_ignores_the_default_format_of_the_library(tmp_path, then):
    code = f"from {LmdbStore.__module__} import LmdbStore; LmdbStore({str(tmp_path)!r}).{then}()"
    environment = {**os.environ, "LMDB_DEFAULT_LIB_VERSION": "1"}
    subprocess.run([sys.executable, "-c", code], env=environment, check=True)
    assert major_version(tmp_path) == 0


def test_a_file_of_the_other_format_opens_and_a_scrub_converts_it(tmp_path):
    with lmdb.open(str(tmp_path), lib_version=1, lock=False) as old, old.begin(write=True) as put:
        put.put(b"key", b"value")
    store = LmdbStore(str(tmp_path))
    store.rewrite()
    assert store.read(b"key") == b"value"
    store.close()
    assert major_version(tmp_path) == 0
