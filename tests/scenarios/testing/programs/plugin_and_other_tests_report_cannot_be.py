import pytest


@pytest.mark.parametrize("refuse", [lambda: 1 / 0, lambda: pytest.fail("forbidden")])
def test_fails(monkeypatch, refuse):
    monkeypatch.setattr("os.times", refuse)
    assert "expected" == "found"


def test_still_runs():
    pass
