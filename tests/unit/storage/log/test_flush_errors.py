"""What the log of the process shows if flushes in the background fail."""

from unittest.mock import AsyncMock, Mock

from ottla.core.errors import ErrorCode, ProtocolError
from storage.directories.directory import LogDirectory, StopState
from storage.log import sync_round
from storage.log.sync_plan import SyncScope
from tests.support.in_loop import in_loop


@in_loop
async def test_a_full_disk_is_logged_once_for_all_its_logs(monkeypatch, caplog):
    directory = LogDirectory("/data", bytes(16), StopState.CLEAN)
    logs = [Mock(directory=directory) for _ in range(100)]
    errors = dict.fromkeys(logs, ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "the disk is full"))
    monkeypatch.setattr(sync_round, "flush_in_thread", AsyncMock(return_value=errors))
    for _ in range(2):
        await sync_round.flush_in_background(logs, SyncScope.ALL, AsyncMock())
    assert caplog.messages == ["flush: KAFKA_STORAGE_ERROR: the disk is full"]
