"""The comparison of timelines reports real differences, and accepts only documented ones."""

import pytest

from tests.support.harness import ROOT
from tests.system.timelines.comparison import compare
from tests.system.timelines.deployments import SERVER, Fact
from tests.system.timelines.differences import CONSUL, RELOAD, ROLLCALL, ROWS
from tests.system.timelines.life import HEALTH, HTTP, Life
from tests.system.timelines.player import Sample

LISTED_BY = {"=": (ROLLCALL, CONSUL), "r": (ROLLCALL,), "c": (CONSUL,), ".": ()}
# Each character is a sample. The life has an event at 0 s, and an allowance for Consul from 30 s.
CASES = {
    "a flap after an event": (".r....", False),
    "a flap without an event": ("=" * 12 + "c==", True),
    "a slightly later change": ("=" * 12 + "rrr..", False),
    "a much later change": ("=" * 12 + "c" * 9 + "..", True),
    "an allowed period": ("=" * 30 + "c" * 20 + "..", False),
    "the other product in that period": ("=" * 30 + "r" * 20 + "..", True),
    "a difference beyond that period": ("=" * 30 + "c" * 50, True),
}


@pytest.mark.parametrize(("timeline", "reported"), CASES.values(), ids=CASES)
def test_verdict(timeline, reported):
    life = Life(HTTP, "", SERVER)
    life.do("register", then_s=30)
    life.allow(RELOAD, CONSUL, HEALTH, 20)
    samples = [
        Sample(time_s, {product: {Fact(1, "dns")} for product in LISTED_BY[character]})
        for time_s, character in enumerate(timeline)
    ]
    unintended, _ = compare({1: life}, [], samples)
    assert bool(unintended) == reported


def test_intended_differences_are_documented():
    page = (ROOT / "docs/reference/differences.md").read_text()
    assert not [row for row in ROWS if f"\n| {row} |" not in page]
