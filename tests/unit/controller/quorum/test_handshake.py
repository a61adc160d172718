"""Metadata that gRPC accepts."""

from __future__ import annotations

from controller.quorum.messages import HELLO_METADATA_KEY, WELCOME_METADATA_KEY


def test_binary_metadata_has_the_suffix_that_grpc_asks_for() -> None:
    assert HELLO_METADATA_KEY.endswith("-bin")
    assert WELCOME_METADATA_KEY.endswith("-bin")
