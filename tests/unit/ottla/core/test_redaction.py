from __future__ import annotations

import logging
import sys
import time

import pytest

from ottla.cli.terminal.output import fail
from ottla.core.system.logs import JsonFormatter, TextFormatter
from ottla.core.text.redaction import without_secrets

KEY = "PRIVATE KEY-----"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("https://me:hunter2@idp/keys", "https://[hidden]@idp/keys"),
        ("https://me:p@ss/w0rd@idp/keys failed", "https://[hidden]@idp/keys failed"),
        ("https://token@idp", "https://[hidden]@idp"),
        ("https://idp/keys?a=1&api_key=hunter2&b=2", "https://idp/keys?a=1&api_key=[hidden]&b=2"),
        (
            'required username="me" password="hunter 2";',
            'required username="me" password=[hidden];',
        ),
        ("not 'ssl.key.password=hunter2'", "not 'ssl.key.password=[hidden]'"),
        (
            f"cannot read -----BEGIN EC {KEY}\nAAAA\n-----END EC {KEY}: no",
            "cannot read [hidden]: no",
        ),
        ("cannot read eyJhbGciOiJub25lIn0.eyJzdWIiOiJhIn0.: no", "cannot read [hidden]: no"),
    ],
)
def test_a_misplaced_secret_is_hidden(text: str, shown: str) -> None:
    assert without_secrets(text) == shown


@pytest.mark.parametrize(
    "text",
    [
        "PLAINTEXT://localhost:9092,1@localhost:9093",
        "https://idp:8443/users/me@example.com",
        "https://idp/users/me@example.com?appid=7",
        "ssl.key.password = [hidden]  (line 3)",
        "password_file=/run/password",
    ],
)
def test_other_text_stays(text: str) -> None:
    assert without_secrets(text) == text


@pytest.mark.parametrize("piece", ["://a:", "eyJaaaaaaaa-", "&a", f"-----BEGIN {KEY}a"])
def test_no_text_takes_quadratic_time(piece: str) -> None:
    begun = time.process_time()
    without_secrets(piece * (300_000 // len(piece)))
    assert time.process_time() - begun < 5


def test_logs_tracebacks_and_errors_hide_it(capsys: pytest.CaptureFixture[str]) -> None:
    url = "https://me:hunter2@idp"
    try:
        raise OSError(url)
    except OSError:
        record = logging.LogRecord("a", logging.ERROR, "", 1, "%s", (url,), sys.exc_info())
    fail(url)
    for text in (
        TextFormatter().format(record),
        JsonFormatter().format(record),
        capsys.readouterr().err,
    ):
        assert "[hidden]@idp" in text
        assert "hunter2" not in text
