"""The file of `ottla apply`, as people write and save it."""

from __future__ import annotations

from pathlib import Path

import pytest

from ottla.core.errors import ConfigError
from ottla.tools.apply.model import Topic
from ottla.tools.apply.reader import parse_declaration, read_declaration

FILE = Path("ottla.yaml")
ORDERS = (
    "topics:\n  orders:  # für alle\n    partitions: 6\n    settings:\n      retention.ms: 1d\n"
)


@pytest.mark.parametrize(
    "data",
    [
        ORDERS.encode("utf-8-sig"),
        ORDERS.replace("\n", "\r\n").encode(),
        ORDERS.replace("\n", " \r").encode(),
        f"---\n{ORDERS}---\n".encode(),
        ORDERS.replace("1d", "86,400,000").replace("6\n", '"6"\n').strip().encode(),
        b'{\n\t"topics": {"orders": {"partitions":6, "settings": {"retention.ms": 86400000}}}}',
        b"x-a: &a {partitions: 1, settings: {retention.ms: 24h}}\n"
        b"topics: {orders: {partitions: 6, <<: *a}}",
    ],
)
def test_a_file_means_the_same_however_it_is_saved(data: bytes, tmp_path: Path) -> None:
    (tmp_path / FILE).write_bytes(data)
    found = read_declaration(tmp_path / FILE)
    assert found.topics == {"orders": Topic(6, None, {"retention.ms": "86400000"})}


def test_names_stay_text() -> None:
    names = ["no", "010", "1.10", "null", "2026-01-01", "settings"]
    text = "topics:\n" + "".join(f"  {name}:\n" for name in names)
    assert list(parse_declaration(text, FILE).topics) == names


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "declares nothing"),
        ("# soon\ntopics:\n", "declares nothing"),
        (ORDERS.replace("topics", "topic"), "line 1: .*did you mean 'topics'"),
        (ORDERS.replace("partitions", "partitons"), "line 3: .*did you mean 'partitions'"),
        (ORDERS.replace("retention.ms", "retention.hours"), "in milliseconds, .* 24hours"),
        (ORDERS.replace("retention", "retension"), "line 5: .*did you mean 'retention.ms'"),
        (ORDERS.replace("  retention", "retention"), "line 5: .*below the key 'settings'"),
        (ORDERS.replace("    part", "\tpart"), "line 3: indent with plain spaces"),
        (ORDERS.replace(": 6", ":\u00a06"), "line 3: replace the no-break space"),
        (f"```yaml\n{ORDERS}```", "line 1: remove the lines"),
        (ORDERS.replace("1d", "6M"), "line 5: .*minutes or months"),
        (ORDERS.replace("1d", "-5"), "line 5: .*out of range"),
        (ORDERS.replace("1d", ""), "line 5: the value is missing"),
        (ORDERS.replace("1d", "\x1a"), "line 5: remove the character"),
        (ORDERS.replace("6", "0"), "line 3: expected a whole number"),
        (ORDERS + "  orders:\n", "line 6: 'orders' is in line 2 already"),
        (ORDERS + "---\n" + ORDERS, "line 7: a second document"),
        ("topics:\n  a:\n  partitions: 3", "line 3: indent 'partitions'"),
        ("topics: " + "[" * 30, "levels are nested"),
        ("topics: &a {b: *a}", "no anchor"),
        ("settings: {ottla.healing.paused: true}", "state of an operation"),
        ("rights:\n- allow a raed topic:b", "line 2: 'raed' is no operation"),
        ("rights:\n- allow User: a read topic:b", "line 2: .*without a space"),
        ("rights:\n- allow a read topic:b --host", "line 2: --host needs"),
        ("quotas:\n- {producer_byte_rate: 1}", "line 2: a quota needs"),
        ("quotas:\n- {user: a, producer_byte_rate: nan}", "line 2: .*greater than 0"),
        ("schemas:\n  a: {file: none.avsc}", "line 2: cannot read"),
        ("schemas:\n  a: {schema: '[]', references: {A: a}}", "line 2: .*cycle"),
    ],
    ids=lambda value: value[-20:],
)
def test_a_fault_is_refused_with_its_line(text: str, error: str) -> None:
    with pytest.raises(ConfigError, match=error):
        parse_declaration(text, FILE)


@pytest.mark.parametrize(
    "user",
    ["hunter2", "{password: hunter2}", "{password:hunter2}", "{password-env: hunter2}", "'hunter2"],
)
def test_no_error_shows_a_password(user: str) -> None:
    with pytest.raises(ConfigError, match="line 2") as raised:
        parse_declaration(f"users:\n  shop: {user}", FILE)
    assert "hunter2" not in str(raised.value)


def test_a_password_file_is_relative_to_the_file(tmp_path: Path) -> None:
    text = "users: {shop: {password-file: secret}}"
    assert parse_declaration(text, tmp_path / FILE, needs_passwords=False).warnings
    (tmp_path / "secret").write_bytes(b"hunter2\r\n")
    found = parse_declaration(text, tmp_path / FILE)
    assert found.users["shop"].password == "hunter2"
    assert "hunter2" not in repr(found)
