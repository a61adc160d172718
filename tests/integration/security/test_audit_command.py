"""`ottla audit` and the console find what other commands have changed in a real cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from ottla.client.admin import Admin
from ottla.client.errors import LoginRefusedError
from ottla.testing import Cluster
from tests.support.client.command_line import run_in_process
from tests.support.http import web
from tests.support.waiting import wait_until

COMMANDS = (
    "topic create orders --partitions 2 --replication-factor 1",
    "config set --topic orders retention.ms=864000000",
    "group reset-offsets billing --topic orders --to-earliest --execute",
    "group reset-offsets odd\x1b[2J\u202e<b> --topic orders --to-earliest --execute",
    "user add alice --generate",
    "acl allow alice read topic:orders",
    "broker drain 4 --detach",
    "user remove alice --yes",
)
SENTENCES = {
    "retention": "changed the settings of topic orders: retention.ms from 7 d to 10 d.",
    "group billing": "reset the offsets of group billing: orders partition 0 from none to 0,",
    "created user alice": "created user alice.",
    "deleted user alice": "deleted user alice.",
    "revoked alice": "revoked rights: allow User:alice to read on topic orders.",
    "move": "began to move replicas: drain broker 4",
    "failed login": "Failed login as user mallory: ",
}


def test_each_change_is_found_by_its_words(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    with Cluster(brokers=4, secure=True, settings={"audit.log.topic": "__ottla_audit"}) as cluster:
        client = cluster.client_config
        password_file = tmp_path / "password"
        password_file.touch(0o600)
        password_file.write_text(client["sasl.password"])
        monkeypatch.setenv("OTTLA_BOOTSTRAP", cluster.bootstrap)
        monkeypatch.setenv("OTTLA_USER", client["sasl.username"])
        monkeypatch.setenv("OTTLA_PASSWORD_FILE", str(password_file))
        monkeypatch.setenv("OTTLA_TLS_CA", client["ssl.ca.location"])
        for command in COMMANDS:
            run_in_process(*command.split(), code=0)
        stranger = replace(cluster.security, user="mallory")
        with pytest.raises(LoginRefusedError), Admin(cluster.bootstrap, security=stranger) as admin:
            admin.describe_cluster()
        for words, sentence in SENTENCES.items():
            wait_until(lambda w=words, s=sentence: s in run_in_process("audit", w).text)
        login = (client["sasl.username"], client["sasl.password"])
        with web.client(cluster, auth=login) as http:
            web.log_in(http, *login)
            for words, sentence in SENTENCES.items():
                assert sentence in web.text_of(http.get("/console/audit", params={"text": words}))
            page = http.get("/console/audit", params={"text": "odd"}).text
            assert r"odd\x1b[2J\u202e&lt;b&gt;" in page
            assert "only changes" in http.get("/console/audit", params={"text": "nothing"}).text
