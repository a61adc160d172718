from __future__ import annotations

from controller.timeouts import STUCK_MS_MAX, STUCK_MS_MIN, StallDetector


class Observer:
    """Observes a thread every 100 ms."""

    def __init__(self) -> None:
        self.stall = StallDetector()
        self.now_ms = 0

    def is_stuck_after(self, step: int | None, duration_ms: int) -> bool:
        self.stall.observe(step, self.now_ms)
        for _ in range(duration_ms // 100):
            self.now_ms += 100
            self.stall.observe(step, self.now_ms)
        return self.stall.is_stuck


def test_a_thread_is_stuck_from_the_limit_until_its_next_step() -> None:
    observer = Observer()
    assert not observer.is_stuck_after(1, STUCK_MS_MIN - 100)
    assert observer.is_stuck_after(1, 100)
    assert not observer.is_stuck_after(2, 0)


def test_a_thread_without_work_is_not_stuck() -> None:
    assert not Observer().is_stuck_after(None, 2 * STUCK_MS_MAX)


def test_a_pause_of_the_whole_process_does_not_count() -> None:
    observer = Observer()
    observer.is_stuck_after(1, 100)
    observer.now_ms += 2 * STUCK_MS_MAX
    assert not observer.is_stuck_after(1, 100)


def test_a_disk_that_is_always_slow_is_stuck_only_at_first() -> None:
    observer = Observer()
    found = [observer.is_stuck_after(step, 2 * STUCK_MS_MIN) for step in range(6)]
    assert found == [True, True, False, False, False, False]
    assert observer.is_stuck_after(6, STUCK_MS_MAX)
