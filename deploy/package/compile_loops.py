"""Compiles storage/loops/batches.py with Cython and a C compiler. This is the only recipe.

build_hook.py calls it for wheels and editable installations. The Makefile runs it as a program,
which updates the binary in the checkout. It imports only the standard library.

The variable OTTLA_COMPILE decides what a failure means. With `auto`, the default, the loops stay
interpreted. With `required`, the build fails. With `no`, nothing is compiled.
"""

from __future__ import annotations

import os
import platform
import runpy
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

CYTHON: Final = "Cython~=3.3.2"
PYTHON_TAG: Final = "cp315-abi3"
STEP_SECONDS_MAX: Final = 120
"""The time limit of each program that runs. A step usually takes a few seconds."""

_ROOT: Final = Path(__file__).parents[2]
_SUFFIX: Final = ".abi3.so"
# The first three keep a malformed batch from reading other memory or overflowing a number.
_DIRECTIVES: Final = (
    "boundscheck=True,wraparound=True,overflowcheck=True,"
    "infer_types=False,annotation_typing=False,binding=False,auto_pickle=False"
)
_DEFAULT_FLAGS: Final = ("-O2", "-g0", "-DNDEBUG")
_REQUIRED_FLAGS: Final = ("-fwrapv", "-fPIC", "-shared", "-DPy_LIMITED_API=0x030F0000")
# This resolves every symbol and calls the entry point. It does not run the module's statements,
# because they import the client, which a build environment lacks.
_LOAD: Final = (
    "import sys, importlib.util as util; "
    "util.module_from_spec(util.spec_from_file_location(*sys.argv[1:]))"
)


class CannotCompile(Exception):
    """The first line of the message is the reason. The other lines are a program's output."""


def mode() -> str:
    """Return the value of OTTLA_COMPILE. Exits if it is invalid."""
    value = os.environ.get("OTTLA_COMPILE") or "auto"
    if value not in ("auto", "required", "no"):
        sys.exit(f"error: OTTLA_COMPILE is {value!r}; set it to auto, required or no")
    return value


def find_compiler() -> list[str]:
    """Return the compiler's command with its flags, without running it. Raises CannotCompile."""
    if mode() == "no":
        raise CannotCompile("OTTLA_COMPILE=no is set")
    if platform.system() == "Windows" or platform.python_implementation() != "CPython":
        raise CannotCompile("the binary needs CPython on Linux or macOS")
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        raise CannotCompile("free-threaded Python cannot load the binary")
    if _is_macos() and not _has_command_line_tools():
        raise CannotCompile("the command line tools are missing; run 'xcode-select --install'")
    compiler = _words("CC") or [next(filter(shutil.which, ("cc", "gcc", "clang")), "cc")]
    program = shutil.which(compiler[0])
    if program is None:
        raise CannotCompile(f"the C compiler {compiler[0]} is not installed")
    headers = sysconfig.get_path("include")
    if not Path(headers, "Python.h").is_file():
        raise CannotCompile(f"{headers} has no Python.h; install Python's development package")
    command = [os.path.abspath(program), *compiler[1:], *_DEFAULT_FLAGS]
    command += [*_words("CFLAGS"), *_words("LDFLAGS"), *_REQUIRED_FLAGS, f"-I{headers}"]
    if _is_macos():
        architectures, (major, minor) = macos_target()
        command += [word for name in architectures for word in ("-arch", name)]
        command += [f"-mmacosx-version-min={major}.{minor}", "-undefined", "dynamic_lookup"]
    return command


def macos_target() -> tuple[list[str], tuple[int, int]]:
    """Return the binary's architectures, and the oldest macOS that it runs on.

    The compiler and the wheel's tag both use this result. Raises CannotCompile.
    """
    flags = [word for name in ("CC", "CFLAGS", "LDFLAGS", "ARCHFLAGS") for word in _words(name)]
    named = {value for flag, value in pairwise(flags) if flag == "-arch"}
    architectures = sorted(named) or [platform.machine()]
    if not {*architectures} <= {"arm64", "x86_64"}:
        raise CannotCompile(f"no wheel fits the architectures {' '.join(architectures)}")
    variable = "MACOSX_DEPLOYMENT_TARGET"
    version = os.environ.get(variable) or sysconfig.get_config_var(variable) or "11"
    try:
        major, minor = map(int, f"{version}.0".split(".")[:2])
    except ValueError:
        raise CannotCompile(f"{variable} is {version!r}, which is not a version") from None
    # From macOS 11 on, which is the first for arm64, a tag names only the major version.
    if major >= 11 or architectures == ["arm64"]:
        return architectures, (max(major, 11), 0)
    return architectures, (major, minor)


def build(loops: Path, scratch: Path) -> Path:
    """Compile the source in `loops`, and return the binary, which is in the folder `scratch`.

    Raises CannotCompile or OSError.
    """
    compiler = find_compiler()
    for source in ("binary.py", "batches.py", "batches.pxd"):
        shutil.copyfile(loops / source, scratch / source)
    name = _module_name(scratch)  # from the copies, because the source may change meanwhile
    # Cython silently builds an untyped, slow module unless the .pxd has the module's name.
    for suffix in (".py", ".pxd"):
        (scratch / f"batches{suffix}").rename(scratch / f"{name}{suffix}")
    binary = scratch / f"{name}{_SUFFIX}"
    _run("Cython", [sys.executable, "-m", "cython", "-3", "-X", _DIRECTIVES, f"{name}.py"], scratch)
    _run("the C compiler", [*compiler, f"{name}.c", "-o", binary.name], scratch)
    # A binary for another Mac is accepted only on request. A forgotten ARCHFLAGS would otherwise
    # produce a wheel that the installer refuses.
    if not (mode() == "required" and _is_macos() and platform.machine() not in macos_target()[0]):
        _check_loads(binary)
    return binary


def is_up_to_date(loops: Path) -> bool:
    """Return whether `loops` has a binary of its source."""
    return (loops / f"{_module_name(loops)}{_SUFFIX}").exists()


def build_in_place(loops: Path) -> None:
    """Put a binary beside the source. Raises CannotCompile or OSError."""
    with tempfile.TemporaryDirectory(prefix="ottla-loops-") as scratch:
        binary = build(loops, Path(scratch))
        # A node or a second build never sees a part of the file.
        partial = loops / f".{os.getpid()}.so"
        try:
            shutil.copy(binary, partial)
            with partial.open("rb") as file:
                os.fsync(file.fileno())  # a power cut must not leave a shorter file
            partial.replace(loops / binary.name)
        finally:
            partial.unlink(missing_ok=True)


def remove_unusable_binaries(loops: Path) -> None:
    """Remove the binaries of other sources, and one that cannot be loaded.

    A binary that is cut short would end a node with SIGBUS. A running node keeps the one that it
    has mapped.
    """
    current = f"{_module_name(loops)}{_SUFFIX}"
    for binary in loops.glob("[!.]*.so"):
        if binary.name != current or not _loads(binary):
            with suppress(OSError):
                binary.unlink()


def report_failure(error: Exception, advice: str) -> None:
    """Exit with the whole error if the binary is required. Otherwise, print the reason."""
    if mode() == "required":
        sys.exit(f"error: the record loops cannot be compiled: {error}")
    reason = str(error).partition("\n")[0]
    sys.stderr.write(f"note: Ottla works, but its record loops stay interpreted: {reason}.\n")
    sys.stderr.write(f"{advice}\n")


def _is_macos() -> bool:
    return platform.system() == "Darwin"


def _has_command_line_tools() -> bool:
    """Ask xcode-select. Without the tools, `cc` is a stub that opens a dialog."""
    try:
        return os.path.isdir(_run("xcode-select", ["xcode-select", "-p"]).strip())
    except CannotCompile:
        return False


def _words(variable: str) -> list[str]:
    try:
        return shlex.split(os.environ.get(variable, ""))
    except ValueError as error:
        raise CannotCompile(f"the variable {variable} is malformed ({error})") from None


def _module_name(folder: Path) -> str:
    return str(runpy.run_path(str(folder / "binary.py"))["module_name"](folder))


def _loads(binary: Path) -> bool:
    try:
        _check_loads(binary)
    except CannotCompile:
        return False
    return True


def _check_loads(binary: Path) -> None:
    name = binary.name.removesuffix(_SUFFIX)
    _run("loading the binary", [sys.executable, "-I", "-S", "-c", _LOAD, name, str(binary)])


def _run(step: str, command: Sequence[str], folder: Path | None = None) -> str:
    """Run a program and return its output. Raises CannotCompile if it fails or hangs."""
    try:
        process = subprocess.Popen(
            command,
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            start_new_session=True,  # a compiler has children, which must end with it
        )
    except OSError as error:
        raise CannotCompile(f"{step} cannot start ({error})") from None
    with process:
        try:
            output: str = process.communicate(timeout=STEP_SECONDS_MAX)[0]
        except subprocess.TimeoutExpired:
            raise CannotCompile(f"{step} took more than {STEP_SECONDS_MAX} seconds") from None
        finally:
            if process.returncode is None:  # also after Ctrl-C
                with suppress(OSError):
                    os.killpg(process.pid, signal.SIGKILL)
    if process.returncode != 0:
        raise CannotCompile(f"{step} failed\n{shlex.join(command)}\n{output}")
    return output


def main() -> None:
    """Update the binary of the checkout. Cython is installed only if it is needed."""
    loops = _ROOT / "storage/loops"
    try:
        remove_unusable_binaries(loops)
        if not is_up_to_date(loops):
            find_compiler()
            sys.stderr.write("Compiling the record loops.\n")
            _run("installing Cython", [sys.executable, "-I", "deploy/install.py", CYTHON], _ROOT)
            build_in_place(loops)
    except (CannotCompile, OSError) as error:
        report_failure(error, "'make compile' tries again and shows the whole error.")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
