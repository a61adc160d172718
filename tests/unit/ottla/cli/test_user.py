from __future__ import annotations

import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from ottla.cli.security import user
from ottla.core.security.accounts import Account
from tests.support.client.access_kafka import AccessKafka
from tests.support.client.command_line import CommandLine


@pytest.fixture
def kafka() -> AccessKafka:
    return AccessKafka()


@pytest.fixture
def ottla(kafka: AccessKafka, monkeypatch: pytest.MonkeyPatch) -> CommandLine:
    return CommandLine(kafka, monkeypatch)


def test_a_generated_password_is_shown_once(ottla: CommandLine, kafka: AccessKafka) -> None:
    done = ottla("user", "add", "alice", "--generate")
    assert done.lines[0] == "Added user alice."
    assert len(done.lines[1].removeprefix("Password: ")) == 32
    done = ottla("user", "add", "alice", "--generate", "--json")
    assert done.json["result"] == "changed"
    assert done.json["mechanisms"] == ["SCRAM-SHA-256", "SCRAM-SHA-512"]
    assert done.json["password"] not in ottla("user", "list", "--json").text
    assert len(kafka.users["alice"]) == 2


def test_a_password_from_a_file(ottla: CommandLine, kafka: AccessKafka, tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("secret\n")
    file.chmod(0o644)
    done = ottla(
        *("user", "add", "alice", "--new-password-file", str(file)),
        *("--mechanism", "scram-sha-512", "--iterations", "8192"),
    )
    assert (done.code, done.lines) == (0, ["Added user alice."])
    assert "Others can read" in done.errors
    assert [one.iterations for one in kafka.users["alice"].values()] == [8192]
    file.write_text("e\u0301")
    done = ottla("user", "add", "alice", "--new-password-file", str(file))
    assert done.code == 0
    assert "Some clients cannot use this password" in done.errors


def test_a_password_is_asked_for_twice(kafka: AccessKafka, monkeypatch: pytest.MonkeyPatch) -> None:
    typed = iter(["one", "one", "one", "other"])
    monkeypatch.setattr("ottla.cli.security.user.ask_password", lambda prompt: next(typed))
    for stream in (sys.stdin, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: True, raising=False)
    assert user._new_password("alice", None, generate=False) == "one"
    with pytest.raises(user.ConfigError, match="differ"):
        user._new_password("alice", None, generate=False)


def test_a_dry_run_changes_nothing_and_asks_for_nothing(
    ottla: CommandLine, kafka: AccessKafka
) -> None:
    assert ottla("user", "add", "alice", "--dry-run").lines == ["alice would be added."]
    assert kafka.users == {}
    ottla("user", "add", "alice", "--generate")
    assert ottla("user", "add", "alice", "--dry-run").lines == [
        "The password of alice would change."
    ]
    assert ottla("user", "remove", "alice", "--dry-run").lines == ["Would remove alice."]
    assert list(kafka.users) == ["alice"]


def test_list_and_remove(ottla: CommandLine, kafka: AccessKafka) -> None:
    assert ottla("user", "list").lines == ["There are no users; 'ottla user add NAME' adds one."]
    for name in ("bob", "alice"):
        ottla("user", "add", name, "--generate", "--mechanism", "SCRAM-SHA-256")
    assert [line.split() for line in ottla("user", "list").lines[2:]] == [
        ["alice", "SCRAM-SHA-256"],
        ["bob", "SCRAM-SHA-256"],
    ]
    assert ottla("user", "list", "--json").json[0] == {
        "groups": [],
        "cut_off": False,
        "user": "alice",
        "mechanisms": {"SCRAM-SHA-256": 4096},
    }
    done = ottla("user", "remove", "alice", "carol")
    assert (done.code, len(kafka.users)) == (1, 2)
    assert "there is no user 'carol'" in done.errors
    assert ottla("user", "remove", "alice", "bob").lines == ["Removed alice, bob."]
    assert kafka.users == {}


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        ((), 1, "alice needs a password: add --generate or --new-password-file"),
        (("--generate", "--new-password-file", "f"), 2, "exclude each other"),
        (("--generate", "--mechanism", "PLAIN"), 2, "expected SCRAM-SHA-256 or SCRAM-SHA-512"),
        (("--generate", "--keep-old", "24"), 2, "expected a duration"),
        (("--generate", "--keep-old", "91d"), 2, "0 to 90 days"),
        (("--generate", "--keep-old", "1h"), 1, "there is no user 'alice'"),
        (("--password-file", "f"), 2, "use --new-password-file"),
    ],
)
def test_wrong_usage(
    ottla: CommandLine, kafka: AccessKafka, arguments: tuple[str, ...], code: int, words: str
) -> None:
    done = ottla("user", "add", "alice", *arguments)
    assert done.code == code
    assert words in " ".join(done.errors.replace("│", " ").split())
    assert kafka.users == {}


def test_a_password_for_one_mechanism_removes_the_other(
    ottla: CommandLine, kafka: AccessKafka
) -> None:
    ottla("user", "add", "alice", "--generate")
    done = ottla("user", "add", "alice", "--generate", "--mechanism", "SCRAM-SHA-512")
    assert "loses the password for SCRAM-SHA-256" in done.errors
    assert list(kafka.users["alice"]) == [2]


@pytest.mark.parametrize("words", [("cut-off", "alice"), ("join", "alice", "payments")])
def test_kafka_has_no_groups_and_no_cut_offs(ottla: CommandLine, words: tuple[str, ...]) -> None:
    done = ottla("user", *words)
    assert done.code != 0
    assert "need Ottla 0.3" in done.errors


def test_a_name_with_the_type_of_a_principal(ottla: CommandLine, kafka: AccessKafka) -> None:
    assert "You probably mean zed" in ottla("user", "add", "User:zed", "--generate").errors
    ottla("user", "add", "zed", "--generate")
    assert ottla("user", "remove", "User:zed").lines == ["Removed User:zed."]
    assert ottla("user", "remove", "User:zed", "--dry-run").lines == ["Would remove zed."]


@pytest.mark.parametrize("name", ["*", "Group:ops", "group:ops", "ANONYMOUS"])
def test_a_name_that_means_others_is_refused(ottla, kafka, name) -> None:
    assert (ottla("user", "add", name, "--generate").code, kafka.users) == (1, {})


def test_kafka_cannot_keep_an_old_password_and_leaves_its_connections_open(ottla, kafka) -> None:
    ottla("user", "add", "alice", "--generate")
    before = dict(kafka.users["alice"])
    refused = ottla("user", "add", "alice", "--generate", "--keep-old", "24h")
    assert (refused.code, kafka.users["alice"]) == (1, before)
    assert "leaves the connections" in ottla("user", "add", "alice", "--generate").errors


def test_a_hint_has_its_arguments() -> None:
    assert user._command_hint("leave", "CN=a b", "ops") == """'ottla user leave "CN=a b" ops'"""
    assert user._command_hint("readmit", "$(x)") == "'ottla user readmit USER'"


def test_the_last_super_user_and_a_missing_prefix_are_noticed(monkeypatch, capsys) -> None:
    settings = {
        "super.users": "User:admin;Group:platform",
        "http.oidc.issuer": "https://idp.example",
        "http.oidc.user.prefix": "oidc:",
    }
    monkeypatch.setattr(user, "_broker_settings", lambda admin: settings)
    accounts = [Account("admin", is_cut_off=True), Account("alice", ("platform", "a"))]
    admin = SimpleNamespace(describe_accounts=lambda: accounts, describe_users=lambda: accounts)
    assert user._lockout_warnings(admin, removed=["alice"])
    assert user._lockout_warnings(admin, leaver="alice", left=["platform"])
    assert not user._lockout_warnings(admin, leaver="alice", left=["a"])
    assert not user._lockout_warnings(admin, removed=["admin"])
    user._warn_if_unknown_user(admin, Account("bob"))
    assert "oidc:bob" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["join alice staff", "leave alice staff", "readmit alice"])
def test_a_change_fails_if_a_live_broker_has_not_confirmed_it(ottla, monkeypatch, command):
    monkeypatch.setattr(
        "ottla.client.administration.accounts.describe_accounts", lambda *_: [Account("alice")]
    )
    monkeypatch.setattr("ottla.client.administration.accounts.send_change", lambda *_: [3])
    for down, code in ((set(), 1), ({3}, 0)):
        ottla.kafka.down = down
        done = ottla("user", *command.split())
        assert (done.code, "have not confirmed it: 3" in done.errors) == (code, True)


def test_an_interrupted_command_shows_the_password_that_may_be_stored(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = []

    def interrupt(_admin: object, _name: str, password: str, **_options: object) -> None:
        sent.append(password)
        raise KeyboardInterrupt

    monkeypatch.setattr("ottla.client.admin.Admin.set_password", interrupt)
    done = ottla("user", "add", "alice", "--generate")
    assert (done.code, done.lines) == (130, [f"Password: {sent[0]}"])
    assert "may be stored" in done.errors
    assert ottla("user", "add", "alice", "--generate", "--json").json["password"] == sent[1]


@pytest.mark.parametrize(
    "command",
    [
        "user add NAME --generate",
        "user add NAME --dry-run",
        "user add NAME",
        "user add User:NAME --generate",
        "user add Group:NAME --generate",
        "user add NAME --generate --keep-old 1h",
        "user remove NAME",
        "user join NAME NAME --dry-run",
        "user leave NAME NAME --dry-run",
        "user cut-off NAME --dry-run",
        "user readmit NAME --dry-run",
        "acl allow User:NAME read group:NAME",
        "acl deny User:a read topic:NAME",
    ],
)
def test_a_name_cannot_add_a_line_or_control_the_terminal(ottla, monkeypatch, command):
    def describe_accounts(_, names=None):
        return [Account(name) for name in names or ()]

    monkeypatch.setattr("ottla.client.admin.Admin.describe_accounts", describe_accounts)
    done = ottla(*(word.replace("NAME", "eve\nforged\x1b[2J") for word in command.split()))
    printed = done.text + done.errors
    assert r"eve\nforged\x1b[2J" in printed
    assert "eve\n" not in printed
