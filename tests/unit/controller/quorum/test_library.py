"""The pin of the library and what is taken away from it."""

from __future__ import annotations

import pysyncobj.version
import pytest

from controller.quorum import library
from controller.quorum.syncobj_adapter import _HookedSyncObj
from ottla.core.errors import ConfigError


def test_only_the_release_whose_faults_are_known() -> None:
    library.require_supported_version(pysyncobj.version.VERSION)
    with pytest.raises(ConfigError, match="pysyncobj 0.3.15 is installed.*: install pysyncobj==0"):
        library.require_supported_version("0.3.15")


def test_the_library_makes_no_journal_and_no_pipe_of_its_own() -> None:
    raft_log = object()
    assert library.syncobj.createJournal(raft_log) is raft_log
    assert library.syncobj.PIPE_NOTIFIER_ENABLED is False


def test_names_that_the_guards_override_exist() -> None:
    overridden = [name for name in vars(_HookedSyncObj) if not name.endswith("__")]
    assert len(overridden) == 4
    for name in overridden:
        assert callable(getattr(library.SyncObj, name))
