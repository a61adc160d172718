"""The nodes of docker-compose.yml and their certificates, without Docker."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT

BROKERS = ("broker-1", "broker-2", "broker-3")
CONTROLLERS = ("controller-1", "controller-2", "controller-3")


def run_certificates(root: Path) -> None:
    """What the service `certificates` does, with its volumes in a folder."""
    (root / "authority").mkdir(parents=True, exist_ok=True)
    for name in (*BROKERS, *CONTROLLERS):
        (root / "nodes" / name).mkdir(parents=True, exist_ok=True)
    programs = root / "programs"
    programs.mkdir(exist_ok=True)
    (programs / "chown").write_text("#!/bin/sh\n")  # the test may not be root
    (programs / "chown").chmod(0o700)
    subprocess.run(
        ["sh", ROOT / "deploy" / "compose" / "certificates.sh", root],
        env={"PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"},
        check=True,
        capture_output=True,
        text=True,
    )
