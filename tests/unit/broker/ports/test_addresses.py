import pytest

from broker.ports.addresses import (
    Address,
    invalid_host_reason,
    is_loopback,
    is_wildcard,
    parse_address,
    parse_listener,
)
from ottla.core.errors import ConfigError


@pytest.mark.parametrize(
    "host",
    [
        "broker.example",
        "broker.example.",
        "kafka_1",
        "bücher.example",
        "123456789012",  # a container's id
        "10.0.0.7",
        "::1",
        "fe80::1%eth0",
        "localhost",
        "",
    ],
)
def test_what_can_be_a_host_is_taken(host: str) -> None:
    assert invalid_host_reason(host) is None


@pytest.mark.parametrize(
    "host", ["${HOST_IP}", "$(POD)", "$HOST", "<your-ip>", "{{ .Values.host }}", "%HOST%"]
)
def test_a_placeholder_is_called_one(host: str) -> None:
    with pytest.raises(ConfigError, match="is a placeholder that was not filled in; correct 'PL"):
        parse_listener(f"PLAINTEXT://{host}:9092", "advertised.listeners", ())


@pytest.mark.parametrize(
    ("host", "fault"),
    [
        ("broker .example", "' ' cannot be part of one"),
        ("'broker'", "cannot be part of one"),
        ("*", "cannot be part of one"),
        ("http://broker", "neither a host name nor an IPv6 address"),
        ("::g", "neither a host name nor an IPv6 address"),
        ("10.0.0.256", "is no IPv4 address"),
        ("10.0.0", "is no IPv4 address"),
        ("010.0.0.1", "is no IPv4 address"),
        ("a..b", "a part of it is empty"),
        ("a" * 64 + ".example", "more than 63 characters"),
        ("a." * 130, "too long"),
    ],
)
def test_what_no_machine_is_called_is_refused(host: str, fault: str) -> None:
    assert fault in (invalid_host_reason(host) or "")


def test_an_ipv6_address_needs_no_brackets_as_in_kafka() -> None:
    assert (
        parse_address("::1:9092", "x") == parse_address("[::1]:9092", "x") == Address("::1", 9092)
    )
    listener = parse_listener("PLAINTEXT://2001:db8::5:9092", "listeners", ())
    assert str(listener.address) == "[2001:db8::5]:9092"


@pytest.mark.parametrize("port", ["0", "65536", "1000000", "-1"])
def test_a_port_out_of_range_is_named(port: str) -> None:
    with pytest.raises(
        ConfigError, match=rf"^http.listener: port {port} is not between 1 and 65535"
    ):
        parse_address(f"127.0.0.1:{port}", "http.listener")


def test_quotes_and_placeholders_around_a_whole_value_are_named() -> None:
    with pytest.raises(ConfigError, match="remove the quotes"):
        parse_listener('"PLAINTEXT://a:1"', "listeners", ())
    with pytest.raises(ConfigError, match="fill in the placeholder"):
        parse_address("${RAFT}", "raft.listener")


@pytest.mark.parametrize(
    ("protocol", "uses_tls", "uses_sasl"),
    [
        ("PLAINTEXT", False, False),
        ("SSL", True, False),
        ("SASL_PLAINTEXT", False, True),
        ("SASL_SSL", True, True),
    ],
)
def test_a_listener_has_one_of_kafkas_four_protocols(
    protocol: str, uses_tls: bool, uses_sasl: bool
) -> None:
    for listener in (
        parse_listener(f"{protocol}://:9093", "listeners", ()),
        parse_listener("CLIENTS://:9093", "listeners", (f"CLIENTS:{protocol}",)),
    ):
        assert (listener.uses_tls, listener.uses_sasl) == (uses_tls, uses_sasl)


def test_a_name_without_a_protocol_is_led_to_tls_first() -> None:
    with pytest.raises(ConfigError, match=r"add 'X:SASL_SSL' or 'X:SSL' to .* or 'X:PLAINTEXT' if"):
        parse_listener("X://a:1", "listeners", ())


@pytest.mark.parametrize("host", ["", "0.0.0.0", "0", "::", "0:0:0:0:0:0:0:0"])
def test_every_spelling_of_all_interfaces_is_known(host: str) -> None:
    assert is_wildcard(host)
    assert not is_loopback(host)
