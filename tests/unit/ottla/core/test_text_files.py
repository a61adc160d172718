"""Files as editors, shells and Windows save them."""

import pytest

from ottla.core.errors import ConfigError
from ottla.core.text.text_files import decode_text, read_text_file

TEXT = 'log.dirs = "/srv/Öfen"\nnode.id = 1\n'


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        TEXT.encode("utf-8-sig"),
        TEXT.replace("\n", "\r\n").encode(),
        TEXT.replace("\n", "\r").encode(),
        b"".join(line.encode("utf-8-sig") for line in TEXT.splitlines(keepends=True)),
    ],
)
def test_a_byte_order_mark_and_line_ends_do_not_change_the_text(data, tmp_path):
    file = tmp_path / "node.toml"
    file.write_bytes(data)
    assert read_text_file(file) == TEXT


def test_a_code_page_is_refused_with_its_line():
    with pytest.raises(ConfigError, match=r"a\.toml, line 2: the byte 0xD6 is not UTF-8; save"):
        decode_text("node.id = 1\r\nlog.dirs = 'Öfen'".encode("cp1252"), "a.toml")


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_utf16_is_refused_even_if_its_bytes_are_valid_utf8(encoding):
    with pytest.raises(ConfigError, match=r"a\.toml contains zero bytes, so it is UTF-16"):
        decode_text("node.id = 1".encode(encoding), "a.toml")


def test_a_missing_file_is_one_sentence(tmp_path):
    with pytest.raises(ConfigError, match=r"cannot read .*/none: No such file"):
        read_text_file(tmp_path / "none")


def test_an_empty_file_is_empty_text():
    assert decode_text(b"", "a") == ""
