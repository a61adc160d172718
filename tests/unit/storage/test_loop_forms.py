"""Which form of the loops a process uses."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import storage.loops
from storage.loops.binary import module_name

pytestmark = pytest.mark.process


@pytest.fixture
def folder(tmp_path):
    """A copy of the package. A module in Python stands in for its binary."""
    source, copy = Path(storage.loops.__file__).parent, tmp_path / "storage" / "loops"
    shutil.copytree(source, copy, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    (copy.parent / "__init__.py").touch()
    (copy / f"{module_name(copy)}.py").write_text("IS_COMPILED = True\n")
    return copy


def form(folder, **variables):
    program = "from storage.loops import FORM, loops; print(loops.IS_COMPILED, FORM, end='')"
    environment = os.environ | {"OTTLA_INTERPRETED": ""} | variables
    command = [sys.executable, "-c", program]
    return subprocess.check_output(command, cwd=folder.parent.parent, env=environment, text=True)


@pytest.mark.parametrize("value", ["", "0", "False"])
def test_a_binary_of_the_same_source_is_used(folder, value):
    assert form(folder, OTTLA_INTERPRETED=value) == "True compiled"


@pytest.mark.parametrize("value", ["1", "true"])
def test_a_variable_turns_the_binary_off(folder, value):
    assert form(folder, OTTLA_INTERPRETED=value) == "False interpreted (OTTLA_INTERPRETED is set)"


@pytest.mark.parametrize("name", ["batches.py", "batches.pxd"])
def test_a_binary_of_another_source_is_not_used(folder, name):
    with (folder / name).open("a") as file:
        file.write("# changed\n")
    assert form(folder).startswith("False interpreted (no binary was built from this source; ")


def test_a_binary_that_cannot_be_loaded_stops_nothing(folder):
    (folder / f"{module_name(folder)}.abi3.so").write_bytes(b"for another machine")
    assert form(folder).startswith("False interpreted (the binary cannot be loaded: ")


def test_missing_types_stop_nothing(folder):
    (folder / "batches.pxd").unlink()
    assert form(folder).startswith("False interpreted (the binary cannot be loaded: ")
