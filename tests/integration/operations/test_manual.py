"""The manual is true: each command and each Python example in it is run.

A shell command that cannot be run inside a test (`make`, other programs' installers) is compared
with what really exists: targets of the Makefile, commands and options of the command line.
"""

from __future__ import annotations

import contextlib
import functools
import io
import itertools
import os
import re
import shlex
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import confluent_kafka
import pytest
from typer.main import get_command

from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from ottla.cli.main import build_app
from ottla.client import Producer
from ottla.testing import Cluster
from ottla.tools.local.plan import ClusterPlan, plan_ports, to_toml
from tests.support.app.first_application import session
from tests.support.cluster import foreign_client
from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.cluster.shell import BIN, INSTALLED, User, first_port
from tests.support.paths import ROOT, matching
from tests.support.waiting import SECONDS_MAX

pytestmark = pytest.mark.default_leases

README = ROOT / "README.md"
CONCEPTS = ROOT / "docs/start/concepts.md"
BACKUP = ROOT / "docs/operate/backup.md"
ERASURE = ROOT / "docs/operate/erasure.md"
"""archive/test_erasure.py runs its commands."""
OTHER_TOOLS = ROOT / "docs/start/other-tools.md"
"""Its commands are run, but no help names them."""
SERVICES = ROOT / "docs/develop/fastapi-and-django.md"
"""load/test_services.py runs its files and commands, with a database."""
MANUAL = sorted(matching("docs/**/*.md"), key=lambda page: page.name)
PAGES = [
    README,
    *MANUAL,
    ROOT / "clients" / "README.md",
    ROOT / "clients" / "python-shop" / "README.md",
    ROOT / "clients" / "spring-boot" / "README.md",
    ROOT / "deploy" / "README.md",
]
WITH_USERS = (
    ROOT / "docs/deploy/authentication.md",
    ROOT / "docs/deploy/access-control.md",
    ROOT / "docs/deploy/security.md",
)
"""Their commands need a secure cluster."""
ELSEWHERE = (
    "make ",
    "pip ",
    "pipx ",
    "uv ",
    "git ",
    "docker ",
    "kubectl ",
    "helm ",
    "mvn ",
    "prometheus ",
    "deploy/",
    "source ",
)
"""Programs that are run by hand, by CI, or by other tests."""


def commands(text: str) -> list[str]:
    """Return the lines of the shell blocks in `text`."""
    lines = [
        line.strip()
        for block in re.findall(r"^```sh\n(.*?)^```", text, re.M | re.S)
        for line in block.replace("\\\n", "").splitlines()
    ]
    return [line for line in lines if line]


def shell_lines(file: Path) -> list[str]:
    return commands(file.read_text("utf-8"))


def runnable(file: Path) -> list[str]:
    return [line for line in shell_lines(file) if not line.startswith(ELSEWHERE)]


WITH_COMMANDS = [
    page
    for page in PAGES[:-3]
    if runnable(page) and page not in (README, CONCEPTS, BACKUP, ERASURE, SERVICES)
]


def uses_of(program: str) -> list[str]:
    """`program …` in shell blocks and between backquotes of all pages."""
    found: list[str] = []
    for file in PAGES:
        inline = re.findall(
            r"`([^`\n]+)`", re.sub(r"^```.*?^```", "", file.read_text("utf-8"), flags=re.M | re.S)
        )
        texts = [one for line in [*shell_lines(file), *inline] for one in line.split(" && ")]
        found += [text for text in texts if text.startswith(f"{program} ")]
    return sorted(set(found))


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def secure_cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1, secure=True) as cluster:
        yield cluster


def first_steps(cluster: Cluster) -> None:
    """The topic that docs/README.md asks for, and the other pages take for granted."""
    with Producer(cluster.bootstrap) as producer:
        producer.send("orders", b"hello")


@pytest.fixture
def cluster_of(request: pytest.FixtureRequest, file: Path) -> Iterator[Cluster]:
    """The cluster for the commands of a page. A page that kills a node gets one of its own."""
    if any(line.startswith("ottla kill") for line in runnable(file)):
        with Cluster(brokers=3) as cluster:
            yield cluster
    else:
        yield request.getfixturevalue("secure_cluster" if file in WITH_USERS else "cluster")


def write_files_of_a_node(folder: Path) -> None:
    """What the pages presuppose: the settings of a controller, and a password."""
    node = ClusterPlan("AAAAAAAAAAAAAAAAAAAAAQ", plan_ports(1, 9092))
    settings = node.node_settings(node.nodes[0], folder / "node")
    (folder / "node.toml").write_text(to_toml(settings))
    (folder / "admin.password").write_text("a password\n")


def run(line: str, folder: Path, **variables: str) -> str:
    """Run a line in a shell with the virtual environment active, and return its output."""
    path = os.pathsep.join([str(BIN), str(INSTALLED), os.environ["PATH"]])
    done = subprocess.run(
        ["bash", "-o", "pipefail", "-c", line],
        cwd=folder,
        env={**User(folder).environment, "PATH": path, **variables},
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, (line, done.stdout, done.stderr)
    return done.stdout


@pytest.mark.parametrize("file", WITH_COMMANDS, ids=lambda file: str(file.relative_to(ROOT)))
def test_the_shell_commands_work(file: Path, cluster_of: Cluster, tmp_path: Path) -> None:
    cluster = cluster_of
    if file not in WITH_USERS:
        first_steps(cluster)
    write_files_of_a_node(tmp_path)
    (tmp_path / ".ottla").symlink_to(cluster.directory)
    for line in runnable(file):
        assert "Nothing to do" not in run(line, tmp_path, OTTLA_BOOTSTRAP=cluster.bootstrap), line


def test_the_test_cluster_serves_a_foreign_client(cluster: Cluster) -> None:
    check_group_and_transaction(cluster.client_config)


def test_a_beginner_can_follow_the_readme_and_the_concepts(tmp_path: Path) -> None:
    """These pages kill a broker and need empty topics, so they share a cluster of their own.

    tests/readme runs the README's other blocks, which need Docker, Maven or an installation.
    """
    readme = [
        line
        for block in blocks(README, "sh")
        if re.search("greetings|clicks", block)
        for line in block.splitlines()
        if not line.startswith(ELSEWHERE)
    ]
    (tmp_path / "clients").symlink_to(ROOT / "clients")
    before, _, after = CONCEPTS.read_text("utf-8").partition("```console\n")
    ((read_partition, shown),) = session(CONCEPTS)
    try:
        port = first_port(3)
        run(f"ottla up --detach --port {port}", tmp_path)
        lines = [*readme, *commands(before), read_partition, *commands(after)]
        printed = [(line, run(line, tmp_path)) for line in lines]
        check_group_and_transaction(f"127.0.0.1:{port}")
    finally:
        run("ottla down", tmp_path)

    def output_of(words: str) -> str:
        return next(output for line, output in printed if words in line)

    assert output_of("consume greetings") == "hello\n"
    assert re.search(r"3 partitions reassigned, [\d.]+ kB moved", output_of("reassign apply"))
    assert output_of("consume clicks").strip() == "10000"
    assert output_of(read_partition) == shown
    assert "total lag 2" in output_of("group describe stats")
    assert len(output_of("--group archive").splitlines()) == 5
    rejoined = re.findall(r"views-(\d): ISR is \(\d, \d, \d\)", output_of("ottla logs"))
    assert set(rejoined) == {"0", "1", "2"}
    assert "unicorn" in output_of("dlt show")


def test_a_lost_cluster_returns_as_the_page_on_backups_says(tmp_path: Path) -> None:
    printed = []
    try:
        for line in runnable(BACKUP):
            if "--brokers" in line:  # `ottla up` and `ottla restore` start a cluster
                port = first_port(1)
                run(f"{line} --port {port}", tmp_path)
                check_group_and_transaction(f"127.0.0.1:{port}")
            else:
                printed.append(run(line, tmp_path))
    finally:
        User(tmp_path).ottla("down")
    assert "hello\n" in printed


def test_the_make_targets_exist() -> None:
    made = {tuple(re.findall(r"(?:^make |\b(?=WHAT=\w))(\S+)", use)) for use in uses_of("make")}
    assert {("up",), ("test",)} <= made
    for words in made:
        subprocess.run(
            ["make", "-n", *words], cwd=ROOT, check=True, capture_output=True, timeout=SECONDS_MAX
        )


command_line = functools.cache(lambda: get_command(build_app()))
WIDE = {"COLUMNS": "200", "NO_COLOR": "1"}


@functools.cache
def help_of(*command: str) -> subprocess.CompletedProcess[str]:
    if command[0] == "ottla":  # built once, and not for each of a hundred commands
        with (
            mock.patch.dict(os.environ, WIDE),
            contextlib.redirect_stdout(io.StringIO()) as shown,
            pytest.raises(SystemExit) as ended,
        ):
            command_line().main([*command[1:], "--help"], prog_name="ottla")
        return subprocess.CompletedProcess(command, int(ended.value.code or 0), shown.getvalue())
    return subprocess.run(
        [str(BIN / command[0]), *command[1:], "--help"],
        capture_output=True,
        text=True,
        env={**os.environ, **WIDE},
        timeout=SECONDS_MAX,
        check=False,
    )


def test_named_commands_and_options_exist() -> None:
    uses = uses_of("ottla") + uses_of("ottla-server")
    assert len(uses) >= 8
    for use in sorted(set(uses) - set(runnable(OTHER_TOOLS))):
        words = shlex.split(re.sub(r"[\[\]…]", " ", use.replace("\\|", "|").partition("|")[0]))
        leading = list(itertools.takewhile(lambda word: re.fullmatch("[a-z-]+", word), words))
        names = [word for word in leading if not word.startswith("-")]
        for command in (names[:3], names[:2], names[:1]):
            shown = help_of(*command)
            if shown.returncode == 0:
                break
        assert shown.returncode == 0, use
        assert len(command) >= 2 or command == ["ottla-server"] or words[1].startswith("-"), use
        for option in [word.partition("=")[0] for word in words if word.startswith("-")]:
            assert re.search(rf"(?<![\w-]){re.escape(option)}(?![\w-])", shown.stdout), (
                use,
                option,
            )


def test_the_python_examples_run(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTTLA_BOOTSTRAP", cluster.bootstrap)
    pages = [page for page in PAGES if page.name != "testing.md"]  # see testing/test_examples.py
    examples = [block for file in pages for block in blocks(file, "python")]
    assert len(examples) >= 2
    for example in examples:
        if re.match(r"# (?!test_orders)[\w/]+\.py\n", example):
            continue  # a project's file: serving/test_examples.py or app/test_services.py runs it
        names: dict[str, object] = {"confluent_kafka": confluent_kafka, "__name__": "example"}
        exec(compile(example, "README", "exec", dont_inherit=True), names)
        for name, test in names.items():
            if name.startswith("test_") and callable(test):
                cluster.end_test(clean_up=False)
                cluster.begin_test()
                test(cluster)


def test_the_settings_file_is_valid(tmp_path: Path) -> None:
    (example,) = blocks(ROOT / "docs/operate/operating.md", "toml")
    settings = example.replace('"…"', '"AAAAAAAAAAAAAAAAAAAAAQ"')
    assert tomllib.loads(settings)
    file = tmp_path / "node.toml"
    file.write_text(settings, "utf-8")
    assert validate(load_node_settings(str(file), {}).settings) == []


def test_the_fixture_works_in_the_project_of_a_user(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nottla_brokers = 1\n")
    pytester.makepyfile(foreign_client=Path(foreign_client.__file__).read_text("utf-8"))
    pytester.makepyfile(
        """
        from foreign_client import check_group_and_transaction

        def test_ready(ottla_cluster):
            assert ottla_cluster.running == [1]
            check_group_and_transaction(ottla_cluster.client_config)

        def test_is_the_same_cluster_for_all(ottla_cluster):
            assert ottla_cluster.bootstrap == ottla_cluster.address(1)
        """
    )
    pytester.runpytest_subprocess().assert_outcomes(passed=2)
