"""The forms of librdkafka's `ssl.ca.location` in the properties file for a mirror."""

from __future__ import annotations

import pytest

from ottla.client.settings.kafka_properties import tls_of
from ottla.client.settings.key_stores import read_store
from ottla.core.errors import ConfigError
from tests.support.security.certificates import Authority


@pytest.mark.parametrize("location", ["probe", "/etc/ssl/certs/"])
def test_the_authorities_of_the_machine_are_not_copied_into_a_link(tmp_path, location):
    security = tls_of({"ssl.ca.location": location}, tmp_path)
    assert (security.tls, security.tls_ca, security.checks_hostname) == (True, "", True)


def test_a_directory_provides_only_the_authorities_that_openssl_would_trust(tmp_path):
    trusted = Authority(tmp_path, "trusted").sign("a").authority
    Authority(tmp_path, "other")
    properties = {"ssl.ca.location": str(tmp_path)}
    with pytest.raises(ConfigError, match="openssl rehash"):
        tls_of(properties, tmp_path)
    for name, target in {"0a1b2c3d.0": trusted, "4e5f6a7b.0": trusted, "00000000.0": "x"}.items():
        (tmp_path / name).symlink_to(target)
    assert tls_of(properties, tmp_path).tls_ca == read_store(str(trusted)).certificates
