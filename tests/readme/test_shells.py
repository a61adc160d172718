"""An interactive zsh, the shell of macOS, reads the manual's commands as bash does.

Both shells get an empty PATH, so each program is replaced by a function that records its arguments.
"""

import shutil
import subprocess

import pytest

from tests.support.cluster.code_blocks import shell_blocks
from tests.support.paths import ROOT, matching

pytestmark = pytest.mark.needs("zsh", "bash")

STUBS = r"""
record() { printf '%s\n' "$(printf '[%s]' "$@")" >>"$CALLS"; }
command_not_found_handle() { record "$@"; }
command_not_found_handler() { record "$@"; }
source() { record source "$@"; }
kill() { record kill; }
"""
PAGES = [
    page
    for page in matching("README.md", "docs/**/*.md", "clients/*/README.md")
    if shell_blocks(page)
]


def calls(folder, script, shell, *options):
    record = folder / f"{shell}.calls"
    record.touch()
    subprocess.run(
        [shutil.which(shell), *options],
        input=f"{STUBS}{script}\nwait\nexit\n",
        cwd=folder,
        env={"PATH": str(folder / "empty"), "HOME": str(folder), "CALLS": str(record)},
        capture_output=True,
        text=True,
        timeout=60,
        start_new_session=True,
    )
    return sorted(record.read_text().splitlines())


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_both_shells_pass_the_same_arguments(page, tmp_path):
    # zsh refuses a pattern that matches no file.
    (tmp_path / ".ottla/node-1/log").mkdir(parents=True)
    (tmp_path / "dist").mkdir()
    for wheel in ("ottla-1.whl", "ottla_server-1-abi3-linux.whl"):
        (tmp_path / "dist" / wheel).touch()
    script = "\n".join(shell_blocks(page))
    in_bash = calls(tmp_path, script, "bash")
    assert in_bash
    assert calls(tmp_path, script, "zsh", "--no-rcs", "--interactive") == in_bash
