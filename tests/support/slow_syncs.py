"""Makes the syncs of a test cluster's logs slow. Writes stay fast, unlike with `slow_disk`."""

from __future__ import annotations

import subprocess
from pathlib import Path

from ottla.testing import Cluster

_SOURCE = Path(__file__).parent / "programs/slow_syncs.c"


def build_library(folder: Path) -> Path:
    """Return the library that `LD_PRELOAD` must name when the cluster starts."""
    library = folder / "slow_syncs.so"
    subprocess.run(["cc", "-std=gnu23", "-shared", "-fPIC", "-o", library, _SOURCE], check=True)
    return library


def slow_down_syncs(cluster: Cluster, node: int, delay_ms: int = 100) -> None:
    (cluster.directory / f"node-{node}" / "slow").write_bytes(bytes(delay_ms))
