"""Refuses a stale plan or form with status 409. See ottla/client/inspection/plan_basis.py.

A template carries the basis in a hidden field:

    <input type="hidden" name="basis" value="{{ basis.text() | typed }}">
"""

from __future__ import annotations

from broker.http.site.problems import Problem
from broker.web.user_request import UserRequest
from ottla.client.connections.leaders import TopicPartition
from ottla.client.inspection.plan_basis import Basis, StalePlanError, check_basis, parse_basis


def refuse_stale_form(
    user: UserRequest, basis: Basis | str, outcome: str, advice: str
) -> dict[TopicPartition, int]:
    """Raise Problem 409 if `basis`, or the basis in the text of a form's field, is stale.

    The problem reads "`outcome`, because <reason>; `advice`". Returns the targets of the basis.
    """
    try:
        return check_basis(user.admin, parse_basis(basis) if isinstance(basis, str) else basis)
    except StalePlanError as error:
        raise Problem(409, f"{outcome}, because {error.reason}; {advice}") from None
