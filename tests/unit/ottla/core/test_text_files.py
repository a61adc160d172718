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
        TEXT.encode("utf-16"),
        b"\xfe\xff" + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-16-le"),
        TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
        TEXT.replace("\n", "\r\n").encode(),
        TEXT.replace("\n", "\r").encode(),
        TEXT.replace("\n", "\r\n").encode("utf-16"),
    ],
)
def test_every_form_of_a_file_gives_the_same_text(data, tmp_path):
    file = tmp_path / "node.toml"
    file.write_bytes(data)
    assert read_text_file(file) == TEXT


def test_a_code_page_is_refused_with_its_line():
    with pytest.raises(ConfigError, match=r"a\.toml, line 2: the byte 0xD6 is not UTF-8; save"):
        decode_text("node.id = 1\r\nlog.dirs = 'Öfen'".encode("cp1252"), "a.toml")


def test_a_file_with_zero_bytes_is_no_text():
    with pytest.raises(ConfigError, match="not a text file"):
        decode_text(b"a\0b\0\0c", "a.toml")


def test_half_a_character_at_the_end_is_named():
    with pytest.raises(ConfigError, match="line 1: broken UTF-16-LE text"):
        decode_text("\ufeffab".encode("utf-16-le") + b"x", "a.toml")


def test_a_missing_file_is_one_sentence(tmp_path):
    with pytest.raises(ConfigError, match=r"cannot read .*/none: No such file"):
        read_text_file(tmp_path / "none")


def test_an_empty_file_is_empty_text():
    assert decode_text(b"", "a") == ""
