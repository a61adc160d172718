"""The commands that read an archive find the server's code through its entry point."""

from inspect import signature

import pytest

from ottla.cli.recovery.offline_archive import OfflineArchive, offline_archive
from tests.support.machine.separate_server import hide_server


def test_the_server_has_the_functions_that_the_commands_expect():
    archive = offline_archive()
    for name in (name for name in vars(OfflineArchive) if not name.startswith("_")):
        _, *expected = signature(getattr(OfflineArchive, name)).parameters.values()
        assert list(signature(getattr(archive, name)).parameters.values()) == expected


@pytest.mark.parametrize("command", ["backup list", "backup verify", "restore --dry-run"])
@pytest.mark.parametrize(("is_installed", "reason"), [(False, "not installed"), (True, "is older")])
def test_a_missing_or_old_server_is_explained(
    ottla, monkeypatch, tmp_path, command, is_installed, reason
):
    monkeypatch.chdir(tmp_path)
    if not is_installed:
        hide_server(monkeypatch, tmp_path)
    monkeypatch.setattr("ottla.cli.recovery.offline_archive.entry_points", lambda **_: ())
    result = ottla(*command.split(), "--archive", str(tmp_path))
    assert result.code == 1
    assert reason in result.errors
