from storage.buffers import SingleUseBuffer, lasting


def test_a_batch_is_copied_unless_it_nearly_fills_a_buffer_of_its_own() -> None:
    own = memoryview(SingleUseBuffer(1_000))
    own[:] = b"x" * 1_000
    assert lasting(own[100:]).obj is own.obj
    assert type(lasting(own[500:])) is bytes
    assert type(lasting(memoryview(bytearray(1_000)))) is bytes
