import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path[:0] = [os.path.abspath("site")]
from ottla.core.system import operating_system
from ottla.core.system.child_process import ChildProcess, python_command
from ottla.core.system.installed_files import (
    active_files_snapshot,
    keep_installed_files,
    list_package_folder,
    read_package_file,
)


def keep():
    keep_installed_files(["ottla", "product"])


def in_child(code):
    with ChildProcess(python_command(code), stderr=subprocess.STDOUT) as child:
        return child.stdout.read().decode().splitlines()[-1]


def attempt(code):
    try:
        exec(code)
    except (ImportError, OSError) as error:
        print(error)


def upgrade():
    os.rename("site", "old")
    os.rename("new", "site")
