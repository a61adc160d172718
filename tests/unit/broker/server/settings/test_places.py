import pytest

from broker.server.settings.check import validate
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import changed, node_settings

BASE = node_settings()


@pytest.mark.parametrize("setting", ["internal_listener", "raft_listener", "http_listener"])
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "0.0.0.0", ""])
def test_a_port_of_clients_is_used_by_nothing_else(setting: str, host: str) -> None:
    others = {"allow_plaintext": True, "advertised_internal_listener": "a:19092"}
    settings = changed(BASE, **others, **{setting: f"{host}:9092"})  # type: ignore[arg-type]
    name = setting.replace("_", r"\.")
    with pytest.raises(
        ConfigError, match=rf"^{name} \({host}:9092\) uses port 9092, which listeners"
    ):
        validate(settings)


def test_two_listeners_that_a_wildcard_joins_are_refused() -> None:
    settings = changed(
        BASE,
        allow_plaintext=True,
        listeners=("PLAINTEXT://0.0.0.0:9092", "X://127.0.0.1:9092"),
        advertised_listeners=("PLAINTEXT://a:1", "X://b:2"),
        listener_security_protocol_map=("X:PLAINTEXT",),
    )
    with pytest.raises(ConfigError, match="give each a port of its own"):
        validate(settings)


@pytest.mark.parametrize("http", ["127.0.0.2:9092", "[::1]:9092", "127.0.0.1:9093"])
def test_one_port_on_two_interfaces_is_allowed(http: str) -> None:
    assert validate(changed(BASE, http_listener=http)) == []


def test_a_name_is_an_interface_that_a_wildcard_covers() -> None:
    settings = changed(BASE, allow_plaintext=True, internal_listener="broker-1:9092")
    assert all("uses port" not in warning for warning in validate(settings))
    everywhere = changed(
        settings, listeners=("PLAINTEXT://0.0.0.0:9092",), advertised_listeners=("PLAINTEXT://a:1",)
    )
    with pytest.raises(ConfigError, match="uses port 9092"):
        validate(everywhere)


def test_a_port_of_a_role_that_the_node_does_not_have_is_free() -> None:
    broker = changed(BASE, process_roles=("broker",), http_listener="127.0.0.1:29092")
    assert validate(broker) == []


@pytest.mark.parametrize(
    ("voters", "message"),
    [
        (("1@a:1", "1@b:1"), "names node 1 twice"),
        (("1@a:1", "2@a:1"), "nodes 1 and 2 are both at a:1"),
    ],
)
def test_voters_that_cannot_be_told_apart_are_refused(
    voters: tuple[str, ...], message: str
) -> None:
    with pytest.raises(ConfigError, match=f"^controller.quorum.voters.*{message}"):
        validate(changed(BASE, controller_quorum_voters=voters))


@pytest.mark.parametrize(
    ("voter", "warns"),
    [
        ("1@127.0.0.1:29099", True),
        ("1@10.0.0.1:29092", True),
        ("1@controller-1:29092", False),
        ("1@localhost:29092", False),
    ],
)
def test_a_node_that_is_a_voter_elsewhere_is_warned(voter: str, warns: bool) -> None:
    warnings = validate(changed(BASE, controller_quorum_voters=(voter,)))
    assert ["raft.listener is 127.0.0.1:29092" in warning for warning in warnings] == [True] * warns


@pytest.mark.parametrize(
    ("bootstrap", "voters", "warns"),
    [
        (("localhost:9093",), ("1@127.0.0.1:29092",), True),  # it is alone, and not there
        (("a:29092", "b:29092"), ("1@a:29092", "2@b:29092"), True),  # of the quorum, as in Kafka
        (("a:9092",), ("1@a:29092", "2@b:29092"), True),  # of clients
        (("a:19092", "b:9092"), ("1@a:29092", "2@b:29092"), False),
        (("a:39092",), ("1@a:29092", "2@b:29092"), False),  # another machine's may differ
    ],
)
def test_bootstrap_servers_that_are_no_internal_listeners_are_a_warning(
    bootstrap: tuple[str, ...], voters: tuple[str, ...], warns: bool
) -> None:
    settings = changed(
        BASE,
        controller_quorum_voters=voters,
        controller_quorum_bootstrap_servers=bootstrap,
        raft_listener="127.0.0.1:29092",
    )
    found = [one for one in validate(settings) if "needs the internal.listener" in one]
    assert len(found) == warns


def test_an_address_that_only_this_machine_can_dial_is_a_warning() -> None:
    """A node alone works with it."""
    settings = changed(BASE, controller_quorum_bootstrap_servers=("0.0.0.0:19092",))
    (warning,) = validate(settings)
    assert warning.startswith("controller.quorum.bootstrap.servers: no other machine can connect")
