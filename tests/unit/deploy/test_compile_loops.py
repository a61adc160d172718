"""The record loops are compiled if possible, and no failure of the compiler stops an installation.

Cython and the compiler are fakes. tests/package uses the real ones.
"""

import contextlib
import os
import platform
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
from pathlib import Path

import compile_loops
import pytest
from hatchling.builders.sdist import SdistBuilder
from hatchling.builders.wheel import WheelBuilder
from packaging.tags import mac_platforms

from storage.loops.binary import module_name
from tests.support.paths import ROOT, program_text
from tests.support.waiting import wait_until

pytestmark = pytest.mark.process

PURE = "py3-none-any"
FILES = """
    pyproject.toml README.md LICENSE clients/ottla/__init__.py broker/__init__.py
    controller/__init__.py deploy/package/build_hook.py deploy/package/ottla_server/__init__.py
    storage/loops/binary.py storage/loops/batches.py storage/loops/batches.pxd
"""
CYTHON = program_text(__file__, "compile_loops_cython.py")
WRITE_OUTPUT = 'for output; do :; done; echo binary >"$output"'
REAL_LOAD = compile_loops._LOAD


class Checkout:
    """The files that a build reads, and a folder of fake programs, which is first on the PATH."""

    def __init__(self, folder):
        self.root, self.programs = folder / "my clone", folder / "my programs"
        self.loops = self.root / "storage/loops"
        for name in FILES.split():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, self.root / name)
        self.programs.mkdir()
        (self.programs / "cython.py").write_text(CYTHON)
        self.program("cc", WRITE_OUTPUT)

    def program(self, name, script):
        (self.programs / name).write_text(f'#!/bin/sh\necho "$@" >>"$0.calls"\n{script}\n')
        (self.programs / name).chmod(0o755)

    def calls(self, name):
        file = self.programs / f"{name}.calls"
        return file.read_text().splitlines() if file.exists() else []

    def wheel(self, version="standard"):
        """Build a wheel, and return its tag and the content of its binaries by their names."""
        (path,) = WheelBuilder(str(self.root)).build(versions=[version])
        with zipfile.ZipFile(path) as wheel:
            names = [name for name in wheel.namelist() if name.endswith(".so")]
            return Path(path).stem.split("-", 2)[2], {name: wheel.read(name) for name in names}

    def binary_name(self):
        return f"{module_name(self.loops)}.abi3.so"

    def binaries(self):
        return [path.name for path in self.loops.glob("*.so")]


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    made = Checkout(tmp_path)
    for name in "CC CFLAGS LDFLAGS ARCHFLAGS MACOSX_DEPLOYMENT_TARGET OTTLA_COMPILE".split():  # noqa: SIM905
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("PATH", f"{made.programs}:{os.environ['PATH']}")
    monkeypatch.setenv("PYTHONPATH", str(made.programs))
    monkeypatch.setattr(sys, "path", [*sys.path])
    (made.programs / "Python.h").touch()
    get_path = sysconfig.get_path
    monkeypatch.setattr(
        sysconfig,
        "get_path",
        lambda name, *rest: str(made.programs) if name == "include" else get_path(name, *rest),
    )
    monkeypatch.setattr(platform, "system", lambda: "Linux")
    monkeypatch.setattr(compile_loops, "_LOAD", "import sys; assert open(sys.argv[2]).read()")
    return made


@pytest.fixture
def mac(checkout, monkeypatch):
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    monkeypatch.setattr(platform, "machine", lambda: "arm64")
    checkout.program("xcode-select", "echo /")
    return checkout


def test_a_wheel_gets_a_new_binary_and_a_tag_that_promises_no_other_distribution(checkout):
    for name in ("batches_old.abi3.so", checkout.binary_name()):
        (checkout.loops / name).write_text("stale")
    tag, binaries = checkout.wheel()
    assert tag.startswith(("cp315-abi3-linux_", "cp311-abi3-macosx_"))
    path = f"ottla_server/packages/storage/loops/{checkout.binary_name()}"
    assert binaries == {path: b"binary\n"}


def test_a_binary_of_the_checkout_is_in_no_pure_wheel_and_no_source_archive(checkout):
    (checkout.loops / checkout.binary_name()).write_text("stale")
    checkout.program("cc", "exit 1")
    assert checkout.wheel() == (PURE, {})
    with tarfile.open(next(SdistBuilder(str(checkout.root)).build())) as archive:
        suffixes = {Path(name).suffix for name in archive.getnames()}
    assert suffixes & {".so", ".pxd"} == {".pxd"}


@pytest.mark.parametrize("compiler", ["", " cc", "env cc", "cc -O1", "'{programs}/cc'"])
def test_the_users_compiler_and_flags_are_used(checkout, monkeypatch, compiler):
    monkeypatch.setenv("CC", compiler.format(programs=checkout.programs))
    monkeypatch.setenv("CFLAGS", "-O3 -Wall")
    assert checkout.wheel()[0] != PURE
    (call,) = checkout.calls("cc")
    assert call.index("-O2") < call.index("-O3 -Wall") < call.index("-fwrapv")
    assert ("-O1" in call) == ("-O1" in compiler)


@pytest.mark.parametrize(
    ("file", "content", "reason"),
    [
        ("cc", f"#!/bin/sh\n{WRITE_OUTPUT}; exit 1", "the C compiler failed"),
        ("cc", "#!/nonexistent", "the C compiler cannot start"),
        ("cc", "#!/bin/sh", "loading the binary failed"),
        ("cython.py", "raise SystemExit(1)", "Cython failed"),
        ("Python.h", None, "has no Python.h"),
    ],
)
def test_a_broken_tool_fails_only_a_required_build(
    checkout, monkeypatch, capsys, file, content, reason
):
    path = checkout.programs / file
    path.write_text(content) if content else path.unlink()
    assert checkout.wheel() == (PURE, {})
    assert reason in capsys.readouterr().err
    checkout.wheel("editable")
    assert checkout.binaries() == []
    monkeypatch.setenv("OTTLA_COMPILE", "required")
    with pytest.raises(SystemExit, match=reason):
        checkout.wheel()


def test_a_required_build_shows_the_compilers_error(checkout, monkeypatch):
    checkout.program("cc", "echo 'ld: cannot find crti.o' >&2; exit 1")
    monkeypatch.setenv("OTTLA_COMPILE", "required")
    with pytest.raises(SystemExit, match="cannot find crti.o"):
        checkout.wheel()


def test_a_binary_that_python_cannot_load_is_not_shipped(checkout, monkeypatch):
    monkeypatch.setattr(compile_loops, "_LOAD", REAL_LOAD)
    assert checkout.wheel() == (PURE, {})


def test_a_hanging_compiler_is_ended_with_its_children(checkout, monkeypatch):
    checkout.program("cc", 'sleep 300 & echo $! >"$0.child"; wait')
    monkeypatch.setattr(compile_loops, "STEP_SECONDS_MAX", 0.5)
    with pytest.raises(compile_loops.CannotCompile, match="took more than"):
        compile_loops._run("cc", ["cc"])
    child = checkout.programs / "cc.child"
    if child.exists() and (pid := child.read_text().strip()):  # unless the machine is very busy
        state = ["ps", "-o", "stat=", "-p", pid]
        wait_until(
            lambda: subprocess.run(state, capture_output=True).stdout.strip()[:1] in (b"", b"Z"),
            "the end of the compiler's child",
        )


@pytest.mark.parametrize(
    "change",
    [
        lambda patch: patch.setenv("CC", "/nonexistent"),
        lambda patch: patch.setenv("CC", "'cc"),
        lambda patch: patch.setenv("OTTLA_COMPILE", "no"),
        lambda patch: patch.setattr(platform, "system", lambda: "Windows"),
        lambda patch: patch.setattr(platform, "python_implementation", lambda: "PyPy"),
        lambda patch: patch.setitem(sysconfig.get_config_vars(), "Py_GIL_DISABLED", 1),
    ],
    ids=["missing", "open quote", "declined", "Windows", "PyPy", "free-threaded"],
)
def test_without_a_usable_compiler_the_wheel_is_pure_and_needs_no_cython(
    checkout, monkeypatch, change
):
    assert WheelBuilder(str(checkout.root)).config.dependencies == [compile_loops.CYTHON]
    change(monkeypatch)
    assert WheelBuilder(str(checkout.root)).config.dependencies == []
    assert checkout.wheel() == (PURE, {})
    assert checkout.calls("cc") == []


def test_a_misspelt_mode_is_refused(checkout, monkeypatch):
    monkeypatch.setenv("OTTLA_COMPILE", "require")
    with pytest.raises(SystemExit, match="auto, required or no"):
        checkout.wheel()


@pytest.mark.parametrize("script", ["exit 2", "echo /Applications/Removed.app"])
def test_the_stub_of_a_mac_without_command_line_tools_never_runs(mac, script):
    mac.program("xcode-select", script)
    assert mac.wheel() == (PURE, {})
    assert mac.calls("cc") == []


@pytest.mark.parametrize(
    ("flags", "target", "tag", "passed"),
    [
        ("", "14", "14_0_arm64", "-arch arm64 -mmacosx-version-min=14.0"),
        ("", "14.5", "14_0_arm64", "-arch arm64 -mmacosx-version-min=14.0"),
        ("-arch arm64", "10.9", "11_0_arm64", "-arch arm64 -mmacosx-version-min=11.0"),
        ("-arch x86_64", "10.13", "10_13_x86_64", "-arch x86_64 -mmacosx-version-min=10.13"),
        (
            "-arch x86_64 -arch arm64",
            "10.9",
            "10_9_universal2",
            "-arch arm64 -arch x86_64 -mmacosx-version-min=10.9",
        ),
    ],
)
def test_the_tag_of_a_mac_agrees_with_the_compilers_flags(
    mac, monkeypatch, flags, target, tag, passed
):
    monkeypatch.setenv("ARCHFLAGS", flags)
    monkeypatch.setenv("MACOSX_DEPLOYMENT_TARGET", target)
    assert mac.wheel()[0] == f"cp315-abi3-macosx_{tag}"
    assert f"macosx_{tag}" in mac_platforms((15, 0), "x86_64" if "x86" in flags else "arm64")
    assert f"{passed} -undefined dynamic_lookup" in mac.calls("cc")[0]


def test_a_binary_for_another_mac_is_built_only_on_request(mac, monkeypatch):
    monkeypatch.setattr(compile_loops, "_LOAD", REAL_LOAD)
    monkeypatch.setenv("ARCHFLAGS", "-arch x86_64")
    assert mac.wheel() == (PURE, {})
    monkeypatch.setenv("OTTLA_COMPILE", "required")
    assert mac.wheel()[0].endswith("_x86_64")


@pytest.mark.parametrize(
    ("name", "value"), [("ARCHFLAGS", "-arch ppc -arch arm64"), ("MACOSX_DEPLOYMENT_TARGET", "x")]
)
def test_a_mac_gets_a_pure_wheel_if_no_tag_fits(mac, monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    assert mac.wheel() == (PURE, {})


@pytest.mark.parametrize("changed", ["batches.py", "batches.pxd", None])
def test_a_checkout_is_compiled_again_only_if_its_binary_is_stale_or_broken(checkout, changed):
    for _ in range(2):
        assert checkout.wheel("editable") == (PURE, {})
    assert len(checkout.calls("cc")) == 1
    (checkout.loops / (changed or checkout.binary_name())).write_text("")
    checkout.wheel("editable")
    assert len(checkout.calls("cc")) == 2
    assert checkout.binaries() == [checkout.binary_name()]


@pytest.mark.parametrize("error", [PermissionError, KeyboardInterrupt])
def test_a_copy_that_fails_leaves_no_part_of_a_binary(checkout, monkeypatch, error):
    def copy(source, target):
        target.write_text("bin")
        assert not (checkout.loops / checkout.binary_name()).exists()
        raise error

    monkeypatch.setattr(shutil, "copy", copy)
    with contextlib.suppress(KeyboardInterrupt):
        checkout.wheel("editable")
    assert checkout.binaries() == []


@pytest.mark.slow
def test_make_tries_once_for_each_source_and_again_on_request_or_in_ci(checkout):
    root = checkout.root
    shutil.copy(ROOT / "deploy/package/compile_loops.py", root / "deploy/package")
    (root / ".venv/bin").mkdir(parents=True)
    (root / ".venv/bin/python").symlink_to(sys.executable)
    (root / ".venv/bin/ottla").symlink_to(shutil.which("true"))
    (root / "ready").touch()

    def make(target, *variables):
        command = ["make", "-f", ROOT / "Makefile", "-o", "ready", "READY=ready", "VENV=.venv"]
        command += ["CI=", "CC=/nonexistent", *variables, target]
        done = subprocess.run(command, cwd=root, capture_output=True, text=True)
        return done.returncode, "/nonexistent is not installed" in done.stderr

    assert [make("up"), make("up")] == [(0, True), (0, False)]
    assert make("compile") == (2, True)
    assert make("up", "CI=true") == (0, True)
    later = (root / ".venv/.loops").stat().st_mtime + 2
    os.utime(checkout.loops / "batches.pxd", (later, later))
    assert make("up") == (0, True)

    # A damaged binary is removed, even if no new one can be built.
    os.utime(checkout.loops / "batches.pxd", (0, 0))
    assert make("up") == (0, False)
    (checkout.loops / checkout.binary_name()).write_text("cut short")
    os.utime(checkout.loops / checkout.binary_name(), (later + 60, later + 60))
    assert make("up") == (0, True)
    assert checkout.binaries() == []
