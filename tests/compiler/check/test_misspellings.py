"""Telling misspellings from user-defined words."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.cli.commands import invoke
from somac.frontend.base.spelling import edit_distance, misspelt
from somac.resolve.annotations.slot_properties import BUILT_IN
from tests.compiler.check.checked_programs import errors

PROPERTIES = [info.name for info in BUILT_IN]
OWN_WORDS = """
    indexed audited public private unique sorted cached sharded logged secret pii compressed
    distributed backup readonly append_only required optional partitioned volatile durable strong
    causal transient atomic expires size limit hot cold archived mutable unversioned unencrypted
    mirrored critical sensitive shared global remote tagged queued lazy eager pinned resident"""


@st.composite
def slips(draw):
    """Generate a property name with one typo after its first letter."""
    name = draw(st.sampled_from([p for p in PROPERTIES if len(p) > 3]))
    at = draw(st.integers(1, len(name) - 1))
    letter = draw(st.sampled_from("abcdefghijklmnopqrstuvwxyz"))
    slipped = draw(
        st.sampled_from(
            [
                name[:at] + name[at + 1 :],
                name[:at] + letter + name[at:],
                name[:at] + letter + name[at + 1 :],
                name[: at - 1] + name[at] + name[at - 1] + name[at + 1 :],
            ]
        )
    )
    return name, slipped


@pytest.mark.slow
@given(slips())
@settings(max_examples=200, deadline=None)
def test_one_typo_is_a_misspelling(slip):
    name, slipped = slip
    if slipped not in PROPERTIES:
        near = misspelt(slipped, PROPERTIES)
        assert near is not None
        assert edit_distance(slipped, near) <= edit_distance(slipped, name) <= 1


@pytest.mark.parametrize("word", OWN_WORDS.split())
def test_dissimilar_words_are_not_misspellings(word):
    assert misspelt(word, PROPERTIES) is None


@pytest.mark.parametrize("word", ["persistant", "persist", "presistent", "persistence"])
def test_a_typo_that_would_lose_data(word):
    assert errors(f"cell A {{ memory {{ s: Map<String, Int> [{word}] }} }}") == ["E105"]


@pytest.mark.parametrize(
    ("properties", "found"),
    [
        ("ttl(30d)", []),
        ("ttl(30)", []),
        ('ttl("30d")', ["E106"]),
        ("ttl", ["E106"]),
        ("versioned(90d)", []),
        ("capacity(5)", []),
        ("capacity(many)", ["E106"]),
        ("capacity(5), evict", []),
        ('capacity(5), evict("lru")', []),
        ("capacity(5), evict(lruu)", ["E106"]),
        ("persistent(true)", []),
        ("persistent(false)", ["E106"]),
        ("replicated(3)", []),
    ],
)
def test_property_arguments_are_validated(properties, found):
    assert errors(f"cell A {{ memory {{ s: Map<String, Int> [{properties}] }} }}") == found


def test_run_commands_report_misspellings(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    source = tmp_path / "app.cell"
    source.write_text("cell A { memory { s: Map<String, Int> [persistant] } on run() { 1 } }")
    assert invoke(["run", str(source)]) == 1
    said = capsys.readouterr()
    assert said.out == ""
    assert "error: unknown property 'persistant' on 's' (did you mean 'persistent'?)" in said.err
