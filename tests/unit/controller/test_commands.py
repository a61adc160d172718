from __future__ import annotations

from typing import get_args, get_type_hints

import pytest

from controller.decisions.commands import COMMANDS, AllowedSender
from controller.decisions.decision import CommandPosition, Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState


def test_every_command_has_a_row() -> None:
    fields = pb.Command.DESCRIPTOR.oneofs_by_name["kind"].fields
    assert {field.name for field in fields} == COMMANDS.keys()


@pytest.mark.parametrize("kind", COMMANDS)
def test_the_functions_of_a_row_take_the_message_of_their_command(kind: str) -> None:
    row = COMMANDS[kind]
    message = type(getattr(pb.Command(), kind))
    hints = list(get_type_hints(row.decide).values())
    assert hints == [
        ClusterState,
        *([CommandPosition] if row.depends_on_log_position else []),
        message,
        Decision,
    ]
    for function in (row.check_bounds, row.add):
        if function is not None:
            hint = get_type_hints(function).get("command", message)
            assert message in (hint, *get_args(hint))


def test_only_the_controller_fences_activates_and_removes_expired_tokens() -> None:
    own = {kind for kind, row in COMMANDS.items() if row.sender is AllowedSender.CONTROLLER}
    assert own == {
        "pursue_goals",
        "give_up_folders",
        "give_up_replicas",
        "activate_controller",
        "fence_broker",
        "unfence_broker",
        "remove_expired_tokens",
        "purge_expired_topics",
    }
