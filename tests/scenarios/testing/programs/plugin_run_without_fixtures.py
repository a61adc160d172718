import sys


def test_it(request):
    assert request.fixturenames == ["request"]
    assert "ottla.testing" not in sys.modules
