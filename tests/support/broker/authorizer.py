"""An authorizer whose refusals a test lists."""

from __future__ import annotations

from broker.api.security.access import Operation, ResourceType
from broker.api.security.session import Session
from ottla.core.security.authorization import Decision, Rule


class Refusing:
    """Allows everything but what it was made with: resource names, or (operation, name)."""

    allows_all = False

    def __init__(self, *refused: str | tuple[Operation, str]) -> None:
        self.refused = set(refused)
        self.may_anything = True
        """Whether there is a resource of every type that clients may use."""

    def allows(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> bool:
        return name not in self.refused and (operation, name) not in self.refused

    def allows_any(self, session: Session, operation: Operation, resource: ResourceType) -> bool:
        return self.may_anything

    def rights_fingerprint(self, session: Session) -> bytes:
        return repr(self.refused).encode()

    def decide(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> Decision:
        allowed = self.allows(session, operation, resource, name)
        return Decision(allowed, Rule.NO_ENTRY if allowed else Rule.NOT_ALLOWED)
