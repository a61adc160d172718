"""Running the command line in this process, against a real cluster or one in memory."""

from __future__ import annotations

import io
import json
import sys
from dataclasses import dataclass, replace
from typing import Any

import pytest

from ottla.cli.main import run
from ottla.cli.options import common
from ottla.client.options import ClientOptions
from ottla.client.security import Security
from tests.support.client.fake_kafka import FakeKafka


@dataclass
class Outcome:
    """What a command did."""

    code: int
    output: bytes
    errors: str

    @property
    def text(self) -> str:
        return self.output.decode()

    @property
    def lines(self) -> list[str]:
        return [line.rstrip() for line in self.text.splitlines() if line.strip()]

    @property
    def json(self) -> Any:
        return json.loads(self.output)


def run_in_process(
    *arguments: str, stdin: bytes = b"", code: int | None = None, is_terminal: bool = False
) -> Outcome:
    """Run `ottla` in this process, where patches apply. It must exit with `code` if given."""
    output, errors = io.BytesIO(), io.StringIO()
    stdout = io.TextIOWrapper(output, encoding="utf-8", write_through=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        patch.setattr(sys, "stdout", stdout)
        patch.setattr(stdout, "isatty", lambda: is_terminal)
        patch.setattr(sys, "stderr", errors)
        returned = run(arguments)
    outcome = Outcome(returned, output.getvalue(), errors.getvalue())
    if code is not None:
        assert outcome.code == code, f"{arguments}: {outcome}"
    return outcome


def ottla(bootstrap: str, line: str, code: int | None = 0) -> Outcome:
    """`run_in_process` against a real cluster. `line` has the words after `ottla`."""
    return run_in_process(*line.split(), "--bootstrap", bootstrap, code=code)


class CommandLine:
    """`ottla …` with a FakeKafka at the other end."""

    def __init__(self, kafka: FakeKafka, monkeypatch: pytest.MonkeyPatch) -> None:
        self.kafka = kafka
        monkeypatch.setattr(common, "client_options", self._options)
        monkeypatch.setenv("OTTLA_BOOTSTRAP", kafka.bootstrap)
        monkeypatch.setenv("COLUMNS", "200")
        monkeypatch.delenv("OTTLA_DEBUG", raising=False)

    def _options(
        self, timeout_seconds: float = 30.0, security: Security | None = None
    ) -> ClientOptions:
        return replace(self.kafka.options(round(timeout_seconds * 1000)), security=security)

    def __call__(self, *arguments: str, stdin: bytes = b"") -> Outcome:
        return run_in_process(*arguments, stdin=stdin)
