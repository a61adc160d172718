"""The settings of the archive."""

from __future__ import annotations

import pytest

from broker.server.settings.check import validate
from ottla.core.errors import ConfigError
from storage.archive.stores import open_store
from tests.support.broker.node_settings import node_settings


@pytest.mark.parametrize(
    "url", ["s3://bucket", "gs://my_bucket/a/b", "az://container/env=prod", "s3://a.b/x-1"]
)
def test_a_bucket_is_accepted_without_a_request(url):
    assert validate(node_settings(ottla_archive_url=url + "/")) == []
    assert open_store(url + "/").url == url


def test_an_empty_url_is_no_archive():
    assert node_settings(ottla_archive_url="").archive.url is None


@pytest.mark.parametrize(
    "url",
    [
        "s3://key:HIDDEN@bucket/prefix",
        "s3://key:HID/DEN+HIDDEN@bucket",
        "s3://key:HIDDEN/bucket",
        "az://container?sv=1&sig=HIDDEN",
        "https://account.blob.example/container/HIDDEN",
        "DefaultEndpointsProtocol=https;AccountName=a;AccountKey=HIDDEN",
        "s3:/HIDDEN",
        "s3://bucket/../HIDDEN",
        "s3://bucket//HIDDEN",
        "s3://${HIDDEN}",
    ],
)
def test_a_credential_or_a_wrong_url_is_refused_and_not_repeated(url):
    with pytest.raises(ConfigError, match="^ottla.archive.url: ") as raised:
        node_settings(ottla_archive_url=url)
    assert "HIDDEN" not in str(raised.value)


def test_a_missing_folder_is_a_warning_and_is_not_created(tmp_path):
    assert validate(node_settings(ottla_archive_url=f"file://{tmp_path}")) == []
    (warning,) = validate(node_settings(ottla_archive_url=tmp_path / "a@b"))
    assert "mount or create it" in warning
    assert not (tmp_path / "a@b").exists()


@pytest.mark.parametrize(
    ("folder", "message"),
    [("data/log", "lies in"), ("data/metadata/backup", "lies in"), ("~/backup", "only a shell")],
)
def test_a_folder_that_cannot_be_meant_is_refused(folder, message):
    with pytest.raises(ConfigError, match=message):
        validate(node_settings(ottla_archive_url=folder))
