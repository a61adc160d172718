from __future__ import annotations

from pathlib import Path

import pytest

from ottla.core.errors import ConfigError
from ottla.tools.local.archive import change_archive


def test_only_a_cluster_that_never_wrote_may_change_to_an_empty_archive(tmp_path: Path) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    (old / "clusters").mkdir(parents=True)
    (old / "clusters" / "owner").touch()
    with pytest.raises(ConfigError, match="no copy"):
        change_archive(str(old), str(new), "owner")
    change_archive(str(old), str(new), "stranger")
    assert new.is_dir()
