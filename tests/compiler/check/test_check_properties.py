"""Implications and contradictions between slot properties."""

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.resolve.annotations.slot_properties import PROPERTIES, excludes
from somart.core.base.units import format_duration

NAMES = list(PROPERTIES)


def messages(properties: str, extra: str = "") -> list[str]:
    loaded = load_text(f"{extra} cell A {{ memory {{ s: Map<String, Int> [{properties}] }} }}")
    assert loaded.program is not None
    found = check(loaded.program, Manifest())
    return [f"{d.severity.value}: {d.message}" for d in found]


def test_exclusion_is_symmetric_and_irreflexive() -> None:
    for a, b in itertools.product(NAMES, repeat=2):
        assert excludes(a, b) == excludes(b, a)
        assert not excludes(a, a)


@pytest.mark.slow
@given(st.lists(st.sampled_from(NAMES), max_size=4, unique=True))
@settings(max_examples=60, deadline=None)
def test_a_set_has_a_contradiction_error_for_each_excluded_pair(names: list[str]) -> None:
    found = [m for m in messages(", ".join(names)) if "cannot coexist" in m]
    pairs = [p for p in itertools.combinations(names, 2) if excludes(*p)]
    assert found == [
        f"error: contradictory memory properties on 's': {a} and {b} cannot coexist"
        for a, b in pairs
    ]


@given(st.lists(st.sampled_from(NAMES), max_size=4, unique=True))
@settings(max_examples=40, deadline=None)
def test_implied_properties_add_no_contradiction(names: list[str]) -> None:
    for message in messages(", ".join(names)):
        if message.startswith("note:"):
            added = message.split("implies '")[1].split("'")[0]
            assert not any(excludes(added, name) for name in names)


def test_implications_match_the_reference() -> None:
    assert [m.split(":")[0] for m in messages("ephemeral, retain(7years)")] == ["error", "error"]
    assert "implies 'persistent'" in messages("ephemeral, replicated(3)")[0]
    kinds = [m.split(":")[0] for m in messages("immutable, evict(lru)")]
    assert kinds == ["error", "note", "error"]
    assert "implies 'consistent'" in messages("immutable, local")[0]


def test_times_are_shown_in_the_largest_unit() -> None:
    assert messages("persistent, ttl(30d), retain(7years)") == [
        "error: invalid property combination on 's': ttl (30d) is shorter than retain"
        " (2556.75d); data would expire before retention period ends"
    ]


@pytest.mark.parametrize(
    ("milliseconds", "text"),
    [(0, "0ms"), (999, "999ms"), (1500, "1.5s"), (90_000, "1.5min"), (7_200_000, "2h")],
)
def test_duration_text(milliseconds: int, text: str) -> None:
    assert format_duration(milliseconds) == text


def test_property_errors_have_error_severity() -> None:
    loaded = load_text("cell A { memory { s: Int [persistent, ephemeral] } }")
    assert loaded.program is not None
    assert [d.severity for d in check(loaded.program, Manifest())] == [Severity.ERROR]
