"""Each platform that the manual names has wheels of the libraries that an installer chooses."""

import sys

import pytest

from deploy.install import WHEEL_PLATFORMS
from tests.package.account import Account
from tests.support.paths import ROOT

CLIENT = f"-e {(ROOT / 'clients').as_uri()}[app]\n"
SERVER = f"{CLIENT}-e {ROOT.as_uri()}\n"
ONLY_WHEELS = ("--only-binary", ":all:", "--no-binary", "pysyncobj")
"""pysyncobj has no wheel, but it is pure Python."""


def check_wheels(account, requirements, platform, *options):
    """Fail also if only older versions have wheels, because installers prefer the newest source."""
    resolve = ("uv", "pip", "compile", "-", "--no-config", "--no-sources", "--no-header", *options)
    resolve += ("--python", sys.executable, "--python-platform", platform)
    chosen = account.run(*resolve, stdin=requirements)
    assert "cramjam==" in chosen
    assert account.run(*resolve, *ONLY_WHEELS, stdin=requirements) == chosen


@pytest.mark.parametrize("pins", [(), ("-c", ROOT / "constraints.txt")], ids=["newest", "pinned"])
@pytest.mark.parametrize(("system", "machine"), WHEEL_PLATFORMS)
def test_the_server_needs_no_compiler(tmp_path, system, machine, pins):
    account = Account(tmp_path)
    major, minor = WHEEL_PLATFORMS[system, machine]
    if system == "macOS":
        account.variables["MACOSX_DEPLOYMENT_TARGET"] = f"{major}.{minor}"
        platform = f"{machine.replace('arm64', 'aarch64')}-apple-darwin"
    else:
        platform = f"{machine}-manylinux_{major}_{minor}"
    check_wheels(account, SERVER, platform, *pins)


@pytest.mark.parametrize("platform", ["x86_64-apple-darwin", "x86_64-pc-windows-msvc"])
def test_the_client_needs_no_compiler(tmp_path, platform):
    account = Account(tmp_path)
    account.variables["MACOSX_DEPLOYMENT_TARGET"] = "15.0"
    check_wheels(account, CLIENT, platform)
