"""Offsets are exported, set from a file or another group, and restored after a reset."""

import contextlib
import csv
import os
import shlex

import pytest

from ottla.cli import main
from ottla.client.admin import Admin
from ottla.core.errors import ErrorCode
from ottla.core.text.offset_lists import parse_offset_lists, undo_arguments
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch

BEFORE = {("t", 0): 4, ("t", 1): 8}
RESET = ("group", "reset-offsets", "readers")
EXPORT = ("group", "export-offsets")


@pytest.fixture(autouse=True)
def readers(ottla):
    """Each of three partitions has ten records. The group has no offset in the last one."""
    ottla.kafka.create("t", 3)
    for index in range(3):
        ottla.kafka.append("t", index, build_batch([(None, b"v", (), 1_000)] * 10))
    ottla.kafka.committed = dict(BEFORE)


@pytest.fixture
def load(ottla, tmp_path):
    def reset_from(content, *options):
        file = tmp_path / "saved.csv"
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return ottla(*RESET, "--from-file", str(file), "--execute", *options)

    return reset_from


def run_printed(ottla, line):
    done = ottla(*shlex.split(line)[1:])
    assert done.code == 0, done.errors


def test_an_export_has_the_forms_of_kafkas_tool(ottla):
    assert ottla(*EXPORT, "readers").text == "t,0,4\nt,1,8\n"
    assert ottla(*EXPORT, "a", "b", "--topic", "t:1").text == "a,t,1,8\nb,t,1,8\n"
    assert ottla(*EXPORT, "a", "--with-group").text == "a,t,0,4\na,t,1,8\n"
    assert ottla(*EXPORT, "a", "--topic", "t:0", "--json").json == [
        {"group": "a", "topic": "t", "partition": 0, "offset": 4}
    ]


def test_a_plan_is_exported_without_a_change(ottla):
    done = ottla(*RESET, "--all-topics", "--to-latest", "--export")
    assert (done.text, ottla.kafka.committed) == ("t,0,10\nt,1,10\nt,2,10\n", BEFORE)


def test_an_export_names_the_deleted_topics_that_it_leaves_out(ottla):
    ottla.kafka.committed["gone", 0] = 1
    done = ottla(*EXPORT, "readers")
    assert (done.text, "gone:0" in done.errors) == ("t,0,4\nt,1,8\n", True)


@pytest.mark.parametrize("cause", ["unknown group", "no offsets", "full disk"])
def test_a_failed_export_keeps_the_existing_file(ottla, tmp_path, monkeypatch, cause):
    def fail(_):
        raise OSError(28, "No space left on device")

    file = tmp_path / "saved.csv"
    file.write_text("t,0,1\n")
    if cause == "unknown group":
        ottla.kafka.errors[ApiKey.DESCRIBE_GROUPS].append(ErrorCode.GROUP_ID_NOT_FOUND)
    elif cause == "no offsets":
        ottla.kafka.committed.clear()
    else:
        monkeypatch.setattr(os, "fsync", fail)
    assert ottla(*EXPORT, "readers", "--output", str(file)).code != 0
    assert file.read_text() == "t,0,1\n"


def test_an_export_keeps_a_link_and_a_mode_and_replaces_no_pipe(ottla, tmp_path):
    file, link, pipe = tmp_path / "file", tmp_path / "link", tmp_path / "pipe"
    file.touch()
    file.chmod(0o640)
    link.symlink_to(file)
    os.mkfifo(pipe)
    assert ottla(*EXPORT, "readers", "--output", str(link)).code == 0
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("t,0,4\nt,1,8\n", 0o640)
    assert "not a regular file" in ottla(*EXPORT, "readers", "--output", str(pipe)).errors


@pytest.mark.parametrize("group", ["=1+1", "'=1", " @a", 'a;=1,"b"', "a\n=1", "'a", "größe"])
def test_names_stay_text_and_are_read_back(ottla, group):
    ottla.kafka.create("-a", 1)
    ottla.kafka.committed = {("-a", 0): 0}
    exported = ottla(*EXPORT, group, "--with-group")
    ((group_cell, topic_cell, *_),) = csv.reader(exported.text.splitlines(keepends=True))
    assert (group_cell.lstrip()[0] not in "=@", topic_cell) == (True, "'-a")
    assert "Kafka's tool" in exported.errors
    ottla.kafka.committed.clear()
    ottla("group", "reset-offsets", group, "--from-file", "-", "--execute", stdin=exported.output)
    assert ottla.kafka.committed == {("-a", 0): 0}


@pytest.mark.parametrize(
    "content",
    [
        "t,0,1\nt,1,2\n\n",
        "readers,t,0,1\nother,t,0,9\nreaders,t,1,2\n",
        "\ufefft,0,1\r\nt,1,2\r\n",
        "t,0,1\r\nt,1,2\r\n".encode("utf-16"),
        "\n;;\nt;0;1\n\nt;1;2;\n",
        "t\t0\t1\nt\t1\t2\n",
        '"Topic", "Partition", "Offset"\n"t", 0, 1\n t , 1 , 2 \n',
        "offset,group,partition,topic\n1,readers,0,t\n2,readers,1,t\n",
        "a,b;t;0;9\nreaders;t;0;1\nreaders;t;1;2\n",
        "t,0,1\nt,1,2\nt,0,1\n",
    ],
)
def test_a_file_is_read_as_people_save_it(ottla, load, content):
    done = load(content)
    assert ottla.kafka.committed == {("t", 0): 1, ("t", 1): 2}, done.errors


@pytest.mark.parametrize(
    ("content", "words"),
    [
        ("", "has no offsets"),
        ("topic,partition,offset\n", "has no offsets"),
        ("t,0,1\nt,1,2", "line 2: the line has no line break"),
        ("t,0,1\nt,1,\n", "line 2: expected the 3 cells"),
        ("t,0,1\nreaders,t,1,2\n", "line 2: expected the 3 cells"),
        ("t,0,1\n\nt,1,1.2E+11\n", "line 3: the offset is '1.2E+11'"),
        ("t,0,1\nt,1,-1\n", "line 2: the offset is '-1'"),
        ("t,0,1\n,1,1\n", "line 2: the topic is missing"),
        ('t,0,1\n"t,1,2\n', "line 2: this is not CSV"),
        (b"t,0,1\n\xe4,1,2\n", "line 2: the byte 0xE4"),
        ("t,0,1\nt,1,2\n".encode("utf-16")[:-1], "damaged UTF-16"),
        ("t,0,1\nt,1,2\nt,0,3\n", "line 3: t:0 is also in line 1, with another offset"),
        ("t,0,1\nt,1,2\nu,0,0\n", "line 3: these partitions do not exist"),
        ("t,0,1\nt,1,2\nt,3,0\n", "line 3: these partitions do not exist"),
        ("t,0,1\nt,1,11\n", "line 2: offset 11 is beyond the end of t:1"),
        ("t,0,1\n", "has no offset for t:1, where the group has one"),
        ("other,t,0,1\nother,t,1,2\n", "has offsets of 'other', but none of group 'readers'"),
    ],
)
def test_a_bad_file_changes_nothing_and_the_error_names_the_cause(ottla, load, content, words):
    done = load(content)
    assert (done.code != 0, ottla.kafka.committed) == (True, BEFORE)
    assert words in done.errors


def test_a_part_of_a_file_or_another_groups_lines_can_be_chosen(ottla, load):
    load("other,t,0,1\nother,u,0,1\n", "--from-group", "other", "--topic", "t")
    assert ottla.kafka.committed == {("t", 0): 1, ("t", 1): 8}
    assert "has no offset for t:1" in load("t,0,2\n", "--topic", "t:0,1").errors


def test_an_offset_of_deleted_records_becomes_the_logs_start(ottla, load):
    ottla("topic", "delete-records", "t", "--partition", "0", "--before", "3")
    assert "wanted offsets of t:0 are deleted" in load("t,0,1\nt,1,2\n").errors
    assert ottla.kafka.committed == {("t", 0): 3, ("t", 1): 2}


def test_a_file_does_not_change_a_group_with_members(ottla, load):
    ottla.kafka.members = {"m": b""}
    assert "stop its consumers" in load("t,0,1\nt,1,2\n").errors
    assert ottla.kafka.committed == BEFORE


def test_a_copy_names_the_offsets_that_stay(ottla, monkeypatch):
    offsets = {"old": {("t", 0): 2, ("t", 2): 3}, "readers": BEFORE}
    monkeypatch.setattr(Admin, "committed_offsets", lambda _, group_id: offsets[group_id])
    done = ottla(*RESET, "--from-group", "old", "--execute")
    assert ottla.kafka.committed == {("t", 0): 2, ("t", 1): 8, ("t", 2): 3}
    assert "group 'old' has no offset for t:1, so these offsets stay" in done.errors
    assert ottla(*RESET, "--from-group", "readers").code == 2


@pytest.mark.parametrize("group", ["readers", "it's $x", "-g"])
def test_the_printed_command_undoes_a_reset_also_where_there_was_no_offset(ottla, group):
    ottla.kafka.create("-a", 1)
    reset = ("group", "reset-offsets", "--topic=t", "--topic=-a", "--to-latest", "--execute")
    done = ottla(*reset, "--bootstrap", ottla.kafka.bootstrap, "--", group)
    assert len(ottla.kafka.committed) == 4
    run_printed(ottla, done.lines[-1])
    assert ottla.kafka.committed == BEFORE
    run_printed(ottla, ottla(*reset, "--json", "--", group).json["undo"])
    assert ottla.kafka.committed == BEFORE


def test_a_reset_that_fails_halfway_prints_how_to_undo_it(ottla):
    ottla.kafka.errors[ApiKey.OFFSET_COMMIT].append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    done = ottla(*RESET, "--set", "t:0=none,1=1", "--execute")
    assert (done.code, ottla.kafka.committed) == (1, {("t", 1): 8})
    run_printed(ottla, done.errors.splitlines()[1])
    assert ottla.kafka.committed == BEFORE


@pytest.mark.parametrize("value", ["t", "t:0", "t:0=-1", "t:0=1,0=2", "t:0=1,000", "u:0=1"])
def test_a_wrong_list_of_offsets_changes_nothing(ottla, value):
    assert ottla(*RESET, "--set", value, "--execute").code != 0
    assert ottla.kafka.committed == BEFORE


def test_the_arguments_of_a_large_undo_fit_the_limit_of_linux():
    offsets = {("t", index): 10**18 for index in range(10_000)}
    words = undo_arguments("g", offsets)
    assert max(map(len, words)) < 128 * 1024
    assert parse_offset_lists(words[4::2]) == offsets


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_a_reset_whose_output_fails_still_shows_how_to_undo_it(ottla, capsys):
    with open("/dev/full", "w", encoding="utf-8") as full, contextlib.redirect_stdout(full):
        assert main.run([*RESET, "--topic", "t:0,1", "--to-earliest", "--execute"]) == 1
    error, outcome, command = capsys.readouterr().err.splitlines()
    assert (error, outcome) == (
        "error: cannot write to standard output: No space left on device",
        "Done. To undo it:",
    )
    assert ottla.kafka.committed != BEFORE
    run_printed(ottla, command)
    assert ottla.kafka.committed == BEFORE
