"""deploy/install.py installs with uv, from where pip would install."""

import os

import pytest

from deploy import install


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize(
    ("variable", "index"), [("", "file:///install"), ("file:///a", "file:///a")]
)
def test_the_settings_of_pip_keep_their_precedence(tmp_path, monkeypatch, variable, index):
    (tmp_path / "pip.conf").write_text(
        "[install]\nindex-url = file:///install\n"
        "[global]\nindex-url = file:///global\nquiet = 1\n"
        "[download]\nindex-url = file:///download\n"
    )
    monkeypatch.setenv("PIP_CONFIG_FILE", os.fspath(tmp_path / "pip.conf"))
    monkeypatch.setenv("PIP_INDEX_URL", variable)
    assert install.pip_settings()["index-url"] == index


def test_uv_uses_only_the_indexes_of_pip(monkeypatch):
    monkeypatch.setenv("UV_INDEX", "file:///other")
    found = install.uv_environment(
        {"index-url": "a", "extra-index-url": "\nb\nc", "find-links": "d e"}
    )
    assert "UV_INDEX" not in found
    assert found["UV_INDEX_URL"] == "a"
    assert found["UV_EXTRA_INDEX_URL"] == "b c"
    assert found["UV_FIND_LINKS"] == "d,e"


@pytest.mark.parametrize(
    ("settings", "has_uv", "failing", "expected"),
    [
        ({}, True, None, ["uv x"]),
        ({}, False, None, ["pip uv", "uv x"]),
        ({}, False, "pip uv", ["pip uv", "pip x"]),
        ({}, True, "uv x", ["uv x", "pip x"]),
        ({"no-index": "1"}, True, None, ["pip x"]),
    ],
)
def test_pip_installs_if_uv_cannot(monkeypatch, settings, has_uv, failing, expected):
    calls = []

    def call(command, env=None):
        calls.append(f"{'uv' if command[0].endswith('uv') else 'pip'} {command[-1]}")
        return int(calls[-1] == failing)

    monkeypatch.setattr(install, "pip_settings", lambda: settings)
    monkeypatch.setattr(install.shutil, "which", lambda name: "uv" if has_uv else None)
    monkeypatch.setattr(install.subprocess, "call", call)
    assert install.install(["x"]) == 0
    assert calls == expected


@pytest.mark.parametrize(
    ("macos", "libc", "machine", "code", "explains"),
    [
        ("14.7.1", ("", ""), "arm64", 1, True),
        ("15.2", ("", ""), "x86_64", 1, True),
        ("", ("glibc", "2.17"), "x86_64", 1, True),
        ("", ("musl", "1.2.5"), "x86_64", 1, True),
        ("", ("glibc", "2.41"), "riscv64", 1, True),
        ("14.7.1", ("", ""), "arm64", 0, False),
        ("15.0", ("", ""), "arm64", 1, False),
        ("26.1", ("", ""), "arm64", 1, False),
        ("", ("glibc", "2.28"), "aarch64", 1, False),
    ],
)
def test_a_failure_on_a_platform_without_wheels_is_explained(
    monkeypatch, capsys, macos, libc, machine, code, explains
):
    monkeypatch.setattr(install, "pip_settings", lambda: {"no-index": "1"})
    monkeypatch.setattr(install.subprocess, "call", lambda command: code)
    monkeypatch.setattr(install.platform, "mac_ver", lambda: (macos, ("", "", ""), machine))
    monkeypatch.setattr(install.platform, "libc_ver", lambda: libc)
    monkeypatch.setattr(install.platform, "machine", lambda: machine)
    assert install.install(["x"]) == code
    assert ("no wheel for this platform" in capsys.readouterr().err) == explains
