"""Reads the lowest version of each library that the pyproject.toml files allow."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from importlib.metadata import distributions
from itertools import chain
from pathlib import Path
from typing import Any

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

OWN = {"ottla", "ottla-server"}


def project_in(folder: Path) -> dict[str, Any]:
    return tomllib.loads((folder / "pyproject.toml").read_text("utf-8"))["project"]


def lower_bounds(*projects: Mapping[str, Any]) -> dict[str, Version]:
    """The lowest versions that satisfy all projects with all their extras.

    ValueError: a library has no inclusive lower bound.
    """
    found: dict[str, list[Version]] = {}
    for project in projects:
        extras = project.get("optional-dependencies", {}).values()
        for requirement in map(Requirement, chain(project["dependencies"], *extras)):
            if (name := canonicalize_name(requirement.name)) not in OWN:
                found.setdefault(name, []).extend(
                    Version(bound.version)
                    for bound in requirement.specifier
                    if bound.operator in (">=", "==", "~=")
                )
    if unbounded := [name for name, versions in found.items() if not versions]:
        raise ValueError(f"add a lower bound with >= to {', '.join(unbounded)}")
    return {name: max(versions) for name, versions in found.items()}


def constraints(bounds: Mapping[str, Version], usual: str) -> str:
    """Pin the `bounds`. All other libraries keep their line of the `usual` constraints."""
    kept = [
        line
        for line in usual.splitlines()
        if canonicalize_name(line.partition("==")[0]) not in bounds
    ]
    return "\n".join([*kept, *(f"{name}=={version}" for name, version in bounds.items()), ""])


def differences(bounds: Mapping[str, Version], folder: Path) -> list[str]:
    """Describe each library that `folder` lacks, or has in another version."""
    installed: dict[str, Version] = {
        canonicalize_name(package.name): Version(package.version)
        for package in distributions(path=[str(folder)])
    }
    return [
        f"{name} is {installed.get(name, 'missing')} instead of {version}"
        for name, version in bounds.items()
        if installed.get(name) != version
    ]
