"""A build from source with a package index that has hatchling, but not Cython."""

import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q")
FAULT = pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="An installation from source fails on a machine with a C compiler if the package index "
    "lacks Cython.",
)


@pytest.mark.needs("cc")
@pytest.mark.parametrize("mode", ["no", pytest.param("auto", marks=FAULT)])
def test_the_server_is_built_without_its_binary(tmp_path, mode):
    index, wheels = tmp_path / "index", tmp_path / "wheels"
    subprocess.run([*PIP, "download", "-d", index, "hatchling"], check=True, timeout=300)
    command = [*PIP, "wheel", "--no-deps", "--no-index", "-f", index, "-w", wheels, ROOT]
    subprocess.run(command, env=os.environ | {"OTTLA_COMPILE": mode}, check=False, timeout=300)
    assert [*wheels.glob("ottla_server-*-py3-none-any.whl")]
