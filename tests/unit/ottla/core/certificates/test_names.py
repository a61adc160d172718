from __future__ import annotations

import pytest

from ottla.core.certificates.names import NodeNames, first_duplicate, parse_client, parse_node


@pytest.mark.parametrize(
    ("text", "node_id", "names"),
    [
        ("broker-1", 1, ("broker-1",)),
        ("broker-12.example.com, 10.0.0.5", 12, ("broker-12.example.com", "10.0.0.5")),
        ("7=kafka", 7, ("kafka",)),
        ("7=broker-1", 7, ("broker-1",)),
        ("3=10.0.0.5,::1", 3, ("10.0.0.5", "::1")),
    ],
)
def test_a_node_has_an_id_and_names(text: str, node_id: int, names: tuple[str, ...]) -> None:
    assert parse_node(text) == NodeNames(node_id, names)


def test_a_certificate_names_the_node_as_the_quorum_knows_it() -> None:
    assert parse_node("broker-1,10.0.0.5").certificate_names == ("broker-1", "10.0.0.5", "node-1")
    assert parse_node("node-1").certificate_names == ("node-1",)


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("kafka", "as in 1=kafka"),
        ("10.0.0.5", "as in 1=10.0.0.5"),
        ("x=kafka", "'x' is not a node.id"),
        ("=kafka", "'' is not a node.id"),
        ("broker-1,", "'' is neither"),
        ("../broker-1", "neither a DNS name"),
        ("*.example.com", "neither a DNS name"),
        ("1=ca", "choose another name"),
        ("b" * 40 + "." + "c" * 40 + "1", "more than 64 characters"),
    ],
)
def test_a_wrong_node_is_refused_with_the_reason(text: str, fault: str) -> None:
    with pytest.raises(ValueError, match=fault):
        parse_node(text)


@pytest.mark.parametrize("text", ["", "a/b", "../alice", ".alice", "Clients-CA", "a" * 65, "a\nb"])
def test_a_client_name_that_cannot_name_a_file_is_refused(text: str) -> None:
    with pytest.raises(ValueError):
        parse_client(text)


def test_names_that_differ_only_in_case_are_duplicates() -> None:
    assert first_duplicate(["alice", "bob", "Alice"]) == "Alice"
    assert first_duplicate(["alice", "bob"]) is None
