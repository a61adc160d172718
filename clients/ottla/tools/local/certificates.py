"""The certificates of a secure local cluster.

Writing them needs the library cryptography. If the server is installed in a separate Python
environment, that environment's interpreter runs this module to write them: ``python -m
ottla.tools.local.certificates FOLDER NODE_ID…``.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.separate_server import python_with_libraries
from ottla.tools.local.plan import CERTIFIED_HOSTS
lazy from ottla.core.certificates.folder import CertificateFolder
lazy from ottla.core.certificates.issuing import create, renew
lazy from ottla.core.certificates.names import NodeNames, identity

_VALIDITY: Final = timedelta(days=365)
_AUTHORITY_VALIDITY: Final = timedelta(days=3650)
_RENEW_BEFORE_EXPIRY: Final = timedelta(days=60)
_WRITE_SECONDS_MAX: Final = 60


def write_certificates(folder: Path, node_ids: Sequence[int]) -> None:
    """Create missing certificates, and renew those that expire soon. Raises ConfigError."""
    python = python_with_libraries()
    if python is None:
        _write_in_this_process(folder, node_ids)
        return
    try:
        result = subprocess.run(
            [python, "-I", "-m", __name__, folder, *map(str, node_ids)],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_WRITE_SECONDS_MAX,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ConfigError(f"cannot write the certificates in {folder}: {error}") from None
    if result.returncode:
        reason = result.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise ConfigError(reason or f"cannot write the certificates in {folder}")


def _write_in_this_process(folder: Path, node_ids: Sequence[int]) -> None:
    certificates = CertificateFolder(folder)
    now = datetime.now(UTC)
    missing = [
        NodeNames(node_id, (identity(node_id), *CERTIFIED_HOSTS))
        for node_id in node_ids
        if not certificates.file(identity(node_id), "pem").exists()
    ]
    if missing:
        create(certificates, missing, (), now, valid=_VALIDITY, authority_valid=_AUTHORITY_VALIDITY)
    renew(
        certificates,
        now,
        within=_RENEW_BEFORE_EXPIRY,
        everyone=False,
        valid=_VALIDITY,
        authority_valid=_AUTHORITY_VALIDITY,
    )


if __name__ == "__main__":
    try:
        _write_in_this_process(Path(sys.argv[1]), [int(word) for word in sys.argv[2:]])
    except OttlaError as error:
        sys.exit(str(error))
