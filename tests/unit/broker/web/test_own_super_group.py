from types import SimpleNamespace

import pytest

from broker.http.site.messages import AccessRules
from broker.http.site.problems import Problem
from broker.web.console.access import remove_user_from_group


def test_the_console_keeps_you_in_the_group_that_makes_you_a_super_user():
    node = SimpleNamespace(call=lambda _: AccessRules(False, ["Group:platform"]))
    user = SimpleNamespace(principal="User:alice", node=node)
    request = SimpleNamespace(user=user, query={"edit": "alice"}, form={"group": "platform"})
    with pytest.raises(Problem) as refused:
        remove_user_from_group(request)
    assert "makes you a super user" in refused.value.detail
