"""A pytest plugin that keeps the traceback of each failure, and the logs of the test's nodes.

Both are written to `.test-failures/TEST/` at once, so they survive a run that hangs or is killed.
The report also shows the end of each log, for a CI that keeps only the output.
"""

from __future__ import annotations

import contextlib
import re
import shutil
from collections.abc import Iterator
from functools import wraps
from pathlib import Path
from unittest.mock import patch

import pytest

FOLDER = ".test-failures"
LOG_BYTES_MAX = 2 << 20
SHOWN_LINES_MAX = 15
SHOWN_LOGS_MAX = 6
_NAME_LENGTH_MAX = 200

_open_clusters: set[Path] = set()
_closed_logs: dict[Path, bytes] = {}
"""A cluster deletes its folder when it closes, which is before pytest reports the failure."""


@pytest.fixture(scope="session", autouse=True)
def _watch_clusters() -> Iterator[None]:
    from ottla.testing import Cluster

    find_folder, close = Cluster._folder, Cluster.close

    def remember_folder(cluster: Cluster) -> Path:
        _open_clusters.add(folder := find_folder(cluster))
        return folder

    @wraps(close)
    def keep_logs(cluster: Cluster) -> None:
        if cluster._temporary or cluster._directory:
            _open_clusters.discard(folder := find_folder(cluster))
            _closed_logs.update(_read_logs(folder, "node-*/*.log"))
        close(cluster)

    with patch.multiple(Cluster, _folder=remember_folder, close=keep_logs):
        yield


def pytest_runtest_logstart() -> None:
    _closed_logs.clear()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    if report.failed:
        logs = dict(_closed_logs)
        for folder in _open_clusters:
            logs |= _read_logs(folder, "node-*/*.log")
        if folder := (getattr(item, "funcargs", None) or {}).get("tmp_path"):
            logs |= _read_logs(folder, "**/[!0-9]*.log")  # segments have numbers as names
        with contextlib.suppress(OSError):
            _write(item, report, logs)
        for path, text in list(logs.items())[-SHOWN_LOGS_MAX:]:
            lines = text.decode(errors="replace").splitlines()[-SHOWN_LINES_MAX:]
            report.sections.append((f"End of {path}", "\n".join(lines)))
    return report


def _read_logs(folder: Path, pattern: str) -> dict[Path, bytes]:
    logs = {}
    with contextlib.suppress(OSError):  # a test may have broken this file system
        for path in sorted(folder.glob(pattern)):
            if path.is_file() and (size := path.stat().st_size):
                with path.open("rb") as file:
                    file.seek(max(0, size - LOG_BYTES_MAX))
                    logs[path] = file.read(LOG_BYTES_MAX)
    return logs


def _write(item: pytest.Item, report: pytest.TestReport, logs: dict[Path, bytes]) -> None:
    folder = item.config.rootpath / FOLDER / _file_name(f"{item.nodeid}-{report.when}")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    output = "".join(f"--- {title}\n{text}\n" for title, text in report.sections)
    (folder / "traceback.txt").write_text(f"{output}{report.longreprtext}\n", "utf-8", "replace")
    for path, text in logs.items():
        (folder / _file_name("-".join(path.parts[-4:]))).write_bytes(text)
    report.sections.append(("Traceback and logs", str(folder)))


def _file_name(text: str) -> str:
    """GitHub refuses artifacts with a colon in a name."""
    return re.sub(r"[^\w.]+", "-", text, flags=re.ASCII)[-_NAME_LENGTH_MAX:]
