"""What `ottla backup` and `ottla restore` do without a broker.

All functions may raise ArchiveError.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from ottla_server import add_to_path

add_to_path()

from broker.archive.reports import all_points  # noqa: E402
from storage.archive import verifying  # noqa: E402
from storage.archive.store import ListedObject, MissingObject  # noqa: E402
from storage.archive.stores import open_store  # noqa: E402

if TYPE_CHECKING:
    from ottla.protocol.calls.backup import RestorePlan, RestorePoint, RestoreRequest
    from storage.archive.kafka.converting import ConversionResult

OnProgress = Callable[[int, int], None]


def list_points(url: str, cluster_id: str | None) -> list[RestorePoint]:
    return asyncio.run(all_points(open_store(url), cluster_id))


def verify(
    url: str, cluster_id: str | None, point: str | None, on_progress: OnProgress
) -> verifying.VerificationResult:
    return asyncio.run(
        verifying.verify(
            open_store(url), cluster_id=cluster_id, point=point, on_progress=on_progress
        )
    )


def plan(url: str, request: RestoreRequest, broker_count: int) -> RestorePlan:
    """Return what the restore would do in a new cluster.

    Raises ProtocolError unless exactly one restore point fits.
    """
    from broker.archive.restore.preview import preview

    return asyncio.run(preview(open_store(url), request, broker_count))


def convert(
    directories: Sequence[Path], url: str | None, on_progress: OnProgress
) -> ConversionResult:
    """Convert Kafka's directories into an archive. Without a URL, only read and check them."""
    from broker.archive.restore import from_kafka

    store = _DiscardingStore() if url is None else open_store(url)
    return asyncio.run(
        from_kafka.write_point_from_kafka(directories, store, on_progress=on_progress)
    )


class _DiscardingStore:
    url = "no archive"
    object_bytes_max = 16 * 1024 * 1024

    async def put(self, key: str, parts: Sequence[bytes | bytearray | memoryview]) -> None:
        pass

    async def get(self, key: str, position: int = 0, size: int | None = None) -> bytes:
        raise MissingObject(key)

    async def delete(self, keys: Sequence[str]) -> None:
        pass

    async def list(self, prefix: str) -> AsyncIterator[ListedObject]:
        nothing: tuple[ListedObject, ...] = ()
        for listed in nothing:
            yield listed
