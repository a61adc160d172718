from __future__ import annotations

import contextlib
import hmac
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker.main import main
from controller.quorum.bootstrap import read_mark
from controller.quorum.first_users import read_first_users
from ottla.core.security.scram import ScramMechanism, salted_password
from storage.vfs import OsVfs

SETTINGS = """
node.id = 1
cluster.id = "AAAAAAAAAAAAAAAAAAAAAQ"
process.roles = ["broker"]
log.dirs = ["/nowhere/log"]
listeners = ["PLAINTEXT://127.0.0.1:9092"]
internal.listener = "127.0.0.1:19092"
controller.quorum.bootstrap.servers = ["127.0.0.1:19092"]
"""


@pytest.fixture(autouse=True)
def _as_before(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for name in list(os.environ):
        if name.startswith("OTTLA_"):
            monkeypatch.delenv(name)
    handler = signal.getsignal(signal.SIGTERM)
    umask = os.umask(0o022)  # --format changes the mask of the whole process
    yield
    os.umask(umask)
    signal.signal(signal.SIGTERM, handler)


def run(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[object, str, str]:
    code: object = 0
    try:
        main(arguments)
    except SystemExit as ended:
        code = ended.code
    output, errors = capsys.readouterr()
    return code, output, errors


def test_check_prints_what_is_taken_from_where(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "node.toml"
    file.write_text(SETTINGS)
    monkeypatch.setenv("OTTLA_NUM_PARTITIONS", "4")
    code, output, errors = run(capsys, "--check", "--config", str(file))
    assert code == 0
    assert errors.startswith("warning: num.partitions: on a broker, this applies to topics that ")
    assert f"node.id = 1  ({file}, line 2)" in output.splitlines()
    assert "num.partitions = 4  (OTTLA_NUM_PARTITIONS)" in output.splitlines()


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("num.partition = 3", "line 9: unknown setting 'num.partition'; did you mean"),
        ("num.partitions = 'x'", "line 9: num.partitions must be a whole number, not 'x'"),
        ("= 3", "is not valid TOML"),
        ("log.file = '/dev/null/x/y'", "log.file: cannot write /dev/null/x/y (Not a directory)"),
    ],
)
def test_wrong_settings_are_one_sentence_and_code_2(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], line: str, sentence: str
) -> None:
    file = tmp_path / "node.toml"
    file.write_text(SETTINGS + line + "\n")
    code, _, errors = run(capsys, "--config", str(file))
    assert code == 2
    assert errors.startswith("error: ")
    assert errors.count("\n") == 1
    assert sentence in errors


def controller_file(folder: Path) -> str:
    """The settings file of a controller whose metadata folder does not exist yet."""
    file = folder / "node.toml"
    settings = SETTINGS.replace('["broker"]', '["controller"]')
    file.write_text(
        f"{settings}controller.quorum.voters = ['1@127.0.0.1:29092']\n"
        f"metadata.log.dir = '{folder}/metadata'\n"
    )
    return str(file)


def test_a_controller_is_formatted_once_and_a_broker_is_not(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "metadata"
    settings = SETTINGS.replace('["broker"]', '["controller"]')
    file = tmp_path / "node.toml"
    file.write_text(f"{settings}controller.quorum.voters = ['1@127.0.0.1:29092']\n")
    monkeypatch.setenv("OTTLA_METADATA_LOG_DIR", str(folder))
    assert run(capsys, "--format", "--config", str(file)) == (
        0,
        f"{folder} is prepared for controller 1\n",
        "",
    )
    mark = read_mark(str(folder), OsVfs())
    assert mark is not None
    assert mark.voters == (1,)
    code, _, errors = run(capsys, "--format", "--config", str(file))
    assert code == 2
    assert "already belongs to a voter" in errors
    file.write_text(SETTINGS)
    assert run(capsys, "--format", "--config", str(file))[0] == 2


@pytest.mark.parametrize(
    "saved",
    [
        b"secret",
        b"secret\n",
        b"secret\r\n",
        b"\xef\xbb\xbfsecret\r\n",
    ],
    ids=["plain", "unix", "windows", "notepad"],
)
def test_a_controller_is_formatted_with_the_first_user(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], saved: bytes
) -> None:
    file, password = controller_file(tmp_path), tmp_path / "password"
    password.write_bytes(saved)
    password.chmod(0o600)
    user = ("--add-user", "admin", "--password-file", str(password))
    umask = os.umask(0)
    try:
        code, _, errors = run(capsys, "--format", *user, "--config", file)
    finally:
        os.umask(umask)
    assert (code, errors) == (0, "")
    found = read_first_users(str(tmp_path / "metadata"), OsVfs())
    assert [one.user for one in found] == ["admin", "admin"]
    for one in found:
        salted = salted_password(ScramMechanism(one.mechanism), "secret", one.salt, one.iterations)
        assert hmac.digest(salted, b"Server Key", f"sha{len(one.server_key) * 8}") == one.server_key
    assert (tmp_path / "metadata" / "first.users").stat().st_mode & 0o777 == 0o600


def test_containers_name_the_first_user_in_variables(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    file, password = controller_file(tmp_path), tmp_path / "password"
    monkeypatch.setenv("OTTLA_ADD_USER", "admin")
    code, _, errors = run(capsys, "--format", "--config", file)
    assert code == 2
    assert "set --add-user and --password-file, or OTTLA_ADD_USER and OTTLA_ADD_USER_P" in errors
    monkeypatch.setenv("OTTLA_ADD_USER_PASSWORD_FILE", str(password))
    code, _, errors = run(capsys, "--format", "--config", file)
    assert (code, errors) == (2, f"error: cannot read {password}: No such file or directory\n")
    assert not (tmp_path / "metadata").exists()
    password.write_text("secret")
    password.chmod(0o600)
    assert run(capsys, "--format", "--config", file)[0] == 0
    assert read_first_users(str(tmp_path / "metadata"), OsVfs())[0].user == "admin"
    assert "OTTLA_" not in run(capsys, "--check", "--config", file)[2]


def test_a_first_user_needs_a_new_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, _, errors = run(capsys, "--add-user", "admin", "--config", controller_file(tmp_path))
    assert code == 2
    assert "need --initialize or --format" in errors


def test_a_new_cluster_id_is_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    code, output, _ = run(capsys, "--new-cluster-id")
    assert code == 0
    assert len(output) == 23


def test_check_warns_of_variables_that_name_no_setting(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "node.toml"
    file.write_text(SETTINGS)
    monkeypatch.setenv("OTTLA_SHOE_SIZE", "44")
    monkeypatch.setenv("OTTLA_NUM_PARTITION", "4")
    code, _, errors = run(capsys, "--check", "--config", str(file))
    assert code == 0
    assert errors.splitlines() == [
        "warning: the variable OTTLA_SHOE_SIZE names no setting and is ignored",
        "warning: OTTLA_NUM_PARTITION is ignored; did you mean OTTLA_NUM_PARTITIONS?",
    ]


@pytest.mark.parametrize(
    ("bound", "found", "warns"),
    [
        ("one.test", ["127.0.1.1"], True),
        ("one.test", ["127.0.1.1", "192.0.2.1"], False),
        ("0.0.0.0", ["127.0.1.1"], False),
        ("localhost", ["127.0.1.1"], False),
    ],
)
def test_check_warns_of_a_listener_whose_name_leads_to_loopback(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    bound: str,
    found: list[str],
    warns: bool,
) -> None:
    monkeypatch.setattr("socket.getaddrinfo", lambda *_: [(0, 0, 0, "", (one, 0)) for one in found])
    monkeypatch.setenv("OTTLA_INTERNAL_LISTENER", f"{bound}:19092")
    file = tmp_path / "node.toml"
    file.write_text(
        f'{SETTINGS}allow.plaintext=true\nadvertised.internal.listener="one.test:19092"'
    )
    code, _, errors = run(capsys, "--check", "--config", str(file))
    assert (code, "loopback address 127.0.1.1" in errors) == (0, warns)


WITHOUT_FOLDERS = """
node.id = 1
cluster.id = "AAAAAAAAAAAAAAAAAAAAAQ"
listeners = ["PLAINTEXT://127.0.0.1:9092"]
internal.listener = "127.0.0.1:19092"
raft.listener = "127.0.0.1:29092"
controller.quorum.voters = ["1@127.0.0.1:29092"]
controller.quorum.bootstrap.servers = ["127.0.0.1:19092"]
controller.quorum.auto.join.enable = true
"""


@pytest.mark.parametrize(
    ("lines", "file", "options", "unset"),
    [
        ("", "", "", "log.dirs and metadata.log.dir are"),
        ("", "", "--brokers 2", "log.dirs and metadata.log.dir are"),
        ("", "data/log/.lock", "", "log.dirs and metadata.log.dir are"),
        ('log.dirs = "elsewhere"', "data/log/meta.properties", "", "metadata.log.dir is"),
        ('metadata.log.dir = "elsewhere"', "elsewhere/voter.mark", "", "log.dirs is"),
        ('process.roles = "controller"', "", "", "metadata.log.dir is"),
        ('process.roles = "broker"', "", "", "log.dirs is"),
        ("", "data/log/meta.properties", "", None),
        ("", "data/metadata/voter.mark", "", None),
        ("", "", "--initialize", None),
        ("", "", "--join", None),
        ('log.dirs = "data/log"\nmetadata.log.dir = "data/metadata"', "", "", None),
    ],
)
def test_a_node_does_not_start_by_itself_in_empty_default_folders(
    tmp_path, capsys, monkeypatch, lines, file, options, unset
):
    started = []
    monkeypatch.setattr("broker.main._run", lambda settings, *_, **__: started.append(settings))
    monkeypatch.setattr("broker.main.configure_logging", lambda *_, **__: None)
    monkeypatch.setattr(signal, "pthread_sigmask", lambda *_: None)
    monkeypatch.chdir(tmp_path)
    Path("node.toml").write_text(WITHOUT_FOLDERS + lines)
    if file:
        Path(file).parent.mkdir(parents=True)
        Path(file).touch()
    before = sorted(tmp_path.rglob("*"))
    code, _, errors = run(capsys, "--config", "node.toml", *options.split())
    assert (code, len(started)) == ((2, 0) if unset else (0, 1)), errors
    assert unset is None or errors.startswith(f"error: {unset} not set")
    assert sorted(tmp_path.rglob("*")) == before


def test_check_only_warns_of_default_folders(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("node.toml").write_text(WITHOUT_FOLDERS)
    code, _, errors = run(capsys, "--check", "--config", "node.toml")
    assert code == 0
    assert "warning: log.dirs is not set" in errors
    assert f"{tmp_path}/data/metadata; set metadata.log.dir to an absolute path" in errors


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize("option", ["--new-cluster-id", "--check"])
def test_a_full_disk_behind_standard_output_is_named(option, tmp_path, capsys):
    (config := tmp_path / "node.toml").write_text(SETTINGS)
    with open("/dev/full", "w", encoding="utf-8") as full, contextlib.redirect_stdout(full):
        code, _, errors = run(capsys, option, "--config", str(config))
    assert code == 1
    assert errors.endswith("error: cannot write to standard output: No space left on device\n")


def test_a_closed_pipe_is_no_error(capsys):
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w", encoding="utf-8") as pipe, contextlib.redirect_stdout(pipe):
        assert run(capsys, "--new-cluster-id") == (0, "", "")
