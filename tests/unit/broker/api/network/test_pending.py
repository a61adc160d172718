import asyncio

import pytest

from broker.api.network.pending import CapturedException, result_or_captured_exception


@pytest.mark.parametrize("is_failing", [False, True])
def test_an_error_of_a_task_is_its_result(is_failing: bool) -> None:
    async def respond() -> int:
        if is_failing:
            raise ValueError("x")
        return 5

    result = asyncio.run(result_or_captured_exception(respond()))
    assert (
        isinstance(result.error, ValueError)
        if isinstance(result, CapturedException)
        else result == 5
    )
    assert isinstance(result, CapturedException) == is_failing
