"""What the manual of the last release shows still exists, so programs that follow it work.

tests/upgrade/surface.json lists it; ``python -m tests.upgrade.surface`` writes that file.
To take something away, write its entry into STRUCK with the sentence that users get in its place.
"""

import json
import re

import pytest

from tests.support.paths import ROOT
from tests.upgrade.surface import SURFACE_FILE, surface

STRUCK: dict[str, str] = {
    "ottla.record.compression.decompressed_size": "Use len(decompress(data, codec, limit)).",
}
"""Entry, as the failing test prints it, and the sentence."""


@pytest.fixture(scope="module")
def present():
    return surface()


def test_nothing_that_the_last_manual_shows_is_gone(present):
    missing = set(lost(json.loads(SURFACE_FILE.read_text("utf-8")), present))
    assert missing - STRUCK.keys() == set()


def test_the_manual_names_every_metric_and_no_other(present):
    page = (ROOT / "docs/reference/metrics.md").read_text("utf-8")
    described = dict(re.findall(r"^\| `(\w+)` \| (\w+) \|", page, re.M))
    assert described == {name: kind for name, (kind, *_) in present["metrics"].items()}


def test_every_struck_entry_has_its_sentence():
    assert all(sentence.endswith(".") for sentence in STRUCK.values())


def lost(old, new):
    """What `old` has and `new` lacks, an entry each."""
    for path, parameters in old["python"].items():
        if path not in new["python"]:
            yield path
        elif parameters is not None:
            now = new["python"][path]
            yield from (f"{path}: {fault}" for fault in changed_parameters(parameters, now or []))
    for kind in ("commands", "settings"):
        for name, options in old[kind].items():
            yield from (f"{name} {option}" for option in set(options) - {*new[kind].get(name, ())})
    for name, (lowest, highest) in old["apis"].items():
        served = (
            range(new["apis"][name][0], new["apis"][name][1] + 1) if name in new["apis"] else ()
        )
        yield from (f"{name} {v}" for v in range(lowest, highest + 1) if v not in served)
    for name, (kind, *labels) in old["metrics"].items():
        found = new["metrics"].get(name, [])
        yield from (f"{name} {word}" for word in (kind, *labels) if word not in found)
    yield from set(old["routes"]) - set(new["routes"])


def changed_parameters(old, new):
    """Why a call that was right may be wrong."""
    places = old[: old.index("*")] if "*" in old else old
    for index, parameter in enumerate(places):
        if index >= len(new) or new[index].rstrip("=") != parameter.rstrip("="):
            yield f"argument {index + 1} is no longer {parameter.rstrip('=')}"
    names = {one.rstrip("="): one for one in new}
    for parameter in old:
        if parameter != "*" and parameter.rstrip("=") not in names:
            yield f"no {parameter.rstrip('=')}"
    optional = {one.rstrip("=") for one in old if one.endswith("=")}
    for name, parameter in names.items():
        if not parameter.endswith("=") and name != "*" and (name in optional or name not in old):
            yield f"{name} must be given"


@pytest.mark.parametrize(
    ("new", "faults"),
    [
        (["a", "b=", "*", "c="], []),
        (["a", "b=", "x=", "*", "c=", "d="], []),
        (["a=", "b=", "c="], []),
        (["b=", "a", "*", "c="], ["argument 1 is no longer a", "argument 2 is no longer b"]),
        (["a", "b=", "*"], ["no c"]),
        (["a", "b", "*", "c=", "d"], ["b must be given", "d must be given"]),
    ],
)
def test_parameters_that_break_a_call_are_found(new, faults):
    assert list(changed_parameters(["a", "b=", "*", "c="], new)) == faults
