"""What is typed or pasted into a real terminal arrives whole, or is refused."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import pty
import select
import signal
import subprocess
import sys
import termios
import tty
from collections.abc import Iterator

import pytest

from ottla.core.text.terminal_input import TYPED_LINE_BYTES_MAX
from ottla.testing import Cluster
from tests.support.client.command_line import ottla
from tests.support.cluster.shell import (
    INSTALLED,
    SECONDS_MAX,
    heed_interrupts,
    plain_environment,
    wait_until,
)

EVENT = json.dumps({"items": ["x" * 50] * 120}).encode()
LONGEST = b"x" * TYPED_LINE_BYTES_MAX
REFUSAL = b"the terminal may have cut"
OTTLA = str(INSTALLED / "ottla")


class Screen:
    """A terminal that exists before its command starts, and after it ends."""

    def __init__(self) -> None:
        self.master, self.slave = pty.openpty()
        os.set_blocking(self.master, False)
        self.first_mode = termios.tcgetattr(self.slave)
        self.shown = b""
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *command: str, stdout: int | None = None) -> None:
        def prepare() -> None:
            heed_interrupts()
            fcntl.ioctl(0, termios.TIOCSCTTY, 0)

        self.process = subprocess.Popen(
            command,
            env=plain_environment() | {"PS1": "ready> "},
            stdin=self.slave,
            stdout=self.slave if stdout is None else stdout,
            stderr=self.slave,
            start_new_session=True,
            preexec_fn=prepare,
        )

    def produce(self, cluster: Cluster, *arguments: str, stdout: int | None = None) -> None:
        self.start(OTTLA, "produce", *arguments, "-b", cluster.bootstrap, stdout=stdout)

    def until(self, condition) -> None:
        def check() -> bool:
            while select.select([self.master], [], [], 0.01)[0]:
                self.shown += os.read(self.master, 65536)
            return bool(condition())

        wait_until(check, lambda: repr(self.shown[-500:]), pause_seconds=0)

    def wait_for(self, text: bytes) -> None:
        self.until(lambda: text in self.shown)

    def paste(self, data: bytes) -> None:
        rest = bytearray(data)

        def write() -> bool:
            with contextlib.suppress(BlockingIOError):
                del rest[: os.write(self.master, rest)]
            return not rest

        self.until(write)

    def has_first_mode(self) -> bool:
        return termios.tcgetattr(self.slave) == self.first_mode

    def exit_code(self) -> int:
        self.until(lambda: self.process.poll() is not None)
        self.until(lambda: True)
        assert self.has_first_mode()
        assert b"Traceback" not in self.shown
        return self.process.returncode


@pytest.fixture
def screen() -> Iterator[Screen]:
    screen = Screen()
    yield screen
    os.close(screen.master)
    os.close(screen.slave)
    if screen.process is not None:
        screen.process.kill()
        screen.process.wait(SECONDS_MAX)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture
def topic(cluster: Cluster) -> str:
    name = f"typed-{os.urandom(4).hex()}"
    ottla(cluster.bootstrap, f"topic create {name} -p 1")
    return name


def stored(cluster: Cluster, topic: str) -> list[bytes]:
    return [record.raw_value for record in cluster.records(topic)]


@pytest.mark.parametrize("options", [(), ("--file", "/dev/stdin")])
def test_lines_that_are_pasted_at_once_are_stored_whole(screen, cluster, topic, options):
    lines = [LONGEST, b"short\tline", "ü中🎉".encode() * 100, LONGEST, b"last"]
    screen.produce(cluster, topic, *options, stdout=subprocess.PIPE)
    screen.wait_for(b"Ctrl-D ends")
    screen.paste(b"\r".join(lines) + b"!\x7f\r\x04")
    assert screen.exit_code() == 0
    assert stored(cluster, topic) == lines
    assert screen.process.communicate()[0].startswith(b"5 records sent")


def test_a_terminal_that_is_already_raw_passes_every_byte(screen, cluster, topic):
    lines = [b"first\x7f!", b"second\x15\x17\x16!", b"\x04third", EVENT]
    tty.setraw(screen.slave)
    screen.first_mode = termios.tcgetattr(screen.slave)
    screen.produce(cluster, topic)
    screen.wait_for(b"Ctrl-D ends")
    screen.paste(b"\n".join(lines) + b"\n")
    screen.until(lambda: len(stored(cluster, topic)) == len(lines))
    screen.process.send_signal(signal.SIGINT)
    assert screen.exit_code() == 0
    assert stored(cluster, topic) == lines


def test_a_pasted_value_of_several_lines_is_stored_whole(screen, cluster, topic):
    screen.produce(cluster, topic, "--whole")
    screen.wait_for(b"Ctrl-D ends")
    screen.paste(LONGEST + b"\n" + LONGEST + b"\x04\x04")
    assert screen.exit_code() == 0
    assert stored(cluster, topic) == [LONGEST + b"\n" + LONGEST]


@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize("end", [b"\n", b"\x04", b"\x7f\x7f\n", b"\necho next line\nunfinished"])
def test_a_line_that_was_cut_is_refused(screen, cluster, topic, is_early, end):
    if is_early:
        screen.paste(EVENT + end)
    screen.produce(cluster, topic)
    if not is_early:
        screen.wait_for(b"Ctrl-D ends")
        screen.paste(EVENT + end)
    assert screen.exit_code() == 1
    assert REFUSAL in screen.shown
    assert stored(cluster, topic) == []
    tty.setcbreak(screen.slave, termios.TCSANOW)
    assert not select.select([screen.slave], [], [], 0)[0], "the shell would run the rest"


@pytest.mark.parametrize("lines", [[b"a", b"b"], [b"short", LONGEST]])
def test_type_ahead_that_was_not_cut_is_stored(screen, cluster, topic, lines):
    screen.paste(b"\n".join(lines) + b"\n\x04")
    screen.produce(cluster, topic)
    assert screen.exit_code() == 0
    assert stored(cluster, topic) == lines


@pytest.mark.parametrize("code", [0, -signal.SIGTERM])
def test_an_interruption_sends_no_part_of_a_line(screen, cluster, topic, code):
    screen.produce(cluster, topic)
    screen.wait_for(b"Ctrl-D ends")
    screen.paste(b"first\n" + EVENT)
    screen.until(lambda: stored(cluster, topic))
    if code:
        screen.process.send_signal(-code)
    else:
        screen.paste(b"\x03")
    assert screen.exit_code() == code
    assert stored(cluster, topic) == [b"first"]


PASSWORD_READERS = [
    ("client.settings.cluster_settings", "read_secret('/dev/stdin', print)"),
    ("client.settings.target", "_ask_password('alice')"),
    ("cli.recovery.mirror_source", "_ask_password('alice')"),
]


def start_call(screen: Screen, module: str, call: str) -> None:
    program = f"""
import ottla.{module} as m
try:
    print('length', len(m.{call}))
except m.ConfigError as error:
    print(error)
"""
    screen.start(sys.executable, "-c", program)


@pytest.mark.parametrize(("module", "call"), PASSWORD_READERS)
@pytest.mark.parametrize("typed", [LONGEST, EVENT], ids=len)
def test_a_password_is_hidden_and_is_read_whole_or_refused(screen, module, call, typed):
    start_call(screen, module, call)
    screen.wait_for(b"Password")
    screen.paste(typed + b"\n")
    assert screen.exit_code() == 0
    assert (REFUSAL if typed is EVENT else b"length %d" % len(typed)) in screen.shown
    assert b"xxx" not in screen.shown


def test_no_password_is_read_without_a_terminal_that_hides_it():
    program = "from ottla.core.text.terminal_input import ask_password; ask_password('')"
    done = subprocess.run(
        [sys.executable, "-c", program],
        input=b"a record\n",
        capture_output=True,
        start_new_session=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    assert b"no terminal that hides a password" in done.stderr


@pytest.mark.parametrize(
    ("module", "call"),
    [
        ("core.text.terminal_input", "read_standard_input()"),
        ("core.text.text_files", "read_text_file('/dev/stdin')"),
    ],
)
def test_a_pasted_file_with_a_cut_line_is_refused(screen, module, call):
    start_call(screen, module, call)
    screen.paste(EVENT + b"\n\x04")
    assert screen.exit_code() == 0
    assert REFUSAL in screen.shown


def start_image_tool(screen: Screen, cluster: Cluster, name: str, *arguments: str) -> None:
    program = "import sys, ottla_server.container.tools as t; t.run(sys.argv[1], sys.argv[2:])"
    address = ("--bootstrap-server", cluster.bootstrap)
    screen.start(sys.executable, "-c", program, name, *address, *arguments)


def test_the_console_producer_of_the_image_stores_no_cut_line(screen, cluster, topic):
    start_image_tool(screen, cluster, "kafka-console-producer", "--topic", topic)
    screen.paste(b"first\n" + EVENT + b"\n\x04")
    screen.wait_for(REFUSAL)
    assert stored(cluster, topic) == [b"first"]


def test_the_group_list_of_the_image_escapes_names_on_a_terminal(screen, cluster, topic):
    ottla(cluster.bootstrap, f"produce {topic} --key a --tombstone")
    ottla(cluster.bootstrap, f"consume {topic} --group pay\u202egnp --from-beginning --to-end")
    start_image_tool(screen, cluster, "kafka-consumer-groups", "--list")
    assert screen.exit_code() == 0
    assert rb"pay\u202egnp" in screen.shown
