"""Installs the pinned version of a framework into the cache folder of the clients."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.conformance.compatibility.program import (
    VERSION_SECONDS_MAX,
    ClientProgram,
    build,
    places,
)
from tests.support.kafka.apache_kafka import JARS_VARIABLE

PROGRAMS = Path(__file__).with_name("programs")
KARAPACE_VARIABLE = "OTTLA_KARAPACE"
_OWN_PYTHON = "{python}"
_TUNING = ("-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


class Unavailable(Exception):
    """This machine lacks something that a framework needs. The text appears in the table."""


@dataclass(frozen=True, slots=True)
class Installation:
    """The version of a framework, and the first words of the command that starts it."""

    version: str
    command: tuple[str, ...] = ()


def from_pypi(name: str, package: str, *, python: str = _OWN_PYTHON) -> Installation:
    """Create an environment with exactly the packages of programs/NAME/requirements.txt.

    `python` is the command of the environment's interpreter. The default is the one of the tests.
    """
    if python != _OWN_PYTHON:
        _require(python)
    folder = _build(
        name,
        f"{python} -m venv --clear --without-pip env",
        "{python} -m pip --python env install --no-deps --no-compile -r requirements.txt",
    )
    pins = dict(re.findall(r"(\S+)==(\S+)", (folder / "requirements.txt").read_text("utf-8")))
    client = "aiokafka" if "aiokafka" in pins else "confluent-kafka"
    return Installation(
        f"{pins[package]} ({client} {pins[client]})",
        (str(folder / "env/bin/python"), str(folder / "application.py")),
    )


def connect() -> Installation:
    _require("java", "mvn")
    copy = "mvn -q -B dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=jars"
    jars = _build("connect", "rm -rf jars", copy) / "jars"
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return Installation(
        _jar_version(jars, "connect-runtime"), ("java", *_TUNING, quiet, "-cp", f"{jars}/*")
    )


def streams() -> Installation:
    _require("java", "javac")
    if not (jars := os.environ.get(JARS_VARIABLE)):
        raise Unavailable(f"`{JARS_VARIABLE}` does not name a folder with Kafka's jars")
    return Installation(_jar_version(Path(jars), "kafka-streams"))


def karapace() -> Installation:
    if not (program := shutil.which(os.environ.get(KARAPACE_VARIABLE, ""))):
        raise Unavailable(f"`{KARAPACE_VARIABLE}` does not name the `karapace` program (version 3)")
    version = subprocess.check_output(
        [program, "--version"], text=True, timeout=VERSION_SECONDS_MAX
    )
    return Installation(version.strip(), (os.path.abspath(program),))


def _build(name: str, *commands: str) -> Path:
    steps = tuple(tuple(command.split()) for command in commands)
    program = ClientProgram(
        PROGRAMS / name,
        name,
        language="",
        version="",
        include=(),
        build=steps,
        run=(),
        not_offered={},
    )
    return build(program, places(None)).folder


def _require(*programs: str) -> None:
    for program in programs:
        if shutil.which(program) is None:
            raise Unavailable(f"`{program}` is not installed")


def _jar_version(jars: Path, name: str) -> str:
    [jar] = jars.glob(f"{name}-[0-9]*.jar")
    return jar.stem.removeprefix(f"{name}-")
