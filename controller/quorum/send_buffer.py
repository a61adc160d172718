"""Replaces the library's network transport: messages wait here until the turn ends."""

from __future__ import annotations

from controller.quorum import library
from controller.quorum.library import Node
from controller.quorum.members import Members
from controller.quorum.messages import Message
from ottla.core.identifiers import NIL_UUID


class SendBuffer(library.Transport):  # type: ignore[misc]
    """Adds to each vote request the directory id of the voter that it addresses (KIP-853)."""

    def __init__(self, members: Members) -> None:
        super().__init__(None, None, [])
        self.messages: list[tuple[int, Message]] = []
        self._members = members

    def send(self, node: Node, message: Message) -> bool:
        if message["type"] in ("request_vote", "pre_vote"):
            voter = self._members.voters.get(node.id)
            directory_id = None if voter is None else voter.directory_id
            message = {**message, "directory_id": directory_id or NIL_UUID}
        self.messages.append((node.id, message))
        return True
