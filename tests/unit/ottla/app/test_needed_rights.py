"""The commands that grant the rights of an app."""

import re
import shlex
from typing import Annotated

import pytest
from google.protobuf.api_pb2 import Api

from ottla.app import App, Protobuf
from ottla.app.needed_rights import grant_script
from ottla.core.errors import ConfigError


def test_names_are_quoted_for_the_shell():
    app = App("a b; $(c)")
    app.listener("orders")(lambda value: None)
    words = shlex.split(grant_script(app, "User:CN=x y", [])[1])
    assert words == ["ottla", "acl", "allow", "User:CN=x y", "read", "group:a b; $(c)"]


def test_a_pattern_gets_a_comment_and_no_wider_right():
    app = App("shop")
    app.listener(re.compile("orders.*\n"), dead_letters="letters")(lambda value: None)
    lines = "\n".join(grant_script(app, "User:a", [])).splitlines()
    assert [line[0] for line in lines if "orders" in line] == ["#"]
    assert "ottla acl allow User:a write,create topic:letters" in lines


def test_an_answer_that_registers_nothing_only_reads_its_subject():
    app = App("shop")

    @app.listener("orders", to="apis")
    def handle(value: bytes) -> Annotated[Api, Protobuf(subject="api", register=False)]:
        return Api()

    lines = grant_script(app, "User:a", [])
    assert "ottla acl allow User:a read subject:api" in lines
    assert not [line for line in lines if "write subject:" in line or "apis-value" in line]


def test_a_wrong_topic_of_a_send_is_refused():
    with pytest.raises(ConfigError, match="not a topic name"):
        grant_script(App("shop"), "User:a", ["*"])
