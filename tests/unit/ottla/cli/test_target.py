"""Options come before variables, and variables before files."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from ottla.cli.options.common import client_options
from ottla.client.settings import discovery, target
from ottla.client.settings.cluster_settings import KEYS
from ottla.client.settings.target import find_target
from ottla.core.errors import ConfigError
from tests.support.client.command_line import CommandLine
from tests.support.client.sasl_kafka import SaslKafka

CLUSTERS = """
[staging]
bootstrap = "staging:1"
user = "alice"
password_file = "alice.password"

[open]
bootstrap = "open:1"
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(target, "typed", {})
    monkeypatch.setattr(discovery, "accepts_connections", lambda _: False)
    for name in ("DATA", "CLUSTERS_FILE", *map(str.upper, KEYS)):
        monkeypatch.delenv(f"OTTLA_{name}", raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    (tmp_path / "config/ottla").mkdir(parents=True)
    (tmp_path / "config/ottla/clusters.toml").write_text(CLUSTERS)
    for name in ("config/ottla/alice.password", "bob.password"):
        (tmp_path / name).write_text(Path(name).stem)
        (tmp_path / name).chmod(0o600)
    (tmp_path / ".ottla").mkdir()


def found(bootstrap: str | None = None, data: Path | None = None) -> tuple[str, str | None, bool]:
    """The address, the user, and whether it is the cluster of the folder."""
    chosen = find_target(bootstrap, data)
    user = None if chosen.security is None else chosen.security.user
    return chosen.bootstrap, user, chosen.is_local


def start_local(folder: str = ".ottla", client: str = "") -> None:
    Path(folder).mkdir(exist_ok=True)
    Path(folder, "cluster.json").write_text('{"bootstrap": "127.0.0.1:1,127.0.0.1:2"}')
    Path(folder, "client.toml").write_text(client)


def test_what_is_given_wins(monkeypatch: pytest.MonkeyPatch) -> None:
    start_local()
    assert found("given:2") == ("given:2", None, False)
    assert found() == ("127.0.0.1:1,127.0.0.1:2", None, True)
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "variable:1")
    assert found() == ("variable:1", None, False)
    assert found("given:2") == ("given:2", None, False)
    assert found(data=Path(".ottla")) == ("127.0.0.1:1,127.0.0.1:2", None, True)


def test_the_folder_may_be_named(monkeypatch: pytest.MonkeyPatch) -> None:
    start_local("other")
    monkeypatch.setenv("OTTLA_DATA", "other")
    assert found() == ("127.0.0.1:1,127.0.0.1:2", None, True)


@pytest.mark.parametrize("state", ["", "[]", "{}", '{"bootstrap": 1}', '{"bootstrap": ""}'])
def test_without_a_local_cluster(state: str) -> None:
    assert found()[0] == "127.0.0.1:9092"
    Path(".ottla/cluster.json").write_text(state)
    assert found()[0] == "127.0.0.1:9092"


def test_the_client_settings_of_the_folder_apply_to_its_cluster_alone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    start_local(client="user = 'bob'\npassword_file = '../bob.password'\nbootstrap = 'old:1'")
    assert found() == ("127.0.0.1:1,127.0.0.1:2", "bob", True)
    assert found("localhost:2") == ("localhost:2", "bob", False)
    assert found("127.0.0.1:3") == ("127.0.0.1:3", None, False)
    assert found("127.0.0.1:2,other:1") == ("127.0.0.1:2,other:1", None, False)
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "127.0.0.1:1")
    assert found() == ("127.0.0.1:1", "bob", False)
    monkeypatch.setenv("OTTLA_USER", "eve")
    monkeypatch.setenv("OTTLA_PASSWORD_FILE", "bob.password")
    assert found()[1] == "eve"


def test_a_named_cluster_ignores_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTTLA_CLUSTER", "staging")
    assert found() == ("staging:1", "alice", False)
    assert found("other:1") == ("other:1", None, False)
    monkeypatch.setenv("OTTLA_USER", "bob")
    monkeypatch.setenv("OTTLA_PASSWORD_FILE", "bob.password")
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "variable:1")
    assert found() == ("staging:1", "alice", False)
    monkeypatch.setattr(target, "typed", {"cluster": "open"})
    assert found() == ("open:1", None, False)
    assert found("tunnel:1") == ("tunnel:1", None, False)
    monkeypatch.setattr(
        target, "typed", {"cluster": "staging", "user": "bob", "password_file": "bob.password"}
    )
    assert found() == ("staging:1", "bob", False)


def test_a_clusters_folder_without_a_slash_gets_a_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("live").mkdir()
    Path("live/client.toml").write_text('bootstrap = "live:1"')
    monkeypatch.setattr(target, "typed", {"cluster": "live"})
    with pytest.raises(ConfigError, match=r"for the folder, write '\./live'"):
        find_target()


def test_an_unknown_cluster_is_named_with_the_known_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(target, "typed", {"cluster": "live"})
    with pytest.raises(ConfigError, match="no cluster 'live' in .*, which has open, staging"):
        find_target()
    monkeypatch.setenv("OTTLA_CLUSTERS_FILE", "none.toml")
    with pytest.raises(ConfigError, match=r"there is no file none\.toml"):
        find_target()
    Path("some.toml").write_text("[live]\ntls = true")
    monkeypatch.setenv("OTTLA_CLUSTERS_FILE", "some.toml")
    with pytest.raises(ConfigError, match="has no bootstrap address"):
        find_target()


def test_a_user_without_a_password_file_needs_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTTLA_USER", "carol")
    with pytest.raises(ConfigError, match="'carol' has no password; .* OTTLA_PASSWORD_FILE"):
        find_target()


def test_options_of_clients() -> None:
    assert client_options(5).timeout_ms == 5_000


@pytest.fixture
def secure(monkeypatch: pytest.MonkeyPatch) -> CommandLine:
    kafka = SaslKafka()
    kafka.create("t")
    Path("secret").write_text("secret")
    Path("secret").chmod(0o600)
    return CommandLine(kafka, monkeypatch)


def test_connection_options_stand_before_or_after_the_command(secure: CommandLine) -> None:
    options = ("--user", "alice", "--password-file", "secret")
    for arguments in ((*options, "topic", "list"), ("topic", "list", *options)):
        done = secure(*arguments)
        assert (done.code, done.errors) == (0, "")
        assert done.lines[-1].split()[0] == "t"
    # Nothing is left of an earlier command.
    assert "expects a user or a token" in secure("topic", "list").errors


def test_a_cluster_is_chosen_before_or_after_the_command(
    secure: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("OTTLA_BOOTSTRAP")
    Path("clusters.toml").write_text(
        f"[live]\nbootstrap = '{secure.kafka.bootstrap}'\n"
        "user = 'alice'\npassword_file = 'secret'\nsasl_mechanism = 'PLAIN'"
    )
    monkeypatch.setenv("OTTLA_CLUSTERS_FILE", "clusters.toml")
    assert secure("--cluster", "live", "topic", "list").code == 0
    assert secure("topic", "list", "--cluster", "live").code == 0
    assert secure("produce", "t", "--cluster", "live", stdin=b"x\n").code == 0
    done = secure("--cluster", "live", "consume", "t", "--from-beginning", "--max-messages", "1")
    assert done.output == b"x\n"
    assert secure("topic", "list", "--cluster", "dead").code == 1


def test_an_address_before_the_command_comes_before_variables(
    secure: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "nowhere:1")
    options = ("--user", "alice", "--password-file", "secret")
    assert "nowhere:1" in secure(*options, "topic", "list").errors
    assert secure("--bootstrap", secure.kafka.bootstrap, *options, "topic", "list").code == 0


def test_the_user_of_a_quota_is_not_the_user_of_the_connection(secure: CommandLine) -> None:
    options = ("--user", "alice", "--password-file", "secret")
    done = secure(*options, "quota", "describe", "--user", "bob")
    assert "does not serve DescribeClientQuotas" in done.errors
    assert "--user" in secure("quota", "describe", "--help").text


def test_the_help_of_a_command_shows_the_cluster_and_no_more(secure: CommandLine) -> None:
    shown = secure("topic", "list", "--help").text
    assert "--cluster" in shown
    assert "--password-file" not in shown
    assert "--password-file" in secure("--help").text


@pytest.mark.slow
@pytest.mark.process
def test_clusters_are_completed() -> None:
    assert target.cluster_names("s") == ["staging"]
    for words in ("ottla --cluster s", "ottla topic list --cluster s"):
        done = subprocess.run(
            [sys.executable, "-c", "from ottla.cli.main import main; main()"],
            capture_output=True,
            text=True,
            check=False,
            env={
                **os.environ,
                "_OTTLA_COMPLETE": "complete_bash",
                "COMP_WORDS": words,
                "COMP_CWORD": str(words.count(" ")),
            },
        )
        assert done.stdout.split() == ["staging"]
    Path("config/ottla/clusters.toml").write_text("broken")
    assert target.cluster_names("") == []
