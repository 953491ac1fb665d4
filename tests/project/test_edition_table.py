"""Only the table of behaviours compares editions."""

import re

import pytest

from somart.core.base.editions import EDITIONS, LATEST, behaviours_of
from tests.support.paths import ROOT

TABLE = ROOT / "somart/core/base/editions.py"
UPGRADE = ROOT / "somac/cli/source_commands/upgrade.py"  # steps through the editions
EDITION_TEST = re.compile(
    r"\.edition (is|in|and|or|else|[<>]=?|[=!]=) |\b(if|not|and|or) \(?[\w.]+\.edition\b"
    r'|([<>]=?|[=!]=) ("20\d\d"|LATEST)|since\("|types\.strict\b'
)


@pytest.fixture(scope="module")
def sources():
    paths = (path for package in ("somac", "somart") for path in (ROOT / package).rglob("*.py"))
    return {path: path.read_text("utf-8") for path in paths if path != TABLE}


@pytest.mark.parametrize(
    "code", ["spec.edition is None", "if program.edition:", 'edition < "2028"', "types.strict"]
)
def test_a_comparison_of_editions_is_recognized(code):
    assert EDITION_TEST.search(code)


def test_code_tests_behaviours_and_not_editions(sources):
    with_edition = {
        path: text for path, text in sources.items() if "edition" in text or "strict" in text
    }
    assert {path for path, text in with_edition.items() if EDITION_TEST.search(text)} <= {UPGRADE}


def test_every_behaviour_is_used_and_holds_in_the_latest_edition(sources):
    code = "".join(sources.values())
    for name, holds in vars(behaviours_of(LATEST)).items():
        assert holds, name
        assert f"has.{name}" in code or f").{name}" in code, name


def test_each_behaviour_is_described_and_holds_from_its_edition_on():
    declared = re.findall(r'(\w+): Since(\d+)\s+"""(.*)\."""', TABLE.read_text("utf-8"))
    for edition in EDITIONS:
        assert vars(behaviours_of(edition)) == {
            name: since <= edition for name, since, _ in declared
        }
