"""The jobs and the stop hook of the chart."""

import http.server
import socket
import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from ottla_server.kubernetes import stopping
from ottla_server.kubernetes.certificates import issue
from ottla_server.kubernetes.prepare import prepare
from ottla_server.kubernetes.release import Release

from ottla.core.certificates.signing import names_of
from ottla.core.errors import ConfigError, OttlaError
from tests.support.cluster.kubernetes import FakeApi

NOW = datetime(2030, 1, 1, tzinfo=UTC)
RELEASE = Release(
    name="a",
    broker_count=4,
    is_secure=True,
    storage={"broker": {"size": "1024Gi", "className": ""}},
    variables={"OTTLA_CONTROLLER_QUORUM_VOTERS": "101@a-controller-101:29092"},
    certificates={"a-nodes": {"a-broker-1": ["a-broker-1", "node-1"]}},
)
SMALLER = replace(RELEASE, broker_count=3)


@pytest.fixture
def api():
    """RELEASE runs, beside another release whose name begins with its own."""
    api = FakeApi()
    api.claims = ["data-a-broker-broker-9"]
    prepare(api, RELEASE, NOW)
    claim = {"spec": {"resources": {"requests": {"storage": "1Ti"}}}}
    api.sets["a-broker"] = {"spec": {"replicas": 4, "volumeClaimTemplates": [claim]}}
    api.claims += [f"data-a-broker-{number}" for number in (1, 2, 3, 4)]
    return api


def with_variables(**variables):
    return replace(RELEASE, variables=RELEASE.variables | variables)


def certificate(api, key="tls.crt"):
    return x509.load_pem_x509_certificate(api.secrets["a-broker-1"][key])


def test_growing_and_installing_again_keep_every_secret(api):
    """As in bitnami/charts 31404 and stackabletech/kafka-operator 394, where the id changed."""
    before = dict(api.secrets)
    prepare(api, replace(RELEASE, broker_count=5), NOW)
    api.sets.clear()
    prepare(api, RELEASE, NOW)
    assert api.secrets == before


def test_two_clusters_share_no_secret(api):
    prepare(other := FakeApi(), RELEASE, NOW)
    assert all(other.secrets[name] != data for name, data in api.secrets.items())


@pytest.mark.parametrize(
    ("release", "complaint"),
    [
        (SMALLER, "ottla broker drain 4"),
        (with_variables(OTTLA_CLUSTER_ID="b" * 22), "belong to the cluster"),
        (with_variables(OTTLA_CONTROLLER_QUORUM_VOTERS="101@b:1"), "controllers.replicas"),
        (with_variables(OTTLA_NUM_PARTITION="3"), "num.partition; .*did you mean"),
        (with_variables(OTTLA_NUM_PARTITIONS="many"), "whole number"),
        (replace(RELEASE, storage={"broker": {"size": "1T", "className": ""}}), "larger volume"),
    ],
)
def test_a_harmful_change_is_refused(api, release, complaint):
    before = dict(api.secrets)
    with pytest.raises(ConfigError, match=complaint):
        prepare(api, release, NOW, lambda: {1, 2, 3, 4})
    assert api.secrets == before


def test_a_forgotten_retention_needs_consent(api):
    prepare(api, with_variables(OTTLA_LOG_RETENTION_MS="-1"), NOW)
    with pytest.raises(ConfigError, match="allowDataLoss"):
        prepare(api, RELEASE, NOW)
    prepare(api, replace(RELEASE, allow_data_loss=True), NOW)
    prepare(api, RELEASE, NOW)


def test_a_broker_leaves_only_if_it_is_known_to_be_empty(api):
    def unreachable():
        raise OttlaError("no broker responds")

    prepare(api, SMALLER, NOW, lambda: {1, 2, 3})
    prepare(api, RELEASE, NOW, unreachable)  # an update may be what repairs the cluster
    with pytest.raises(ConfigError, match="no broker responds"):
        prepare(api, SMALLER, NOW, unreachable)
    api.sets.clear()
    with pytest.raises(ConfigError, match="data-a-broker-4"):
        prepare(api, SMALLER, NOW, unreachable)


@pytest.mark.parametrize("name", ["a-cluster", "a-admin", "a-nodes"])
def test_a_lost_secret_is_not_invented_again(api, name):
    del api.secrets[name]
    with pytest.raises(ConfigError, match=name):
        prepare(api, RELEASE, NOW)
    assert name not in api.secrets


def test_certificates_stay_valid_for_twenty_years_with_their_first_keys(api):
    authority, key = certificate(api, "ca.crt"), certificate(api).public_key()
    for days in range(0, 20 * 365, 30):
        issue(api, RELEASE, now := NOW + timedelta(days))
        for file in ("tls.crt", "ca.crt"):
            assert certificate(api, file).not_valid_after_utc > now + timedelta(100)
    certificate(api).verify_directly_issued_by(authority)
    assert certificate(api).public_key() == key


def test_a_new_name_is_certified_beside_the_old_ones(api):
    issue(api, replace(RELEASE, certificates={"a-nodes": {"a-broker-1": ["new"]}}), NOW)
    assert {*names_of(certificate(api))} == {"new", "a-broker-1", "node-1"}


def test_a_certificate_of_another_authority_is_not_overwritten(api):
    issue(other := FakeApi(), RELEASE, NOW)
    api.secrets["a-broker-1"] = other.secrets["a-broker-1"]
    with pytest.raises(ConfigError, match="not signed by a-nodes"):
        issue(api, RELEASE, NOW)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statuses", "dns_error", "seconds_max", "request_count"),
    [
        ([200], None, 90, 1),
        ([503] * 20 + [200], None, 90, 21),
        ([503] * 20 + [200], socket.EAI_AGAIN, 90, 21),
        ([503] * 20 + [200], socket.EAI_NONAME, 90, stopping.CHECKS_WITHOUT_PEERS_MAX),
        ([None, None, 503, None, None, 200], None, 90, 6),
        ([None] * 20, None, 90, stopping.FAILED_REQUESTS_MAX),
        ([503], None, 0, 0),
    ],
)
def test_the_stop_hook_waits_only_while_that_can_help(
    statuses, dns_error, seconds_max, request_count, monkeypatch
):
    paths, resolve = [], socket.getaddrinfo

    class Node(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            if status := statuses[len(paths) - 1]:
                self.send_response(status)
                self.end_headers()

    def look_up(host, *rest):
        if host == "a-broker-ready" and dns_error:
            raise socket.gaierror(dns_error, "failed")
        return resolve("127.0.0.1", *rest)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setattr(stopping, "POLL_SECONDS", 0)
    with http.server.HTTPServer(("127.0.0.1", 0), Node) as node:
        threading.Thread(target=node.serve_forever, args=(0.01,), daemon=True).start()
        stopping.wait_to_stop(f"http://127.0.0.1:{node.server_port}", "a-broker-ready", seconds_max)
        node.shutdown()
    assert paths == ["/health/ok-to-stop"] * request_count
