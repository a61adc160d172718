import pytest
from starlette.datastructures import Headers

from broker.http.site.base_path import without_base
from broker.http.site.problems import Problem
from broker.http.site.proxies import RequestClient, proxy_misconfiguration, resolve_request_client
from broker.settings.node import WebSettings

TRUSTED = WebSettings(trusted_proxies=("10.0.0.0/24", "fd00::1")).proxy_networks()


def sender(peer, *lines):
    raw = [tuple(one.encode().split(b": ", 1)) for one in ("host: inner", *lines)]
    return resolve_request_client(peer, "http", Headers(raw=raw), TRUSTED)


@pytest.mark.parametrize(
    ("values", "address"),
    [
        (["192.0.2.1"], "192.0.2.1"),
        (["127.0.0.1, 192.0.2.1"], "192.0.2.1"),
        (["nonsense,192.0.2.1, 10.0.0.9"], "192.0.2.1"),
        (["10.0.0.3", "192.0.2.1", "10.0.0.9"], "192.0.2.1"),
        (["10.0.0.3, 10.0.0.9"], "10.0.0.3"),
        (["192.0.2.1:50123"], "192.0.2.1"),
        (["[2001:DB8::0:1]:443"], "2001:db8::1"),
        (["::ffff:192.0.2.1"], "192.0.2.1"),
    ],
)
@pytest.mark.parametrize("peer", ["10.0.0.1", "::ffff:10.0.0.1", "fd00::1"])
def test_the_client_is_the_last_address_that_is_no_trusted_proxy(peer, values, address):
    assert sender(peer, *(f"x-forwarded-for: {one}" for one in values)).address == address


def test_only_a_trusted_proxy_is_believed():
    lines = ("x-forwarded-for: 192.0.2.1", "x-forwarded-proto: HTTPS, http", "x-forwarded-host: a")
    assert sender("10.0.1.1", *lines) == RequestClient("10.0.1.1", "http", "inner")
    assert sender("10.0.0.1", *lines) == RequestClient("192.0.2.1", "https", "a", is_forwarded=True)
    assert sender("10.0.0.1", "forwarded: for=192.0.2.1").address == "10.0.0.1"


@pytest.mark.parametrize(
    "line", ["x-forwarded-for: unknown", "x-forwarded-proto: ftp", "x-forwarded-host: a/b@c"]
)
def test_nonsense_of_a_proxy_is_refused(line):
    with pytest.raises(Problem):
        sender("10.0.0.1", line).origin()


def test_the_base_path_is_whole_segments_and_may_be_missing():
    paths = ["/kafka", "/kafka/", "/kafka/v1/x", "/v1/x", "/kafkaesque/v1"]
    found = [without_base(one, "/kafka") for one in paths]
    assert found == ["/", "/", "/v1/x", "/v1/x", "/kafkaesque/v1"]


@pytest.mark.parametrize(
    ("peer", "header", "origin", "ending"),
    [
        ("10.0.0.1", "x-forwarded-proto", "https://tools", None),
        ("10.0.0.1", "x-forwarded-proto", "https://inner", "Host header nor X-Forwarded-Host"),
        ("10.0.0.1", "x-forwarded-for", "http://tools", "sends no X-Forwarded-Proto"),
        ("10.9.0.1", "x-forwarded-proto", "http://tools", "is not in http.trusted.proxies"),
        ("10.9.0.1", "accept", "http://inner", None),
    ],
)
def test_the_cause_of_a_wrong_redirect_uri_is_named(peer, header, origin, ending):
    headers = Headers({header: "any", "referer": "https://tools/console/login"})
    fault = proxy_misconfiguration(peer, headers, TRUSTED, origin)
    assert fault is None if ending is None else fault.endswith(ending)
