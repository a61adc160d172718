import subprocess
import sys

from ottla.tools.local.temporary import TemporaryFolder
from tests.support.paths import program_text

TERMINATED = program_text(__file__, "temporary_terminated.py")


def test_a_new_folder_removes_only_those_whose_owner_was_killed(tmp_path):
    used = TemporaryFolder("a-", str(tmp_path))
    (tmp_path / "a-foreign").mkdir()
    done = subprocess.run([sys.executable, "-c", TERMINATED, tmp_path], capture_output=True)
    abandoned, kept = done.stdout.decode().split()
    assert (tmp_path / abandoned).exists()

    new = TemporaryFolder("a-", str(tmp_path))
    assert not (tmp_path / abandoned).exists()
    assert used.path.exists()
    new.remove()
    used.remove()
    assert {one.name for one in tmp_path.iterdir()} == {kept, "a-foreign"}
