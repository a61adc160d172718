import asyncio

import pytest

from broker.control import commands
from broker.control.commands import (
    CLIENT_TIMEOUT_MS_MAX,
    await_controller,
    clamp_client_timeout_ms,
    duplicate_names,
)
from ottla.core.errors import ErrorCode, ProtocolError


def test_names_that_occur_more_than_once() -> None:
    assert duplicate_names(["a", "b", "a", "c", "c", "a"]) == {"a", "c"}


@pytest.mark.parametrize(
    ("asked", "given"), [(-1, 0), (0, 0), (5_000, 5_000), (2**31 - 1, CLIENT_TIMEOUT_MS_MAX)]
)
def test_the_wait_is_bounded(asked: int, given: int) -> None:
    assert clamp_client_timeout_ms(asked) == given


def test_an_answer_passes_and_silence_is_a_time_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commands, "_GRACE_MS", 1)

    async def test() -> None:
        async def answer() -> int:
            return 7

        assert await await_controller(answer(), 60_000) == 7
        with pytest.raises(ProtocolError) as caught:
            await await_controller(asyncio.Event().wait(), 1)
        assert caught.value.code == ErrorCode.REQUEST_TIMED_OUT

    asyncio.run(test())
