"""Which node a caller may act as."""

from __future__ import annotations

import pytest

from controller.callers import (
    COMMANDS_ABOUT_SENDER,
    certificate_fault,
    check_may_open_session,
    check_sender,
)
from controller.decisions.commands import COMMANDS, AllowedSender
from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.plaintext_caller import PlaintextCaller


@pytest.mark.parametrize(
    ("names", "name_required", "fault"),
    [
        ({"node-3"}, True, None),
        ({"broker-3", "node-3", "node-4"}, True, None),
        ({"node-4"}, False, "node 3 shows a certificate for node-4, not for node-3"),
        ({"node-33"}, False, "node 3 shows a certificate for node-33, not for node-3"),
        ({"node-3.example.com"}, False, None),
        ({"broker-3"}, False, None),
        (set(), False, None),
        ({"broker-3"}, True, "the certificate of node 3 does not contain the DNS name node-3"),
        (set(), True, "the certificate of node 3 does not contain the DNS name node-3"),
    ],
)
def test_the_name_in_a_certificate_decides(
    names: set[str], name_required: bool, fault: str | None
) -> None:
    assert certificate_fault(names, 3, name_required=name_required) == fault


class Node(PlaintextCaller):
    """A caller that has proved to be one node."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id

    def identity_fault(self, node_id: int) -> str | None:
        return None if node_id == self._node_id else "an impostor"


def test_a_broker_reports_only_about_itself() -> None:
    for kind in COMMANDS_ABOUT_SENDER:
        command = pb.Command()
        getattr(command, kind).broker_id = 3
        check_sender(command, Node(3))
        check_sender(command, PlaintextCaller())
        with pytest.raises(ProtocolError, match="an impostor") as refused:
            check_sender(command, Node(4))
        assert refused.value.code == (
            ErrorCode.INVALID_REGISTRATION
            if kind == "register_broker"
            else ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        )


def test_each_command_with_a_sender_is_known() -> None:
    """`unregister_broker` names the broker that an administrator removes."""
    with_sender = {
        kind
        for kind, row in COMMANDS.items()
        if row.sender is AllowedSender.BROKER
        and "broker_id" in pb.Command.DESCRIPTOR.fields_by_name[kind].message_type.fields_by_name
    }
    assert with_sender == COMMANDS_ABOUT_SENDER | {"unregister_broker"}
    check_sender(pb.Command(unregister_broker=pb.UnregisterBroker(broker_id=3)), Node(4))
    check_sender(pb.Command(), Node(4))


def test_a_session_belongs_to_its_broker() -> None:
    check_may_open_session(3, Node(3))
    with pytest.raises(ProtocolError, match="an impostor"):
        check_may_open_session(3, Node(4))
