"""Adds the compiled record loops to the server's wheel, if this machine can compile them.

A wheel always gets a new binary, never one from the checkout. An editable installation gets its
binary beside the source.
"""

from __future__ import annotations

import platform
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from packaging.tags import platform_tags

sys.path.insert(0, str(Path(__file__).parent))  # Hatchling loads this file by its path

import compile_loops


class CompileLoops(BuildHookInterface[Any]):
    """The hook that pyproject.toml names."""

    def dependencies(self) -> list[str]:
        """Request Cython, unless this machine has no compiler."""
        try:
            compile_loops.find_compiler()
        except compile_loops.CannotCompile:
            return []
        return [compile_loops.CYTHON]

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        loops = Path(self.root, "storage/loops")
        self._scratch = TemporaryDirectory(prefix="ottla-loops-")
        try:
            if version == "editable":
                compile_loops.remove_unusable_binaries(loops)
                if not compile_loops.is_up_to_date(loops):
                    compile_loops.build_in_place(loops)
                return
            binary = compile_loops.build(loops, Path(self._scratch.name))
        except (compile_loops.CannotCompile, OSError) as error:
            compile_loops.report_failure(error, "OTTLA_COMPILE=required shows the whole error.")
            return
        target = f"ottla_server/packages/storage/loops/{binary.name}"
        build_data["force_include"][str(binary)] = target
        build_data["pure_python"] = False
        build_data["tag"] = f"{compile_loops.PYTHON_TAG}-{_platform_tag()}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()


def _platform_tag() -> str:
    if platform.system() == "Darwin":
        architectures, (major, minor) = compile_loops.macos_target()
        name = "universal2" if len(architectures) == 2 else architectures[0]
        return f"macosx_{major}_{minor}_{name}"
    # Only auditwheel may promise that a binary runs on other distributions.
    return next(tag for tag in platform_tags() if not tag.startswith(("manylinux", "musllinux")))
